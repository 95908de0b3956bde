import { compareStrings } from "../base/text/compare-strings.ts";

type Tags = ReadonlyMap<string, string>;

/** Maximum length of a description. It bounds the size of the event history. */
const maxDescriptionLength = 160;

/** Maximum length of a value in a description, so that a long one does not displace the other changes. */
const maxValueLength = 48;

/**
 * Describes how a member's tags have changed, such as `role: web → db, zone=b added`. Returns an
 * empty string if they have not.
 */
export function describeTagChanges(before: Tags, after: Tags): string {
  const keys = [...new Set([...before.keys(), ...after.keys()])].sort(compareStrings);
  const changes = keys.flatMap((key) => {
    if (before.get(key) === after.get(key)) return [];
    const [old, current] = [before.get(key), after.get(key)].map(
      (value) => value && truncate(value, maxValueLength),
    );
    if (old === undefined) return `${key}=${current} added`;
    return current === undefined ? `${key}=${old} removed` : `${key}: ${old} → ${current}`;
  });
  return truncate(changes.join(", "), maxDescriptionLength);
}

function truncate(text: string, maxLength: number): string {
  const characters = [...text];
  return characters.length > maxLength ? `${characters.slice(0, maxLength).join("")}…` : text;
}
