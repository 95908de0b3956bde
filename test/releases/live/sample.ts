export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns the path of every field in a sample, such as `.members[].name`. */
export function listFieldPaths(sample: unknown, prefix = ""): string[] {
  if (Array.isArray(sample)) return sample.flatMap((item) => listFieldPaths(item, `${prefix}[]`));
  if (!isRecord(sample)) return [];
  return Object.entries(sample).flatMap(([name, value]) => [
    `${prefix}.${name}`,
    ...listFieldPaths(value, `${prefix}.${name}`),
  ]);
}
