import { InvariantError } from "../base/errors.ts";
import type { CliCommand } from "./command.ts";

/** A command's summary, and the module that exports its definition. */
type CommandEntry = readonly [summary: string, importModule: () => Promise<object>];

/** All commands, grouped by task, with the most commonly used first. */
const commandGroups: Readonly<Record<string, Readonly<Record<string, CommandEntry>>>> = {
  "Agent commands": {
    agent: ["Run an agent", () => import("./commands/agent.ts")],
    run: ["Run an agent that also starts an application", () => import("./commands/run.ts")],
    join: ["Join a cluster", () => import("./commands/membership.ts")],
    leave: [
      "Leave the cluster gracefully and stop the agent",
      () => import("./commands/membership.ts"),
    ],
    reload: ["Reload the agent's configuration", () => import("./commands/reload.ts")],
    config: ["Validate or show the agent's configuration", () => import("./commands/config.ts")],
    keygen: ["Generate an encryption key", () => import("./commands/keygen.ts")],
  },
  "Cluster commands": {
    members: ["List the members of the cluster", () => import("./commands/members.ts")],
    top: [
      "Show a live dashboard of members, handlers and load balancers",
      () => import("./commands/top.ts"),
    ],
    why: ["Explain why a member failed, left or was suspected", () => import("./commands/why.ts")],
    event: ["Broadcast a user event to the cluster", () => import("./commands/event.ts")],
    query: [
      "Send a query to the cluster and print the responses",
      () => import("./commands/query.ts"),
    ],
    wait: [
      "Wait for members to join or load balancers to sync",
      () => import("./commands/wait.ts"),
    ],
    info: ["Show the agent's statistics", () => import("./commands/info-monitor.ts")],
    monitor: ["Stream the agent's log and events", () => import("./commands/info-monitor.ts")],
    resolve: [
      "Look up a DNS name and explain which members it resolves to",
      () => import("./commands/resolve.ts"),
    ],
    rtt: ["Estimate the round-trip time between two members", () => import("./commands/rtt.ts")],
    reachability: [
      "Test network connectivity to all members",
      () => import("./commands/reachability.ts"),
    ],
  },
  "Load balancer commands": {
    lb: ["Inspect, sync and control load balancers", () => import("./commands/lb.ts")],
    drain: [
      "Drain a member and wait for in-flight requests to finish",
      () => import("./commands/member-state.ts"),
    ],
    maint: [
      "Take a member out of rotation for maintenance",
      () => import("./commands/member-state.ts"),
    ],
    ready: [
      "Put a member back into rotation after draining or maintenance",
      () => import("./commands/member-state.ts"),
    ],
  },
  "Other commands": {
    doctor: ["Diagnose problems and suggest fixes", () => import("./commands/doctor.ts")],
    health: ["Check the agent's liveness or readiness", () => import("./commands/health.ts")],
    handlers: ["Inspect, rerun or test event handlers", () => import("./commands/handlers.ts")],
    tags: ["Set or delete the agent's tags", () => import("./commands/membership.ts")],
    keys: ["Manage the cluster's encryption keys", () => import("./commands/keys.ts")],
    "force-leave": [
      "Force a failed member into the left state",
      () => import("./commands/membership.ts"),
    ],
    simulate: [
      "Simulate a cluster and report its performance",
      () => import("./commands/simulate.ts"),
    ],
    completion: ["Generate a shell completion script", importCompletionCommand],
    path: ["Print the path of a bundled sample file", () => import("./commands/path.ts")],
    version: ["Print the version", () => import("./commands/version.ts")],
  },
};

export const commandRegistry = Object.values(commandGroups)
  .flatMap((group) => Object.entries(group))
  .map(([name, [summary, importModule]]) => {
    const load = async () => findExportedCommand(await importModule(), name);
    return { name, summary, importModule, load };
  });

function findExportedCommand(module: object, name: string): CliCommand {
  const command = Object.values(module).find((exported) => exported.name === name);
  if (command === undefined) throw new InvariantError(`no module exports the command ${name}`);
  return command;
}

async function importCompletionCommand(): Promise<object> {
  const { createCompletionCommand } = await import("./commands/completion.ts");
  return { command: createCompletionCommand(commandRegistry) };
}

/** Renders the top-level usage text, which lists all commands. */
export function formatProgramUsage(program: string): string {
  const width = Math.max(...commandRegistry.map(({ name }) => name.length));
  const sections = Object.entries(commandGroups).map(([title, group]) => {
    const rows = Object.entries(group).map(
      ([name, [summary]]) => `    ${name.padEnd(width)}  ${summary}\n`,
    );
    return `${title}:\n${rows.join("")}\n`;
  });
  return `Usage: ${program} [--version] [--help] <command> [<args>]

${sections.join("")}Run "${program} <command> -h" for help with a command.
`;
}
