import type { CompletionHint } from "../../base/input/completion-hint.ts";
import { shellQuote } from "../../base/text/shell-words.ts";
import type { CliCommand, FlagSpec } from "../command.ts";
import { type CommandTree, flattenCommandTree, getFirstSentence } from "./command-tree.ts";

/**
 * Generates the zsh completion script, which can be sourced or installed as `_PROGRAM` in a
 * directory on `fpath`.
 */
export function generateZshCompletion(program: string, tree: CommandTree): string {
  const name = `_${program}`;
  const functions = flattenCommandTree(tree).map(({ command }) =>
    renderCommandFunction(name, command),
  );
  return `#compdef ${program}
# zsh completion for ${program}. Enable after compinit with: source <(${program} completion zsh)

# Lists member names, except those that would need quoting.
${name}_members() {
  setopt localoptions extendedglob
  local -a run=(${program} members) members
  local rows
  (( $+commands[timeout] )) && run=(timeout 2 $run)
  rows=$($run 2>/dev/null) || return 1
  members=(\${(M)\${\${(f)rows}%% *}:#[A-Za-z0-9._-]##})
  compadd -a members
}

${functions.join("\n")}
${name}() {
  local curcontext="$curcontext" state line
  local -a commands
  _arguments -C -A '-*' \\
    '(- *)-h[List the commands]' \\
    '(- *)--version[Print the version]' \\
    '1:command:->command' \\
    '*::argument:->arguments' && return
${renderDispatch(name, tree)}
}

if [[ $funcstack[1] == ${name} ]]; then
  ${name} "$@"
else
  compdef ${name} ${program}
fi
`;
}

function renderCommandFunction(name: string, command: CliCommand): string {
  const functionName = `${name}__${command.name.replace(" ", "__")}`;
  if (command.subcommands !== undefined)
    return renderDispatchFunction(functionName, command.subcommands);
  const { options, positionals } = command;
  const specs = [
    "'(- *)-h[Show help]'",
    ...options.map((option) => renderOptionSpec(name, option)),
  ];
  if (positionals !== undefined) {
    const message = positionals === "member" ? "member" : "argument";
    specs.push(shellQuote(`*:${message}:${renderAction(name, positionals)}`));
  }
  return `${functionName}() {
  _arguments ${command.tail !== undefined ? "-A '-*' " : ""}\\
    ${specs.join(" \\\n    ")}
}
`;
}

function renderDispatchFunction(functionName: string, subcommands: CommandTree): string {
  return `${functionName}() {
  local curcontext="$curcontext" state line
  local -a commands
  _arguments -C '(- *)-h[Show help]' '1:command:->command' '*::argument:->arguments' && return
${renderDispatch(functionName, subcommands)}
}
`;
}

/**
 * Renders the code that completes a command name, or delegates to the function of the command
 * already typed.
 */
function renderDispatch(functionName: string, commands: CommandTree): string {
  return `  case $state in
    command)
      commands=(
${commands.map(({ name, summary }) => `        ${shellQuote(`${name}:${summary}`)}`).join("\n")}
      )
      _describe -t commands command commands
      ;;
    arguments)
      (( $+functions[${functionName}__$words[1]] )) && ${functionName}__$words[1]
      ;;
  esac`;
}

/** Renders an `_arguments` spec that accepts both `-flag VALUE` and `-flag=VALUE`. */
function renderOptionSpec(name: string, option: FlagSpec): string {
  const { flag, help, kind, placeholder = "VALUE", repeatable, value } = option;
  const star = repeatable === true ? "*" : "";
  const text = getFirstSentence(help).replace(/[[\]\\]/g, "\\$&");
  if (kind === "switch") return shellQuote(`${star}-${flag}[${text}]`);
  const message = placeholder.replaceAll(":", "\\:");
  return shellQuote(`${star}-${flag}=[${text}]:${message}:${renderAction(name, value)}`);
}

function renderAction(name: string, hint: CompletionHint | undefined): string {
  if (hint === undefined || hint === "address") return " ";
  if (hint === "path") return "_files";
  return hint === "member" ? `${name}_members` : `(${hint.join(" ")})`;
}
