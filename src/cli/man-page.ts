import type { OptionSpec, Subcommand } from "./command.js";
import { flattened, outlineOf } from "./completion/outline.js";
import { registry } from "./registry.js";

/** Renders the gossipd(1) manual page in man(7) format from the help of every command. */
export async function manPage(version: string): Promise<string> {
  const sections = flattened(await outlineOf(registry)).map(commandSection);
  return `.TH GOSSIPD 1 "" "gossipd ${version}" "User Commands"
.SH NAME
gossipd \\- cluster membership, failure detection and event handlers
.SH SYNOPSIS
.B gossipd
.I COMMAND
[options] ...
.SH DESCRIPTION
An agent runs beside each service. Agents tell each other which members the cluster has, find out which
have failed, and run handlers at each change. The other commands ask an agent.
.SH COMMANDS
${sections.join("")}`;
}

function commandSection({ command, summary }: Subcommand): string {
  const { about, epilogue, name, options, usage } = command;
  const more = epilogue === undefined ? "" : `.PP\n.nf\n${roffText(epilogue.trimEnd())}\n.fi\n`;
  return `.SS ${roffText(`gossipd ${name} ${usage}`)}
${roffText(`${summary}.`)}
.PP
${roffText(about)}
${options.map(optionParagraph).join("")}${more}`;
}

function optionParagraph(option: OptionSpec): string {
  const { flag, help, kind, placeholder = "VALUE", repeatable } = option;
  const value = kind === "switch" ? "" : ` \\fI${roffText(placeholder)}\\fR`;
  const repeat = repeatable === true ? " May be given several times." : "";
  return `.TP\n\\fB${roffText(`-${flag}`)}\\fR${value}\n${roffText(help + repeat)}\n`;
}

/**
 * Escapes text for roff, so that no line is read as a request and hyphens can be pasted into a
 * shell.
 */
function roffText(text: string): string {
  return text
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll(/^(?=[.'])/gm, "\\&");
}
