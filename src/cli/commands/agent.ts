import type { ConfigInputs } from "../../agent/config/config.js";
import { options, type SettingOption } from "../../agent/config/settings.js";
import { runAgent } from "../../agent/run-agent.js";
import type { Command, OptionKind, OptionSpec, ParsedArgs, Terminal } from "../command.js";
import { warnIfPidOne } from "../pid-one.js";

/** Flags of `gossipd agent`. */
export const agentOptions: readonly OptionSpec[] = options
  .filter(({ runOnly }) => runOnly !== true)
  .flatMap(toFlagSpecs);

/** Flags that apply only to an agent with a supervised application (`gossipd run`). */
export const applicationOptions: readonly OptionSpec[] = options
  .filter(({ runOnly }) => runOnly === true)
  .flatMap(toFlagSpecs);

export const agentCommand: Command = {
  name: "agent",
  usage: "[options]",
  description:
    "Starts an agent and runs until it is told to stop. The agent is one member of the cluster: " +
    "it finds out who joins, leaves and fails, and runs event handlers.",
  options: agentOptions,
  epilogue: `Event handlers:

  SCRIPT is a shell command line that is run for every event, FILTER=SCRIPT one
  for events of some kinds: member-join, member-leave, member-failed,
  member-update, member-reap, user, query, or * for all, separated by commas;
  user:NAME and query:NAME choose one event or query by its name. The script
  finds the kind in SERF_EVENT and the data on its standard input.

  retry:FILTER=SCRIPT runs a script that failed again for the same event: after
  1s, then after rests that double up to 60s, ten times in all. What happens
  meanwhile waits and is merged; members that came or went since are left out,
  and a query is given up when nobody waits for its answer any more. With
  -handler-journal the next agent makes up for losses that one was told of which
  died. "handlers" shows how each fares, "handlers test" tries a script out. Not
  in Serf.

  state=SCRIPT is no event: the script is given the whole list of the members
  that are alive, at the start and whenever the list has changed, and again
  until it exits with 0; it never runs twice at once and never for a list that
  is out of date. state:TAG=VALUE,TAG=VALUE=SCRIPT lists members with these
  tags alone; with state+json in place of state the list is JSON. Not in Serf.

Configuration files:

  JSON objects. Every flag but -config-file and -config-dir has a key:
${wrapIndented(formatKeysWithFlags())}
  and there are keys without a flag:
${formatKeysWithoutFlags()}
  Those of "run" may stand there, too.

Environment variables:

  Every key can also be given as GOSSIPD_ and the key in upper case, with _ for
  each dot: GOSSIPD_NODE_NAME, GOSSIPD_MDNS_INTERFACE; GOSSIPD_CONFIG names
  files and directories. They are read after the files and before the flags. An
  empty one counts as none. A list is a JSON array or has an item on each line;
  commas separate addresses, too. Tags are KEY=VALUE separated by commas or
  newlines, or a JSON object. Handlers inherit the environment, but neither
  GOSSIPD_ENCRYPT_KEY nor GOSSIPD_RPC_AUTH nor GOSSIPD_HTTP_TOKEN.

  "config check" says what is wrong with a configuration, "config show" where
  each value comes from.`,
  run: async (args, terminal) => {
    warnIfPidOne((text) => terminal.err(text));
    terminal.enableLogMode();
    return await runAgent(toConfigInputs(args, terminal), terminal);
  },
};

/** Extracts the agent's configuration inputs (flags and environment) from a command line. */
export function toConfigInputs(args: ParsedArgs, { env }: Terminal): ConfigInputs {
  const flags = args.flags.flatMap(({ flag, value }) => {
    const option = options.find(
      (candidate) => candidate.flag === flag || candidate.alias?.flag === flag,
    );
    if (option === undefined) return [];
    return { flag, value: option.kind === "integer" ? String(args.integer(flag)) : value };
  });
  return { flags, environment: env };
}

/** Returns the flag of a configuration option and its alias, if any. */
function toFlagSpecs(option: SettingOption): OptionSpec[] {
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

function toFlagKind({ kind }: SettingOption): OptionKind {
  if (kind === "switch" || kind === "toggle") return "switch";
  return kind === "integer" ? "integer" : "text";
}

function formatKeysWithFlags(): string {
  const pairs = options.flatMap(({ flag, key, runOnly }) =>
    flag === undefined || key === undefined || runOnly === true ? [] : [`${key} (-${flag})`],
  );
  return `${pairs.join(", ")},`;
}

function formatKeysWithoutFlags(): string {
  const fileOnly = options.filter(({ flag, key }) => flag === undefined && key !== undefined);
  return fileOnly.map(({ key, help }) => wrapIndented(`${key}: ${help}`)).join("\n");
}

/** Wraps `text` to 80 columns with a hanging indent. */
function wrapIndented(text: string): string {
  return `    ${text.match(/\S.{0,72}(?= |$)|\S+/g)?.join("\n      ")}`;
}
