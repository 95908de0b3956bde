import { Command as HelpPage, Option } from "commander";
import type { Command, OptionSpec } from "./command.js";
import { formatColumns } from "./output.js";

const width = 80;

/**
 * Renders the `-h` page of a command.
 *
 * Commander is used only for layout. It cannot parse Go-style flags, because it supports neither
 * `-flag=value` nor switches with an optional `=value`, and it reads `-abc` as three flags. It is
 * imported only here, where startup time does not matter.
 */
export function formatCommandHelp(program: string, command: Command): string {
  const page = new HelpPage(`${program} ${command.name}`)
    .usage(command.usage)
    .description(command.description)
    .helpOption(false)
    .configureHelp({ helpWidth: width, optionTerm });
  for (const option of command.options) page.addOption(toCommanderOption(option));
  const { epilogue, subcommands = [] } = command;
  const parts = [page.helpInformation().trimEnd()];
  const rows = subcommands.map(({ name, summary }) => ["", name, summary]);
  if (rows.length > 0) parts.push(`Commands:\n${formatColumns(rows)}`);
  if (epilogue !== undefined) parts.push(epilogue.trimEnd());
  return `${parts.join("\n\n")}\n`;
}

/**
 * Renders the brief help shown after a usage error: the usage line, the flags that `errorText`
 * mentions, and a pointer to `-h`.
 */
export function formatShortHelp(program: string, command: Command, errorText: string): string {
  const mentioned = new Set(
    Array.from(errorText.matchAll(/(?<![\w-])-([a-z-]+)/g), ([, flag]) => flag),
  );
  return formatCommandHelp(program, {
    ...command,
    description: "",
    options: command.options.filter(({ flag }) => mentioned.has(flag)),
    epilogue: `More: ${program} ${command.name} -h`,
  });
}

function toCommanderOption(option: OptionSpec): Option {
  const value = option.kind === "switch" ? "" : ` <${option.placeholder ?? "VALUE"}>`;
  const repeat = option.repeatable === true ? " May be given several times." : "";
  return new Option(`--${option.flag}${value}`, option.help + repeat);
}

/** Prints flags with a single dash, as Serf does. */
function optionTerm(option: Option): string {
  return option.flags.slice(1).replace(/[<>]/g, "");
}
