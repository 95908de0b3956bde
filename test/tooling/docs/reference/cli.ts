import { settingDefinitions } from "../../../../src/agent/config/settings.ts";
import {
  type CliCommand,
  type FlagSpec,
  getNonInheritedFlags,
  type Subcommand,
} from "../../../../src/cli/command.ts";
import {
  flattenCommandTree,
  loadCommandTree,
} from "../../../../src/cli/completion/command-tree.ts";
import { commandRegistry } from "../../../../src/cli/registry.ts";
import { blocks, code, codeBlock, prose, type Sections, table } from "./markdown.ts";

/** What the reference prints once instead of for each command. The help pages stay complete. */
interface Shared {
  readonly rpcFlags: readonly FlagSpec[];
  readonly formatFlags: readonly FlagSpec[];
  readonly lbFlags: readonly FlagSpec[];
  readonly lbSentences: readonly string[];
}

/** The commands that link to another command for the flags that both describe alike. */
const flagModels: Readonly<Record<string, string>> = { maint: "drain", top: "members" };

/** The sections of a help page that only summarise another page, and the link that replaces each. */
const summaries: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  agent: {
    "Event handlers": "[handler filters](handlers.md#filters)",
    Configuration: "[configuration sources](configuration.md#sources-and-precedence)",
  },
  run: {
    Readiness: "[readiness checks](../guides/containers.md#readiness-checks)",
    Configuration: "[environment variables](configuration.md#environment-variables)",
  },
};

export async function renderCli(): Promise<Sections> {
  const tree = await loadCommandTree(commandRegistry);
  const entries = flattenCommandTree(tree.toSorted((a, b) => (a.name < b.name ? -1 : 1)));
  const commands = entries.map(({ command }) => command);
  const lbCommands = commands.filter(({ name }) => isLbSubcommand(name));
  const shared: Shared = {
    rpcFlags: getFlags(commands, "members").filter(({ flag }) => flag.startsWith("rpc-")),
    formatFlags: getFlags(commands, "info").filter(({ flag }) => flag === "format"),
    lbFlags: listRepeatedFlags(lbCommands),
    lbSentences: listRepeatedSentences(lbCommands),
  };
  return {
    index: renderIndex(tree),
    "rpc-flags": renderFlags(shared.rpcFlags),
    "format-flag": renderFlags(shared.formatFlags),
    "lb-flags": blocks(
      renderFlags(shared.lbFlags),
      renderSharedSentences(shared.lbSentences, lbCommands),
    ),
    commands: blocks(...commands.map((command) => renderCommand(command, commands, shared))),
  };
}

function getFlags(commands: readonly CliCommand[], name: string): readonly FlagSpec[] {
  return commands.find((command) => command.name === name)?.options ?? [];
}

const isLbSubcommand = (name: string): boolean => name.startsWith("lb ");

const isSameFlag = (a: FlagSpec, b: FlagSpec): boolean => a.flag === b.flag && a.help === b.help;

/** Returns the flags that three or more of `commands` describe alike, except for the RPC flags. */
function listRepeatedFlags(commands: readonly CliCommand[]): FlagSpec[] {
  const flags = commands
    .flatMap((command) => getNonInheritedFlags(command))
    .filter(({ flag }) => !flag.startsWith("rpc-"));
  return flags.filter((flag, index) => {
    const isCopy = (other: FlagSpec): boolean => isSameFlag(flag, other);
    return flags.findIndex(isCopy) === index && flags.filter(isCopy).length >= 3;
  });
}

const listSentences = ({ description }: CliCommand): string[] => description.split(/(?<=\.) /);

/** Returns the sentences that the descriptions of three or more of `commands` have. */
function listRepeatedSentences(commands: readonly CliCommand[]): string[] {
  const copies = Map.groupBy(commands.flatMap(listSentences), (sentence) => sentence);
  return [...copies].filter(([, { length }]) => length >= 3).map(([sentence]) => sentence);
}

/** Renders one paragraph for each set of commands that share some of `sentences`. */
function renderSharedSentences(
  sentences: readonly string[],
  commands: readonly CliCommand[],
): string {
  const groups = Map.groupBy(sentences, (sentence) =>
    new Intl.ListFormat("en-GB").format(
      commands
        .filter((command) => listSentences(command).includes(sentence))
        .map(({ name }) => code(name)),
    ),
  );
  return blocks(
    ...Array.from(
      groups,
      ([names, group]) => `The following applies to ${names}. ${prose(group.join(" "))}`,
    ),
  );
}

function renderIndex(entries: readonly Subcommand[]): string {
  const rows = entries.map(({ command: { name }, summary }) => [
    `[${code(name)}](#gossipd-${name.replaceAll(" ", "-")})`,
    prose(summary),
  ]);
  return table(["Command", "Description"], rows);
}

