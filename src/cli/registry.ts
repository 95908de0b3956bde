import type { CommandEntry } from "./command.js";

/** Command summaries, grouped by task, with the most commonly used first. */
const commandGroups = {
  "Run a member": {
    agent: "Run a member of the cluster on this machine",
    run: "Run an application and the member that stands for it",
    join: "Make the agent join a cluster",
    leave: "Leave the cluster gracefully and stop the agent",
    config: "Check or show the configuration of an agent",
    keygen: "Make a new encryption key",
  },
  "Ask the cluster": {
    members: "List the members of the cluster",
    top: "Watch the agent, its members, handlers and load balancers",
    why: "Say what happened to a member, and the likely cause",
    event: "Send an event to all members",
    query: "Ask the members and show their answers",
    wait: "Wait until members, views or load balancers are as they should",
    info: "Show what the agent says about itself",
    monitor: "Follow the log and the events of the agent",
    resolve: "Show what DNS answers of a name, and why",
    rtt: "Estimate the round trip time between two members",
    reachability: "Test whether all members can be reached",
  },
  Balance: {
    lb: "Keep load balancers in step with the members",
    drain: "Have load balancers send no new requests to a member, and wait",
    maint: "Take a member out of the load balancers until it is ready",
    ready: "Have load balancers send requests to a member again",
  },
  Operate: {
    doctor: "Find out what is wrong, and what to do about it",
    health: "Say whether the agent is well, for health checks",
    handlers: "Show the event handlers and their runs, or test one",
    tags: "Change the tags of the running agent",
    keys: "Manage the encryption keys of all members",
    "force-leave": "Take a failed member out of the cluster",
    simulate: "Simulate a cluster and measure it",
    completion: "Print a script that completes commands in a shell",
    version: "Print the version",
  },
};

type KeysOfEach<Group> = Group extends object ? keyof Group : never;
type RegisteredName = KeysOfEach<(typeof commandGroups)[keyof typeof commandGroups]>;

const loaders: Readonly<Record<RegisteredName, CommandEntry["load"]>> = {
  agent: async () => (await import("./commands/agent.js")).agentCommand,
  completion: async () =>
    (await import("./commands/completion.js")).createCompletionCommand(commandRegistry),
  config: async () => (await import("./commands/config.js")).configCommand,
  doctor: async () => (await import("./commands/doctor.js")).doctorCommand,
  event: async () => (await import("./commands/event.js")).eventCommand,
  handlers: async () => (await import("./commands/handlers.js")).handlersCommand,
  health: async () => (await import("./commands/health.js")).healthCommand,
  info: async () => (await import("./commands/inspect.js")).infoCommand,
  monitor: async () => (await import("./commands/inspect.js")).monitorCommand,
  keygen: async () => (await import("./commands/keygen.js")).keygenCommand,
  keys: async () => (await import("./commands/keys.js")).keysCommand,
  lb: async () => (await import("./commands/lb.js")).lbCommand,
  members: async () => (await import("./commands/members.js")).membersCommand,
  "force-leave": async () => (await import("./commands/membership.js")).forceLeaveCommand,
  join: async () => (await import("./commands/membership.js")).joinCommand,
  leave: async () => (await import("./commands/membership.js")).leaveCommand,
  tags: async () => (await import("./commands/membership.js")).tagsCommand,
  query: async () => (await import("./commands/query.js")).queryCommand,
  reachability: async () => (await import("./commands/reachability.js")).reachabilityCommand,
  resolve: async () => (await import("./commands/resolve.js")).resolveCommand,
  rtt: async () => (await import("./commands/rtt.js")).rttCommand,
  run: async () => (await import("./commands/run.js")).runCommand,
  simulate: async () => (await import("./commands/simulate.js")).simulateCommand,
  drain: async () => (await import("./commands/state.js")).drainCommand,
  maint: async () => (await import("./commands/state.js")).maintCommand,
  ready: async () => (await import("./commands/state.js")).readyCommand,
  top: async () => (await import("./commands/top.js")).topCommand,
  version: async () => (await import("./commands/version.js")).versionCommand,
  wait: async () => (await import("./commands/wait.js")).waitCommand,
  why: async () => (await import("./commands/why.js")).whyCommand,
};

export const commandRegistry: readonly CommandEntry[] = Object.values(commandGroups)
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

${sections.join("")}What a command takes: ${program} <command> -h
`;
}
