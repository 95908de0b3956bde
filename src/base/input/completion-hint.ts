/**
 * The kind of value that an option takes, for shell completion: an address, a path, a member name
 * or one of a fixed set of choices. Addresses have their own kind because they can be given as a
 * comma-separated list.
 */
export type CompletionHint = "address" | "path" | "member" | readonly string[];
