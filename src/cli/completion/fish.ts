import type { ValueHint } from "../../base/value-hint.js";
import type { Command } from "../command.js";
import { firstSentence, flattened, type Outline } from "./outline.js";

/**
 * Generates the fish completion script, which can be sourced or installed in a directory on
 * `fish_complete_path`.
 */
export function fishScript(program: string, outline: Outline): string {
  const name = `__${program}`;
  const sections = flattened(outline).map(({ command }) => completionsOf(program, name, command));
  return `# Completion of ${program} for fish: ${program} completion fish | source

# True if the words before the cursor begin with the command that is given.
function ${name}_in
    set -l words (commandline -opc)
    set -e words[1]
    string match -q -- "$argv *" "$words "
end

# True if exactly these words stand before the cursor.
function ${name}_after
    set -l words (commandline -opc)
    set -e words[1]
    test "$words" = "$argv"
end

# Members that the agent knows, but those whose names would have to be quoted.
function ${name}_members
    set -l run ${program} members
    command -sq timeout; and set run timeout 2 $run
    set -l rows (command $run 2>/dev/null); or return 0
    printf '%s\\n' $rows | string replace -r ' .*' '' | string match -r '^[A-Za-z0-9._-]+$'
end

complete -c ${program} -e
complete -c ${program} -f
complete -c ${program} -n '${name}_after' -s h -d 'show the commands'
complete -c ${program} -n '${name}_after' -l version -d 'show the version'
${[...commandLines(program, `${name}_after`, outline), ...sections].join("\n")}
`;
}

function completionsOf(program: string, name: string, command: Command): string {
  const { name: path, subcommands = [] } = command;
  const where = `complete -c ${program} -n '${name}_in ${path}'`;
  const lines = [`${where} -s h -d 'show the help'`];
  for (const { flag, help, kind, value } of command.options) {
    // fish calls flags with a single dash and a long name "old-style" options (`-o`).
    const line = `${where} -o ${flag} -d ${fishQuoted(firstSentence(help))}`;
    lines.push(kind === "switch" ? line : `${line} -r ${valuesOf(name, value) ?? "-f"}`);
  }
  const values = valuesOf(name, command.positionals);
  if (values !== undefined) lines.push(`${where} ${values}`);
  const inner = commandLines(program, `${name}_after ${path}`, subcommands);
  return [`# ${path}`, ...lines, ...inner, ""].join("\n");
}

function commandLines(program: string, condition: string, commands: Outline): string[] {
  const where = `complete -c ${program} -n '${condition}'`;
  return commands.map(({ name, summary }) => `${where} -a ${name} -d ${fishQuoted(summary)}`);
}

function valuesOf(name: string, hint: ValueHint | undefined): string | undefined {
  if (hint === undefined || hint === "address") return undefined;
  if (hint === "path") return "-F";
  return hint === "member" ? `-f -a '(${name}_members)'` : `-f -a ${fishQuoted(hint.join(" "))}`;
}

/** Quotes a string for fish, which interprets backslashes inside single quotes. */
function fishQuoted(text: string): string {
  return `'${text.replace(/['\\]/g, "\\$&")}'`;
}
