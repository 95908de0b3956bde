import { runIgnoringOperatorError } from "../../base/errors.ts";
import { findManagedBlocks } from "./marker.ts";

/**
 * Returns the words in the managed block of `pool`, which include the addresses of its servers in
 * any proxy's syntax. `pools` names all pools of the file. The result is empty if a block is missing.
 */
export function listBlockWords(
  text: string,
  pools: readonly string[],
  pool: string,
): ReadonlySet<string> {
  const blocks = runIgnoringOperatorError(() => findManagedBlocks(text, pools));
  const lines = blocks?.find(({ name }) => name === pool)?.lines ?? [];
  return new Set(lines.flatMap((line) => line.split(/[\s;]+/)));
}

/** Returns the lines of all pools' managed blocks as one text, or undefined if a block is missing. */
export function joinBlockLines(text: string, pools: readonly string[]): string | undefined {
  const blocks = runIgnoringOperatorError(() => findManagedBlocks(text, pools));
  return blocks?.flatMap(({ lines }) => lines).join("\n");
}
