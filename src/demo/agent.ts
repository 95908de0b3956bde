import type { Millis } from "../base/units.js";
import { AgentProgram, type AgentProgramOptions } from "../kit/agent-program.js";
import type { Program } from "../kit/program.js";
import type { Workshop } from "./workshop.js";

/** How long an agent may take to start and to join. */
const startBound: Millis = 15_000;

export interface DemoAgentOptions extends AgentProgramOptions {
  readonly rpcPort: number;
  /** The event handler's command line, and what it finds in its environment. */
  readonly handler?: { readonly command: string; readonly env: Readonly<Record<string, string>> };
}

/** What an agent's log says of the members. */
export interface MemberNews {
  readonly what: "joined" | "left" | "failed" | "was updated" | "was forgotten";
  readonly name: string;
}

const happenings = {
  Join: "joined",
  Leave: "left",
  Failed: "failed",
  Update: "was updated",
  Reap: "was forgotten",
} as const;

/** The member event of a log line; the same line from gossipd and from Serf. */
export function readNews(line: string): MemberNews | undefined {
  const match = /serf: EventMember(Join|Leave|Failed|Update|Reap)(?: \(forced\))?: (\S+)/.exec(
    line,
  );
  if (match === null) return undefined;
  const [, kind = "", name = ""] = match;
  return { what: happenings[kind as keyof typeof happenings], name };
}

/** What a log line says of a handler that had something to complain of; undefined for all others. */
export function readComplaint(line: string): string | undefined {
  const output = /agent: Event '[^']*' script output: (.+)$/.exec(line)?.[1];
  if (output !== undefined) return output.replaceAll("\\n", " ").trim() || undefined;
  const status = /agent: Error invoking script .*: (exit status \d+|signal: \w+)/.exec(line)?.[1];
  return status === undefined ? undefined : `failed: ${status}`;
}

/** Starts an agent process and waits until it runs and, if it was to join, has joined. */
export function startAgent(workshop: Workshop, options: DemoAgentOptions): Promise<Program> {
  const { handler, ip, rpcPort } = options;
  return new AgentProgram([workshop.gossipd, "agent"], {
    ...options,
    args: handler === undefined ? [] : ["-event-handler", handler.command, "-log-level", "debug"],
    env: { PATH: workshop.path, SERF_RPC_ADDR: `${ip}:${rpcPort}`, ...handler?.env },
    leadsGroup: true,
  }).started(startBound);
}
