import type { CommandRegistryEntry, Subcommand } from "../command.ts";

/**
 * All commands, fully loaded. Shell completions and the man page are generated from the same
 * declarations that the parser uses.
 */
export type CommandTree = readonly Subcommand[];

export function loadCommandTree(entries: readonly CommandRegistryEntry[]): Promise<CommandTree> {
  return Promise.all(entries.map(async (entry) => ({ ...entry, command: await entry.load() })));
}

/** Returns each command followed by its subcommands. */
export function flattenCommandTree(tree: CommandTree): CommandTree {
  return tree.flatMap((entry) => [entry, ...(entry.command.subcommands ?? [])]);
}

/** Returns the first sentence without its full stop, for use as a completion description. */
export function getFirstSentence(text: string): string {
  return /^.*?(?=\.(\s|$))/.exec(text)?.[0] ?? text;
}
