import type { ConfigInputs } from "../../agent/config/config.js";
import {
  getFlagSetting,
  type SettingDefinition,
  settingDefinitions,
} from "../../agent/config/settings.js";
import { runAgent } from "../../agent/run-agent.js";
import type { CliCommand, FlagKind, FlagSpec, ParsedArgs, Terminal } from "../command.js";
import { warnIfPidOne } from "../pid-one.js";

/** Flags of `gossipd agent`. */
export const agentFlags: readonly FlagSpec[] = settingDefinitions
  .filter(({ runOnly }) => !runOnly)
  .flatMap(toFlagSpecs);

/** Flags that apply only to an agent with a supervised application (`gossipd run`). */
export const supervisedAppFlags: readonly FlagSpec[] = settingDefinitions
  .filter(({ runOnly }) => runOnly)
  .flatMap(toFlagSpecs);

/** The sentence that ends the help text of commands that inherit the agent's flags. */
export const inheritedAgentFlagsHelp = 'All agent flags are also accepted; see "gossipd agent -h".';

export const agentCommand: CliCommand = {
  name: "agent",
  usage: "[options]",
  description:
    "Runs an agent in the foreground until it is stopped. The agent is a member of the cluster: " +
    "it detects when other members join, leave or fail, and runs event handlers.",
  examples: {
    "Start the first member of a cluster": "agent -node web1 -bind 10.0.0.1",
    "Start a second member and join the cluster": "agent -node web2 -tag role=web -join 10.0.0.1",
    "Run a script whenever a member joins": "agent -event-handler member-join=./on-join.sh",
    "Keep HAProxy or nginx in sync with the cluster": "agent -join 10.0.0.1 -lb lb.json",
  },
  options: agentFlags,
  epilogue: `Event handlers:

  -event-handler accepts the following forms. SCRIPT is a shell command. It
  receives the event type in SERF_EVENT and the event data on standard input.

  SCRIPT
      Runs for every event.

  FILTER=SCRIPT
      Runs for the event types in FILTER, a comma-separated list of member-join,
      member-leave, member-failed, member-update, member-reap, user, query or *.
      user:NAME and query:NAME match a user event or query by name.

  retry:FILTER=SCRIPT
      Retries a failed run with exponential backoff from 1s to 60s, for up to 10
      attempts. New events are queued and coalesced in the meantime. A retry
      omits members that have since joined or left, and a query is dropped once
      its deadline has passed. With -handler-journal, leave and failure events
      whose handlers were interrupted by a crash are replayed on restart. Not
      available in Serf.

  state=SCRIPT
      Runs at startup and whenever the list of alive members changes. The script
      receives the full list and is retried until it exits with status 0. Runs
      never overlap, and each run receives the current list. Use
      state:TAG=VALUE,TAG=VALUE=SCRIPT to filter by tags, and use state+json
      instead of state to receive the list as JSON. Not available in Serf.

  Use "gossipd handlers" to see the status of each handler, and
  "gossipd handlers test" to test a script.

Configuration files:

  Each file contains a JSON object. Every flag except -config-file and
  -config-dir has an equivalent key:
${wrapIndented(formatKeysWithFlags())}

  These keys have no flag:
${formatKeysWithoutFlags()}

  Keys that correspond to "gossipd run" flags are also accepted.

Environment variables:

  To set a key with an environment variable, convert the key to upper case,
  replace dots with underscores and add the prefix GOSSIPD_, as in
  GOSSIPD_NODE_NAME or GOSSIPD_MDNS_INTERFACE. GOSSIPD_CONFIG lists
  configuration files and directories. Environment variables override
  configuration files, and flags override both. Empty variables are ignored.

  Write a list as a JSON array or with one item per line. Addresses can also be
  separated by commas. Write tags as a JSON object, or as KEY=VALUE pairs
  separated by commas or newlines.

  Handlers inherit the agent's environment, except for GOSSIPD_ENCRYPT_KEY,
  GOSSIPD_RPC_AUTH and GOSSIPD_HTTP_TOKEN.

  Use "gossipd config check" to validate a configuration, and
  "gossipd config show" to see where each value comes from.`,
  run: async (args, terminal) => {
    warnIfPidOne((text) => terminal.err(text));
    terminal.enableLogMode();
    return await runAgent(
      { ...toConfigInputs(args, terminal), positionals: args.positionals },
      terminal,
    );
  },
};

/** Extracts the agent's configuration inputs (flags and environment) from a command line. */
export function toConfigInputs(args: ParsedArgs, { env }: Terminal): ConfigInputs {
  const flags = args.flags.flatMap(({ flag, value }) => {
    const option = getFlagSetting(flag);
    if (option === undefined) return [];
    return { flag, value: option.kind === "integer" ? String(args.integer(flag)) : value };
  });
  return { flags, environment: env };
}

/** Returns the flag of a configuration option and its alias, if any. */
function toFlagSpecs(option: SettingDefinition): FlagSpec[] {
  const { alias, flag, help, kind, placeholder = "VALUE", value } = option;
  if (flag === undefined) return [];
  const shape = {
    kind: toFlagKind(option),
    placeholder,
    repeatable: kind === "list" || kind === "tags",
    ...(value === undefined ? {} : { value }),
  };
  return [{ flag, help }, ...(alias ? [alias] : [])].map((names) => ({ ...shape, ...names }));
}

function toFlagKind({ kind }: SettingDefinition): FlagKind {
  if (kind === "switch" || kind === "toggle") return "switch";
  return kind === "integer" ? "integer" : "text";
}

function formatKeysWithFlags(): string {
  const pairs = settingDefinitions.flatMap(({ flag, key, runOnly }) =>
    flag === undefined || key === undefined || runOnly ? [] : [`${key} (-${flag})`],
  );
  return pairs.join(", ");
}

function formatKeysWithoutFlags(): string {
  const fileOnly = settingDefinitions.filter(
    ({ flag, key }) => flag === undefined && key !== undefined,
  );
  return fileOnly.map(({ key, help }) => wrapIndented(`${key}: ${help}`)).join("\n");
}

/** Wraps `text` to 80 columns with a hanging indent. */
function wrapIndented(text: string): string {
  return `    ${text.match(/\S.{0,72}(?= |$)|\S+/g)?.join("\n      ")}`;
}
