import { groupBy } from "../../../base/collections.ts";
import type { Change } from "../change.ts";
import type { ChangeDelivery } from "../delivery.ts";

/**
 * Finds the departures that would undo a join if they were delivered after it. A script removes a
 * member by its name or by its address, so these share either with the join.
 */
export type ConflictFinder = (join: Change) => readonly ChangeDelivery[];

/** Indexes the departures among `deliveries`. */
export function indexDepartures(
  deliveries: readonly ChangeDelivery[],
  getAddress = ({ address }: Change): string => address,
): ConflictFinder {
  const departures = deliveries.filter(({ type }) => type === "departure");
  const byName = groupBy(departures, ({ change }) => change.member.name);
  const byAddress = groupBy(departures, ({ change }) => getAddress(change));
  return (join) => [
    ...(byName.get(join.member.name) ?? []),
    ...(byAddress.get(getAddress(join)) ?? []),
  ];
}
