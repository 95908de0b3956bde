import { spawnSync } from "node:child_process";
import { commands, type Kind } from "#kit/agent-program.js";

/** The programs that are compared. */
export const kinds = ["serf", "gossipd"] as const;

/** What a value was measured on: a program, or what Node.js costs at least. */
export type Candidate = Kind | "floor";

/** The program and what precedes its arguments; the variable GOSSIPD may name another gossipd. */
export function commandOf(kind: Kind): readonly [string, ...string[]] {
  const { GOSSIPD } = process.env;
  return kind === "gossipd" && GOSSIPD !== undefined ? [GOSSIPD] : commands[kind];
}

/** The first line of what `kind` says of its version. */
export function versionOf(kind: Kind): string {
  const [program, ...before] = commandOf(kind);
  const { stdout, error } = spawnSync(program, [...before, "version"], { encoding: "utf8" });
  if (error !== undefined) throw error;
  return stdout.split("\n")[0] ?? "";
}
