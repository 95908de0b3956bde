import {
  type CliCommand,
  type FlagSpec,
  getNonInheritedFlags,
  type Subcommand,
} from "./command.ts";
import { flattenCommandTree, loadCommandTree } from "./completion/command-tree.ts";
import { commandRegistry } from "./registry.ts";

/** Renders the gossipd(1) manual page in man(7) format from the help of every command. */
export async function renderManPage(version: string): Promise<string> {
  const sections = flattenCommandTree(await loadCommandTree(commandRegistry)).map(
    renderCommandSection,
  );
  return `.TH GOSSIPD 1 "" "gossipd ${version}" "User Commands"
.SH NAME
gossipd \\- cluster membership, failure detection and event handlers
.SH SYNOPSIS
.B gossipd
.I COMMAND
[options] ...
.SH DESCRIPTION
gossipd maintains cluster membership with a gossip protocol and is compatible with HashiCorp Serf.
An agent runs on each host or in each container. Agents detect failed members, run event handlers
when membership changes, and keep HAProxy or nginx in sync with the cluster.
Most other commands connect to a running agent over RPC.
.SH COMMANDS
${sections.join("")}`;
}

function renderCommandSection({ command, summary }: Subcommand): string {
  const { description, epilogue, name, usage } = command;
  const epilogueSection =
    epilogue === undefined ? "" : `.PP\n.nf\n${escapeRoff(epilogue.trimEnd())}\n.fi\n`;
  return `.SS ${escapeRoff(`gossipd ${name} ${usage}`)}
${escapeRoff(`${summary}.`)}
.PP
${escapeRoff(description)}
${getNonInheritedFlags(command).map(renderOption).join("")}${renderExamples(command)}${epilogueSection}`;
}

function renderExamples({ examples }: CliCommand): string {
  const entries = Object.entries(examples).map(
    ([title, args]) => `.TP\n${escapeRoff(title)}:\n\\fBgossipd ${escapeRoff(args)}\\fR\n`,
  );
  return `.PP\nExamples:\n${entries.join("")}`;
}

function renderOption(option: FlagSpec): string {
  const { flag, help, kind, placeholder = "VALUE", repeatable } = option;
  const value = kind === "switch" ? "" : ` \\fI${escapeRoff(placeholder)}\\fR`;
  const repeat = repeatable === true ? " Can be repeated." : "";
  return `.TP\n\\fB${escapeRoff(`-${flag}`)}\\fR${value}\n${escapeRoff(help + repeat)}\n`;
}

/**
 * Escapes text for roff, so that no line is read as a request and hyphens can be pasted into a
 * shell.
 */
function escapeRoff(text: string): string {
  return text
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll(/^(?=[.'])/gm, "\\&");
}
