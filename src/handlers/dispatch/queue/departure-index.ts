import { groupBy } from "../../../base/collections.js";
import type { Change } from "../delivery.js";

/**
 * Returns a function that finds the departures that would undo a join if they were delivered after
 * it. A script removes a member by its name or by its address, so these share either with the join.
 */
export function indexDepartures<Item extends Change>(
  changes: readonly Item[],
  getAddress = ({ address }: Change): string | undefined => address,
): (join: Change) => readonly Item[] {
  const departures = changes.filter(({ type }) => type === "departure");
  const byName = groupBy(departures, ({ member }) => member.name);
  const byAddress = groupBy(departures, getAddress);
  return (join) => [
    ...(byName.get(join.member.name) ?? []),
    ...(byAddress.get(getAddress(join)) ?? []),
  ];
}
