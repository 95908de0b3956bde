import type { CompletionHint } from "../../base/input/completion-hint.ts";
import type { CliCommand } from "../command.ts";
import { type CommandTree, flattenCommandTree, getFirstSentence } from "./command-tree.ts";

/**
 * Generates the fish completion script, which can be sourced or installed in a directory on
 * `fish_complete_path`.
 */
export function generateFishCompletion(program: string, tree: CommandTree): string {
  const name = `__${program}`;
  const sections = flattenCommandTree(tree).map(({ command }) =>
    renderCommandCompletions(program, name, command),
  );
  return `# fish completion for ${program}. Enable with: ${program} completion fish | source

# Succeeds if the command line starts with the specified command.
function ${name}_in
    set -l words (commandline -opc)
    set -e words[1]
    string match -q -- "$argv *" "$words "
end

# Succeeds if the words before the cursor are exactly the arguments.
function ${name}_after
    set -l words (commandline -opc)
    set -e words[1]
    test "$words" = "$argv"
end

# Lists member names, except those that would need quoting.
function ${name}_members
    set -l run ${program} members
    command -sq timeout; and set run timeout 2 $run
    set -l rows (command $run 2>/dev/null); or return 0
    printf '%s\\n' $rows | string replace -r ' .*' '' | string match -r '^[A-Za-z0-9._-]+$'
end

complete -c ${program} -e
complete -c ${program} -f
complete -c ${program} -n '${name}_after' -s h -d 'List the commands'
complete -c ${program} -n '${name}_after' -l version -d 'Print the version'
${[...renderCommandNames(program, `${name}_after`, tree), ...sections].join("\n")}
`;
}

function renderCommandCompletions(program: string, name: string, command: CliCommand): string {
  const { name: path, subcommands = [] } = command;
  const prefix = `complete -c ${program} -n '${name}_in ${path}'`;
  const lines = [`${prefix} -s h -d 'Show help'`];
  for (const { flag, help, kind, value } of command.options) {
    // fish calls flags with a single dash and a long name "old-style" options (`-o`).
    const line = `${prefix} -o ${flag} -d ${quoteForFish(getFirstSentence(help))}`;
    lines.push(kind === "switch" ? line : `${line} -r ${renderValueHint(name, value) ?? "-f"}`);
  }
  const values = renderValueHint(name, command.positionals);
  if (values !== undefined) lines.push(`${prefix} ${values}`);
  const subcommandLines = renderCommandNames(program, `${name}_after ${path}`, subcommands);
  return [`# ${path}`, ...lines, ...subcommandLines, ""].join("\n");
}

function renderCommandNames(program: string, condition: string, commands: CommandTree): string[] {
  const prefix = `complete -c ${program} -n '${condition}'`;
  return commands.map(({ name, summary }) => `${prefix} -a ${name} -d ${quoteForFish(summary)}`);
}

function renderValueHint(name: string, hint: CompletionHint | undefined): string | undefined {
  if (hint === undefined || hint === "address") return undefined;
  if (hint === "path") return "-F";
  return hint === "member" ? `-f -a '(${name}_members)'` : `-f -a ${quoteForFish(hint.join(" "))}`;
}

/** Quotes a string for fish, which interprets backslashes inside single quotes. */
function quoteForFish(text: string): string {
  return `'${text.replace(/['\\]/g, "\\$&")}'`;
}
