import { settingDefinitions } from "../../../../src/agent/config/settings.ts";
import {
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

export async function renderCli(): Promise<Sections> {
  const tree = await loadCommandTree(commandRegistry);
  const commands = flattenCommandTree(tree.toSorted((a, b) => (a.name < b.name ? -1 : 1)));
  // The flags of "members" that every RPC client shares are listed once instead of per command.
  const rpcFlags = tree
    .flatMap(({ name, command }) => (name === "members" ? command.options : []))
    .filter(({ flag }) => flag.startsWith("rpc-"));
  const lbFlags = listRepeatedFlags(commands.filter(({ command }) => isLbSubcommand(command.name)));
  return {
    index: renderIndex(tree),
    "rpc-flags": renderFlags(rpcFlags),
    "lb-flags": renderFlags(lbFlags),
    commands: blocks(...commands.map((entry) => renderCommand(entry, rpcFlags, lbFlags))),
  };
}

const isLbSubcommand = (name: string): boolean => name.startsWith("lb ");

const isSameFlag = (a: FlagSpec, b: FlagSpec): boolean => a.flag === b.flag && a.help === b.help;

/** Returns the flags that three or more of `commands` describe alike, except for the RPC flags. */
function listRepeatedFlags(commands: readonly Subcommand[]): FlagSpec[] {
  const flags = commands
    .flatMap(({ command }) => getNonInheritedFlags(command))
    .filter(({ flag }) => !flag.startsWith("rpc-"));
  return flags.filter((flag, index) => {
    const isCopy = (other: FlagSpec): boolean => isSameFlag(flag, other);
    return flags.findIndex(isCopy) === index && flags.filter(isCopy).length >= 3;
  });
}

function renderIndex(entries: readonly Subcommand[]): string {
  const rows = entries.map(({ command: { name }, summary }) => [
    `[${code(name)}](#gossipd-${name.replaceAll(" ", "-")})`,
    prose(summary),
  ]);
  return table(["Command", "Description"], rows);
}

function renderCommand(
  { command }: Subcommand,
  rpcFlags: readonly FlagSpec[],
  lbFlags: readonly FlagSpec[],
): string {
  const { description, epilogue, name, subcommands = [], usage } = command;
  const flags = getNonInheritedFlags(command);
  const rpc = flags.filter((flag) => rpcFlags.some((other) => isSameFlag(flag, other)));
  const lb = flags.filter(
    (flag) => isLbSubcommand(name) && lbFlags.some((other) => isSameFlag(flag, other)),
  );
  const specific = flags.filter((flag) => !rpc.includes(flag) && !lb.includes(flag));
  const shared = [
    ...lb.map(({ flag }) => `[${code(`-${flag}`)}](#lb-flags)`),
    ...(rpc.length > 0 ? ["[RPC](#rpc-flags)"] : []),
  ];
  // The configuration reference describes the agent's settings, so their flags only link to it.
  const links = new Map(["agent", "run"].includes(name) ? specific.flatMap(linkToSetting) : []);
  const examples = Object.entries(command.examples).map(
    ([title, args]) => `- ${prose(title)}: ${code(`gossipd ${args}`)}`,
  );
  return blocks(
    `${name.includes(" ") ? "###" : "##"} gossipd ${name}`,
    codeBlock("text", `gossipd ${name} ${usage}`),
    prose(description),
    renderIndex(subcommands),
    renderFlags(specific.filter(({ flag }) => !links.has(flag))),
    links.size === 0
      ? undefined
      : `Flags that set a [configuration key](configuration.md): ${[...links.values()].join(", ")}.`,
    shared.length > 0 ? `Shared flags: ${shared.join(", ")}.` : undefined,
    examples.length === 1 ? "Example:" : "Examples:",
    examples.join("\n"),
    epilogue && codeBlock("text", epilogue),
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