function renderCommand(
  command: CliCommand,
  commands: readonly CliCommand[],
  { formatFlags, lbFlags, lbSentences, rpcFlags }: Shared,
): string {
  const { epilogue, name, subcommands = [], usage } = command;
  const flags = getNonInheritedFlags(command);
  const select = (others: readonly FlagSpec[]): FlagSpec[] =>
    flags.filter((flag) => others.some((other) => isSameFlag(flag, other)));
  const rpc = select(rpcFlags);
  const format = select(formatFlags);
  const lb = isLbSubcommand(name) ? select(lbFlags) : [];
  const modelName = flagModels[name] ?? "";
  const copied = select(getFlags(commands, modelName)).filter(
    (flag) => ![...rpc, ...format].includes(flag),
  );
  const specific = flags.filter((flag) => ![...rpc, ...format, ...lb, ...copied].includes(flag));
  const linkFlags = (group: readonly FlagSpec[], anchor: string): string[] =>
    group.map(({ flag }) => `[${code(`-${flag}`)}](#${anchor})`);
  const shared = [
    ...linkFlags(copied, `gossipd-${modelName}`),
    ...linkFlags(lb, "lb-flags"),
    ...linkFlags(format, "output-format"),
    ...(rpc.length > 0 ? ["[RPC](#rpc-flags)"] : []),
  ];
  // A subcommand's section follows its parent's, so it need not repeat that description.
  const parent = commands.find((other) => name.startsWith(`${other.name} `));
  const known = [...(parent ? listSentences(parent) : []), ...(lb.length > 0 ? lbSentences : [])];
  const description = listSentences(command).filter((sentence) => !known.includes(sentence));
  // The configuration reference describes the agent's settings, so their flags only link to it.
  const links = new Map(["agent", "run"].includes(name) ? specific.flatMap(linkToSetting) : []);
  return blocks(
    `${name.includes(" ") ? "###" : "##"} gossipd ${name}`,
    codeBlock("text", `gossipd ${name} ${usage}`),
    prose(description.join(" ")),
    renderIndex(subcommands),
    renderFlags(specific.filter(({ flag }) => !links.has(flag))),
    links.size === 0
      ? undefined
      : `Flags that set a [configuration key](configuration.md): ${[...links.values()].join(", ")}.`,
    shared.length > 0 ? `Shared flags: ${shared.join(", ")}.` : undefined,
    renderExamples(command),
    epilogue && renderEpilogue(name, epilogue),
  );
}

/** Omits an example without arguments, which repeats the usage, and those that a subcommand's section has. */
function renderExamples({ examples, name, subcommands = [] }: CliCommand): string {
  const isRepeated = (args: string): boolean =>
    args === name || subcommands.some(({ command }) => `${args} `.startsWith(`${command.name} `));
  const lines = Object.entries(examples)
    .filter(([, args]) => !isRepeated(args))
    .map(([title, args]) => `- ${prose(title)}: ${code(`gossipd ${args}`)}`);
  if (lines.length === 0) return "";
  return blocks(lines.length === 1 ? "Example:" : "Examples:", lines.join("\n"));
}

/** Throws if a section that {@link summaries} names is missing. */
function renderEpilogue(name: string, epilogue: string): string {
  const links = summaries[name] ?? {};
  const titles = Object.keys(links);
  const sections = epilogue.split(/^(?=\S)/m);
  const kept = sections.filter((text) => !titles.some((title) => text.startsWith(`${title}:\n`)));
  if (kept.length + titles.length !== sections.length) {
    throw new Error(`the help of ${name} lacks one of the sections [${titles}]`);
  }
  return blocks(
    kept.length > 0 ? codeBlock("text", kept.join("")) : undefined,
    titles.length > 0 ? `See also ${Object.values(links).join(" and ")}.` : undefined,
  );
}

/** Returns the flag's name and a link to its configuration key, or nothing if it has no key. */
function linkToSetting({ flag }: FlagSpec): [string, string][] {
  const setting = settingDefinitions.find((one) => one.flag === flag && one.key !== undefined);
  if (setting === undefined) return [];
  const anchor = setting.name.toLowerCase().replaceAll(".", "");
  return [[flag, `[${code(`-${flag}`)}](configuration.md#${anchor})`]];
}

function renderFlags(flags: readonly FlagSpec[]): string {
  const rows = flags.map(({ flag, help, kind, placeholder = "VALUE", repeatable }) => [
    code(kind === "switch" ? `-${flag}` : `-${flag} ${placeholder}`),
    prose(repeatable === true ? `${help} Can be repeated.` : help),
  ]);
  return table(["Flag", "Description"], rows);
}
