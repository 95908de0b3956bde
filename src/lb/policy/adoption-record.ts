import * as json from "../../base/json/json-schema.js";

/** Maximum number of inheritances per pool. The oldest are dropped first. */
export const maxInheritances = 10_000;

/** The options of a static server, and the member that replaced it. */
export type Inheritance = json.Infer<typeof inheritance>;
const inheritance = json.object({
  /** Undefined if the line was removed before any member had its address. */
  node: json.string.orUndefined,
  ip: json.string,
  port: json.number,
  line: json.string,
  options: json.string.refine((options) => !/[\r\n]/.test(options)),
});

/** What a balancer remembers about the static servers of one pool. It is stored as JSON. */
export type AdoptionRecord = json.Infer<typeof adoptionRecordSchema>;
export const adoptionRecordSchema = json.object({
  /**
   * Addresses of the servers that count towards the size of the block but have no static line any
   * more. Undefined unless an adoption is in progress. Bounded by the size of the block.
   */
  replaced: json.strings.orUndefined,
  /** The lines that `lb accept` removes, until the proxy has loaded a file without them. */
  accepted: json.strings.orElse([]),
  /** Oldest first. */
  inheritances: json.lenientArray(inheritance, maxInheritances).orElse([]),
});

export const emptyAdoptionRecord: AdoptionRecord = { accepted: [], inheritances: [] };

export function getAdoptionRecordKey(pool: string): string {
  return `adoption of ${pool}`;
}
