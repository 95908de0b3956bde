import { isObject, isStringArray } from "../../base/json/json-object.js";
import { type Inheritance, maxInheritances } from "./inherited-options.js";
import { parseSavedObjectList } from "./saved-state.js";

/** What a balancer remembers about the static servers of one pool. It is stored as JSON. */
export interface AdoptionRecord {
  /**
   * Addresses of the servers that count towards the size of the block but have no static line any
   * more. Undefined unless an adoption is in progress. Bounded by the size of the block.
   */
  readonly replaced: readonly string[] | undefined;
  /** The lines that `lb accept` removes, until the proxy has loaded a file without them. */
  readonly accepted: readonly string[];
  /** At most {@link maxInheritances} records, oldest first. */
  readonly inheritances: readonly Inheritance[];
}

export const emptyAdoptionRecord: AdoptionRecord = {
  replaced: undefined,
  accepted: [],
  inheritances: [],
};

/** Parses a stored record, skipping invalid parts. Returns undefined if there is none. */
export function parseAdoptionRecord(saved: unknown): AdoptionRecord | undefined {
  if (!isObject(saved)) return undefined;
  return {
    replaced: isStringArray(saved.replaced) ? saved.replaced : undefined,
    accepted: isStringArray(saved.accepted) ? saved.accepted : [],
    inheritances: parseSavedObjectList(saved.inheritances, maxInheritances).flatMap(
      ({ node, ip, port, line, options }) => {
        if (typeof ip !== "string" || typeof port !== "number") return [];
        if (typeof line !== "string" || typeof options !== "string" || /[\r\n]/.test(options))
          return [];
        return { node: typeof node === "string" ? node : undefined, ip, port, line, options };
      },
    ),
  };
}

export function getAdoptionRecordKey(pool: string): string {
  return `adoption of ${pool}`;
}
