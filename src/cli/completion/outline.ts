import type { CommandEntry, Subcommand } from "../command.js";

/** All commands of the program, loaded: what they parse is what shells complete and the manual lists. */
export type Outline = readonly Subcommand[];

export function outlineOf(entries: readonly CommandEntry[]): Promise<Outline> {
  return Promise.all(entries.map(async (entry) => ({ ...entry, command: await entry.load() })));
}

/** Each command, followed by its subcommands. */
export function flattened(outline: Outline): Outline {
  return outline.flatMap((entry) => [entry, ...(entry.command.subcommands ?? [])]);
}

/** The text up to the end of its first sentence, without the dot: what fits beside a name. */
export function firstSentence(text: string): string {
  return /^.*?(?=\.(\s|$))/.exec(text)?.[0] ?? text;
}
