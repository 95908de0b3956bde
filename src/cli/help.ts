import { Help, Command as HelpPage, Option } from "commander";
import { type CliCommand, type FlagSpec, getNonInheritedFlags } from "./command.ts";
import { formatColumns } from "./output.ts";

const width = 80;

/** Renders the `-h` page of a command. */
export function formatCommandHelp(program: string, command: CliCommand): string {
  const examples = Object.entries(command.examples).map(
    ([title, args]) => `  ${title}:\n${formatExample(`${program} ${args}`)}`,
  );
  const examplesSection = `Examples:\n${examples.join("\n")}`;
  const options = getNonInheritedFlags(command);
  const { commonFlags, epilogue } = command;
  if (commonFlags === undefined)
    return formatPage(program, { ...command, options }, [examplesSection, epilogue]);
  const common = commonFlags.flatMap((name) => options.filter(({ flag }) => flag === name));
  const others = options
    .filter((option) => !common.includes(option))
    .map((option) => ({ ...option, help: option.help.replace(/(?<=\.) [A-Z].*/, "") }));
  return formatPage(program, { ...command, options: [] }, [
    examplesSection,
    formatFlagSection("Common options:", common),
    formatFlagSection("Other options:", others),
    epilogue,
  ]);
}

/** Indents a command line. One that is too long continues after a backslash, starting with a flag. */
function formatExample(commandLine: string): string {
  const indented = `    ${commandLine}`;
  if (indented.length <= width) return indented;
  const end = indented.lastIndexOf(" -", width - " \\".length);
  return `${indented.slice(0, end)} \\\n      ${indented.slice(end + 1)}`;
}

function formatFlagSection(heading: string, flags: readonly FlagSpec[]): string {
  const layout = Object.assign(new Help(), { helpWidth: width });
  const options = flags.map(toCommanderOption);
  const termWidth = Math.max(...options.map((option) => formatOptionTerm(option).length));
  const rows = options.map((option) =>
    layout.formatItem(formatOptionTerm(option), termWidth, option.description, layout),
  );
  return [heading, ...rows].join("\n");
}

/**
 * Renders the usage line, description, flags and subcommands, followed by `extraSections`.
 *
 * Commander is used only for layout. It cannot parse Go-style flags, because it supports neither
 * `-flag=value` nor switches with an optional `=value`, and it reads `-abc` as three flags. It is
 * imported only here, where startup time does not matter.
 */
function formatPage(
  program: string,
  command: CliCommand,
  extraSections: readonly (string | undefined)[],
): string {
  const page = new HelpPage(`${program} ${command.name}`)
    .usage(command.usage)
    .description(command.description)
    .helpOption(false)
    .configureHelp({ helpWidth: width, optionTerm: formatOptionTerm });
  for (const option of command.options) page.addOption(toCommanderOption(option));
  const sections = [page.helpInformation()];
  const rows = (command.subcommands ?? []).map(({ name, summary }) => ["", name, summary]);
  if (rows.length > 0) sections.push(`Commands:\n${formatColumns(rows)}`);
  sections.push(...extraSections.filter((section) => section !== undefined));
  return `${sections.map((section) => section.trimEnd()).join("\n\n")}\n`;
}

/**
 * Renders the brief help shown after a usage error: the usage line, the flags that `errorText`
 * mentions, and a pointer to `-h`.
 */
export function formatShortHelp(program: string, command: CliCommand, errorText: string): string {
  const mentioned = new Set(
    Array.from(errorText.matchAll(/(?<![\w-])-([a-z-]+)/g), ([, flag]) => flag),
  );
  const options = command.options.filter(({ flag }) => mentioned.has(flag));
  return formatPage(program, { ...command, description: "", options }, [
    `Run "${program} ${command.name} -h" for more information.`,
  ]);
}

function toCommanderOption(option: FlagSpec): Option {
  const value = option.kind === "switch" ? "" : ` <${option.placeholder ?? "VALUE"}>`;
  const repeat = option.repeatable === true ? " Can be repeated." : "";
  return new Option(`--${option.flag}${value}`, option.help + repeat);
}

/** Formats a flag for the help page with a single dash, as Serf does. */
function formatOptionTerm(option: Option): string {
  return option.flags.slice(1).replace(/[<>]/g, "");
}
