/** Formats a count with its noun, for example `1 member` or `3 members`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Joins up to `limit` names and summarizes the rest, for example `a, b and 3 more`. */
export function formatTruncatedList(names: readonly string[], limit: number): string {
  const shown = names.slice(0, limit).join(", ");
  return names.length <= limit ? shown : `${shown} and ${names.length - limit} more`;
}
