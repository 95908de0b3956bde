/** Formats a count with its noun, for example `1 member` or `3 members`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Joins up to `limit` names and summarizes the rest, for example `a, b and 3 more`. */
export function firstOf(names: readonly string[], atMost: number): string {
  const shown = names.slice(0, atMost).join(", ");
  return names.length <= atMost ? shown : `${shown} and ${names.length - atMost} more`;
}
