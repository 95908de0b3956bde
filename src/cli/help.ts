import { Command as HelpPage, Option } from "commander";
import type { Command, OptionSpec } from "./command.js";
import { layOut } from "./output.js";

const width = 80;

/**
 * What `-h` prints for `command`. Commander declares and lays out the page; it does not parse,
 * since it knows neither `-flag=value` nor switches that only take a value after `=`, and reads
 * `-abc` as three flags. So it is loaded only here, where speed does not matter.
 */
export function commandHelp(program: string, command: Command): string {
  const page = new HelpPage(`${program} ${command.name}`)
    .usage(command.usage)
    .description(command.about)
    .helpOption(false)
    .configureHelp({ helpWidth: width, optionTerm });
  for (const option of command.options) page.addOption(declare(option));
  const { epilogue, subcommands = [] } = command;
  const parts = [page.helpInformation().trimEnd()];
  const rows = subcommands.map(({ name, summary }) => ["", name, summary]);
  if (rows.length > 0) parts.push(`Commands:\n${layOut(rows)}`);
  if (epilogue !== undefined) parts.push(epilogue.trimEnd());
  return `${parts.join("\n\n")}\n`;
}

/** What is shown after a `mistake`: how to call `command`, the flags that the mistake names, and where more is. */
export function shortHelp(program: string, command: Command, mistake: string): string {
  const named = new Set(Array.from(mistake.matchAll(/(?<![\w-])-([a-z-]+)/g), ([, flag]) => flag));
  return commandHelp(program, {
    ...command,
    about: "",
    options: command.options.filter(({ flag }) => named.has(flag)),
    epilogue: `More: ${program} ${command.name} -h`,
  });
}

function declare(option: OptionSpec): Option {
  const value = option.kind === "switch" ? "" : ` <${option.placeholder ?? "VALUE"}>`;
  const repeat = option.repeatable === true ? " May be given several times." : "";
  return new Option(`--${option.flag}${value}`, option.help + repeat);
}

/** Serf's users type one dash. */
function optionTerm(option: Option): string {
  return option.flags.slice(1).replace(/[<>]/g, "");
}
