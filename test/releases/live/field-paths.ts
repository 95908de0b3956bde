export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns the paths of the innermost fields of a sample, such as `members[].name`. */
export function listFieldPaths(sample: unknown): string[] {
  if (Array.isArray(sample)) return sample.flatMap(listFieldPaths);
  if (!isRecord(sample)) return [];
  return Object.entries(sample).flatMap(([name, value]) => {
    // The keys of tags are the user's data.
    const inner = /^tags$/i.test(name) ? [] : listFieldPaths(value);
    const prefix = Array.isArray(value) ? `${name}[]` : name;
    return inner.length === 0 ? [name] : inner.map((path) => `${prefix}.${path}`);
  });
}
