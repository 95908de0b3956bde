import { compareTrouble } from "../live/statuses.js";
import type { MemberReading } from "./reading.js";

/** By what the members are sorted; what is equal is sorted by name. */
export const orders = ["trouble", "name", "rtt"] as const;
export type Order = (typeof orders)[number];

/** `parts` in their order, but those that are not well first. */
export function troubleFirst<Part>(
  parts: readonly Part[],
  isWell: (part: Part) => boolean,
): readonly Part[] {
  return parts.toSorted((one, other) => Number(isWell(one)) - Number(isWell(other)));
}

/** What is shown as its status: a member that is alive may be suspected. */
export function shownStatus({ status, suspectedBy }: MemberReading): string {
  return status === "alive" && suspectedBy.length > 0 ? "suspected" : status;
}

/** `members` are sorted by name. */
export function sorted(members: readonly MemberReading[], order: Order): readonly MemberReading[] {
  switch (order) {
    case "name":
      return members;
    case "trouble":
      return members.toSorted(
        (one, other) =>
          compareTrouble(shownStatus(one), shownStatus(other)) ||
          (other.lostProbes ?? 0) - (one.lostProbes ?? 0),
      );
    case "rtt":
      return members.toSorted((one, other) => (other.rttMillis ?? -1) - (one.rttMillis ?? -1));
  }
}

export function nextOrder(order: Order): Order {
  return orders[(orders.indexOf(order) + 1) % orders.length] ?? "trouble";
}
