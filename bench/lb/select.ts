/** Returns the entries that a comma-separated `only` names, or all of them if it is undefined. */
export function select<T>(
  entries: Readonly<Record<string, T>>,
  only: string | undefined,
): [string, T][] {
  const names = Object.keys(entries);
  return (only?.split(",") ?? names).map((name) => {
    const entry = entries[name];
    if (entry !== undefined) return [name, entry];
    throw new Error(`--only: unknown name "${name}" (expected ${names.join(", ")})`);
  });
}
