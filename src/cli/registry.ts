import type { CommandRegistryEntry } from "./command.js";

/** Command summaries, grouped by task, with the most commonly used first. */
const commandGroups = {
  "Agent commands": {
    agent: "Run an agent",
    run: "Run an application with a sidecar agent",
    join: "Join a cluster",
    leave: "Leave the cluster gracefully and stop the agent",
    config: "Validate or show the agent's configuration",
    keygen: "Generate an encryption key",
  },
  "Cluster commands": {
    members: "List the members of the cluster",
    top: "Show a live dashboard of members, handlers and load balancers",
    why: "Explain why a member failed, left or was suspected",
    event: "Broadcast a user event to the cluster",
    query: "Send a query to the cluster and print the responses",
    wait: "Wait for members to join or load balancers to sync",
    info: "Show the agent's statistics",
    monitor: "Stream the agent's log and events",
    resolve: "Look up a DNS name and explain which members it resolves to",
    rtt: "Estimate the round-trip time between two members",
    reachability: "Test network connectivity to all members",
  },
  "Load balancer commands": {
    lb: "Inspect, sync and control load balancers",
    drain: "Drain a member and wait for in-flight requests to finish",
    maint: "Take a member out of rotation for maintenance",
    ready: "Put a member back into rotation after draining or maintenance",
  },
  "Other commands": {
    doctor: "Diagnose problems and suggest fixes",
    health: "Check the agent's liveness or readiness",
    handlers: "Inspect, rerun or test event handlers",
    tags: "Set or delete the agent's tags",
    keys: "Manage the cluster's encryption keys",
    "force-leave": "Force a failed member into the left state",
    simulate: "Simulate a cluster and report its performance",
    completion: "Generate a shell completion script",
    path: "Print the path of a bundled sample file",
    version: "Print the version",
  },
};

type KeysOfEach<Group> = Group extends object ? keyof Group : never;
type RegisteredName = KeysOfEach<(typeof commandGroups)[keyof typeof commandGroups]>;

const loaders: Readonly<Record<RegisteredName, CommandRegistryEntry["load"]>> = {
  agent: async () => (await import("./commands/agent.js")).agentCommand,
  completion: async () =>
    (await import("./commands/completion.js")).createCompletionCommand(commandRegistry),
  config: async () => (await import("./commands/config.js")).configCommand,
  doctor: async () => (await import("./commands/doctor.js")).doctorCommand,
  event: async () => (await import("./commands/event.js")).eventCommand,
  handlers: async () => (await import("./commands/handlers.js")).handlersCommand,
  health: async () => (await import("./commands/health.js")).healthCommand,
  info: async () => (await import("./commands/info-monitor.js")).infoCommand,
  monitor: async () => (await import("./commands/info-monitor.js")).monitorCommand,
  keygen: async () => (await import("./commands/keygen.js")).keygenCommand,
  keys: async () => (await import("./commands/keys.js")).keysCommand,
  lb: async () => (await import("./commands/lb.js")).lbCommand,
  members: async () => (await import("./commands/members.js")).membersCommand,
  "force-leave": async () => (await import("./commands/membership.js")).forceLeaveCommand,
  join: async () => (await import("./commands/membership.js")).joinCommand,
  leave: async () => (await import("./commands/membership.js")).leaveCommand,
  tags: async () => (await import("./commands/membership.js")).tagsCommand,
  path: async () => (await import("./commands/path.js")).pathCommand,
  query: async () => (await import("./commands/query.js")).queryCommand,
  reachability: async () => (await import("./commands/reachability.js")).reachabilityCommand,
  resolve: async () => (await import("./commands/resolve.js")).resolveCommand,
  rtt: async () => (await import("./commands/rtt.js")).rttCommand,
  run: async () => (await import("./commands/run.js")).runApplicationCommand,
  simulate: async () => (await import("./commands/simulate.js")).simulateCommand,
  drain: async () => (await import("./commands/member-state.js")).drainCommand,
  maint: async () => (await import("./commands/member-state.js")).maintCommand,
  ready: async () => (await import("./commands/member-state.js")).readyCommand,
  top: async () => (await import("./commands/top.js")).topCommand,
  version: async () => (await import("./commands/version.js")).versionCommand,
  wait: async () => (await import("./commands/wait.js")).waitCommand,
  why: async () => (await import("./commands/why.js")).whyCommand,
};

export const commandRegistry: readonly CommandRegistryEntry[] = Object.values(commandGroups)
  .flatMap((group) => Object.entries(group))
  .map(([name, summary]) => ({ name, summary, load: loaders[name as RegisteredName] }));

/** Renders the top-level usage text, which lists all commands. */
export function formatProgramUsage(program: string): string {
  const width = Math.max(...commandRegistry.map(({ name }) => name.length));
  const sections = Object.entries(commandGroups).map(([title, group]) => {
    const rows = Object.entries(group).map(
      ([name, summary]) => `    ${name.padEnd(width)}  ${summary}\n`,
    );
    return `${title}:\n${rows.join("")}\n`;
  });
  return `Usage: ${program} [--version] [--help] <command> [<args>]

${sections.join("")}Run "${program} <command> -h" for help with a command.
`;
}
