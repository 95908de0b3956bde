import { InvariantError } from "../base/errors.js";
import type { CliCommand } from "./command.js";

/** A command's summary, and the module that exports its definition. */
type CommandEntry = readonly [summary: string, importModule: () => Promise<object>];

/** All commands, grouped by task, with the most commonly used first. */
const commandGroups: Readonly<Record<string, Readonly<Record<string, CommandEntry>>>> = {
  "Agent commands": {
    agent: ["Run an agent", () => import("./commands/agent.js")],
    run: ["Run an application with a sidecar agent", () => import("./commands/run.js")],
    join: ["Join a cluster", () => import("./commands/membership.js")],
    leave: [
      "Leave the cluster gracefully and stop the agent",
      () => import("./commands/membership.js"),
    ],
    reload: ["Reload the agent's configuration", () => import("./commands/reload.js")],
    config: ["Validate or show the agent's configuration", () => import("./commands/config.js")],
    keygen: ["Generate an encryption key", () => import("./commands/keygen.js")],
  },
  "Cluster commands": {
    members: ["List the members of the cluster", () => import("./commands/members.js")],
    top: [
      "Show a live dashboard of members, handlers and load balancers",
      () => import("./commands/top.js"),
    ],
    why: ["Explain why a member failed, left or was suspected", () => import("./commands/why.js")],
    event: ["Broadcast a user event to the cluster", () => import("./commands/event.js")],
    query: [
      "Send a query to the cluster and print the responses",
      () => import("./commands/query.js"),
    ],
    wait: [
      "Wait for members to join or load balancers to sync",
      () => import("./commands/wait.js"),
    ],
    info: ["Show the agent's statistics", () => import("./commands/info-monitor.js")],
    monitor: ["Stream the agent's log and events", () => import("./commands/info-monitor.js")],
    resolve: [
      "Look up a DNS name and explain which members it resolves to",
      () => import("./commands/resolve.js"),
    ],
    rtt: ["Estimate the round-trip time between two members", () => import("./commands/rtt.js")],
    reachability: [
      "Test network connectivity to all members",
      () => import("./commands/reachability.js"),
    ],
  },
  "Load balancer commands": {
    lb: ["Inspect, sync and control load balancers", () => import("./commands/lb.js")],
    drain: [
      "Drain a member and wait for in-flight requests to finish",
      () => import("./commands/member-state.js"),
    ],
    maint: [
      "Take a member out of rotation for maintenance",
      () => import("./commands/member-state.js"),
    ],
    ready: [
      "Put a member back into rotation after draining or maintenance",
      () => import("./commands/member-state.js"),
    ],
  },
  "Other commands": {
    doctor: ["Diagnose problems and suggest fixes", () => import("./commands/doctor.js")],
    health: ["Check the agent's liveness or readiness", () => import("./commands/health.js")],
    handlers: ["Inspect, rerun or test event handlers", () => import("./commands/handlers.js")],
    tags: ["Set or delete the agent's tags", () => import("./commands/membership.js")],
    keys: ["Manage the cluster's encryption keys", () => import("./commands/keys.js")],
    "force-leave": [
      "Force a failed member into the left state",
      () => import("./commands/membership.js"),
    ],
    simulate: [
      "Simulate a cluster and report its performance",
      () => import("./commands/simulate.js"),
    ],
    completion: ["Generate a shell completion script", importCompletionCommand],
    path: ["Print the path of a bundled sample file", () => import("./commands/path.js")],
    version: ["Print the version", () => import("./commands/version.js")],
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
  const { createCompletionCommand } = await import("./commands/completion.js");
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
