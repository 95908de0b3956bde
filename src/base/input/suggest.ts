import { closestMatch } from "leven";

/**
 * Returns the closest case-insensitive match in `known` for a "did you mean" hint. The edit
 * distance may be up to a quarter of the input length. Except for very short inputs, a distance of
 * two is always allowed, because a transposition counts as two edits.
 *
 * The limit is strict so that the removed option `leave_on_interrupt` does not suggest
 * `skip_leave_on_interrupt`, which has the opposite meaning.
 */
export function findClosestMatch(input: string, known: Iterable<string>): string | undefined {
  const maxDistance = input.length < 4 ? 1 : Math.max(2, Math.floor(input.length / 4));
  const candidates = new Map(Array.from(known, (name) => [name.toLowerCase(), name]));
  const nearest = closestMatch(input.toLowerCase(), [...candidates.keys()], {
    maxDistance,
  });
  return nearest === undefined ? undefined : candidates.get(nearest);
}
