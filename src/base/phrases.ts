/** `1 member`, `3 members`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** `a, b and 3 more`. */
export function firstOf(names: readonly string[], atMost: number): string {
  const shown = names.slice(0, atMost).join(", ");
  return names.length <= atMost ? shown : `${shown} and ${names.length - atMost} more`;
}
