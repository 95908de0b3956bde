import { spawnSync } from "node:child_process";
import { type AgentKind, agentCommands } from "../../test/support/harness/agent-process.ts";

/** The implementations under comparison. */
export const kinds = ["serf", "gossipd"] as const;

/** The subject of a measurement: an implementation, or `floor` for the bare Node.js baseline. */
export type Candidate = AgentKind | "floor";

/** Returns the command that runs `kind`. $GOSSIPD overrides the gossipd binary. */
export function resolveCommand(kind: AgentKind): readonly [string, ...string[]] {
  const { GOSSIPD } = process.env;
  return kind === "gossipd" && GOSSIPD !== undefined ? [GOSSIPD] : agentCommands[kind];
}

/** Returns the first line of the `version` output of `kind`. */
export function readVersion(kind: AgentKind): string {
  const [program, ...args] = resolveCommand(kind);
  const { stdout, error } = spawnSync(program, [...args, "version"], { encoding: "utf8" });
  if (error !== undefined) throw error;
  return stdout.split("\n")[0] ?? "";
}
