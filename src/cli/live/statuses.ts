import { counted } from "../../base/phrases.js";
import type { Cell, Style } from "./table.js";

/** The statuses that a screen shows, with their colours. What needs a look comes first. */
const statusStyles = new Map<string, Style>([
  ["failed", "red"],
  ["suspected", "yellow"],
  ["leaving", "yellow"],
  ["alive", "green"],
  ["left", "dim"],
]);
const troubles = [...statusStyles.keys()];

export function compareTrouble(one: string, other: string): number {
  return troubles.indexOf(one) - troubles.indexOf(other);
}

export function statusCell(status: string): Cell {
  return { text: status, styles: [statusStyles.get(status) ?? "dim"] };
}

/** `5 members: 4 alive, 1 failed`. */
export function statusSummary(statuses: readonly string[]): string {
  const counts = new Map<string, number>();
  for (const status of statuses) counts.set(status, (counts.get(status) ?? 0) + 1);
  const parts = [...counts].sort().map(([status, count]) => `${count} ${status}`);
  return counted(statuses.length, "member") + (parts.length === 0 ? "" : `: ${parts.join(", ")}`);
}
