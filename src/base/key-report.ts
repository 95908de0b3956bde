/** What can be done with the keys of the whole group at once. */
export type KeyOperation = "install" | "use" | "remove" | "list";

/** What the members say to an operation on their keyrings. */
export interface KeyReport {
  /** What members had to object, or to add, by their names. */
  readonly messages: ReadonlyMap<string, string>;
  /** For `list`: on how many members each key is, by the key in base64. */
  readonly keys: ReadonlyMap<string, number>;
  /** Members that were asked. */
  readonly numNodes: number;
  readonly numResponses: number;
  readonly numErrors: number;
  /** Why the operation failed, as a whole or on some members; undefined if it did not. */
  readonly error: string | undefined;
}
