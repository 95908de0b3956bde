import { type FlagSpec, getNonInheritedFlags, type Subcommand } from "../../../src/cli/command.js";
import { flattenCommandTree, loadCommandTree } from "../../../src/cli/completion/command-tree.js";
import { getCommandExamples } from "../../../src/cli/examples.js";
import { commandRegistry } from "../../../src/cli/registry.js";
import { blocks, code, codeBlock, prose, type Sections, table } from "./markdown.js";

export async function renderCli(): Promise<Sections> {
  const tree = await loadCommandTree(commandRegistry);
  const commands = flattenCommandTree(tree.toSorted((a, b) => (a.name < b.name ? -1 : 1)));
  // The flags of "members" that every RPC client shares are listed once instead of per command.
  const rpcFlags = tree
    .flatMap(({ name, command }) => (name === "members" ? command.options : []))
    .filter(({ flag }) => flag.startsWith("rpc-"));
  return {
    index: renderIndex(tree),
    "rpc-flags": renderFlags(rpcFlags),
    commands: blocks(...commands.map((entry) => renderCommand(entry, rpcFlags))),
  };
}

function renderIndex(entries: readonly Subcommand[]): string {
  const rows = entries.map(({ command: { name }, summary }) => [
    `[${code(name)}](#gossipd-${name.replaceAll(" ", "-")})`,
    prose(summary),
  ]);
  return table(["Command", "Description"], rows);
}

function renderCommand({ command }: Subcommand, rpcFlags: readonly FlagSpec[]): string {
  const { description, epilogue, name, subcommands = [], usage } = command;
  const flags = getNonInheritedFlags(command);
  const specific = flags.filter(({ help }) => !rpcFlags.some((shared) => shared.help === help));
  const examples = getCommandExamples(name).map(
    ({ title, args }) => `- ${prose(title)}: ${code(`gossipd ${args}`)}`,
  );
  return blocks(
    `${name.includes(" ") ? "###" : "##"} gossipd ${name}`,
    codeBlock("text", `gossipd ${name} ${usage}`),
    prose(description),
    renderIndex(subcommands),
    renderFlags(specific),
    specific.length < flags.length ? "Also accepts the [RPC flags](#rpc-flags)." : undefined,
    examples.length === 1 ? "Example:" : "Examples:",
    examples.join("\n"),
    epilogue && codeBlock("text", epilogue),
  );
}

function renderFlags(flags: readonly FlagSpec[]): string {
  const rows = flags.map(({ flag, help, kind, placeholder = "VALUE", repeatable }) => [
    code(kind === "switch" ? `-${flag}` : `-${flag} ${placeholder}`),
    prose(repeatable === true ? `${help} Can be repeated.` : help),
  ]);
  return table(["Flag", "Description"], rows);
}
