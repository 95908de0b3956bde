import { shellQuote } from "../../base/shell-words.js";
import type { ValueHint } from "../../base/value-hint.js";
import type { Command, OptionSpec } from "../command.js";
import { firstSentence, flattened, type Outline } from "./outline.js";

/**
 * Generates the zsh completion script, which can be sourced or installed as `_PROGRAM` in a
 * directory on `fpath`.
 */
export function zshScript(program: string, outline: Outline): string {
  const name = `_${program}`;
  const functions = flattened(outline).map(({ command }) => commandFunction(name, command));
  return `#compdef ${program}
# Completion of ${program} for zsh: source <(${program} completion zsh), after compinit

# Members that the agent knows, but those whose names would have to be quoted.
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
    '(- *)-h[show the commands]' \\
    '(- *)--version[show the version]' \\
    '1:command:->command' \\
    '*::argument:->arguments' && return
${dispatch(name, outline)}
}

if [[ $funcstack[1] == ${name} ]]; then
  ${name} "$@"
else
  compdef ${name} ${program}
fi
`;
}

function commandFunction(name: string, command: Command): string {
  const own = `${name}__${command.name.replace(" ", "__")}`;
  if (command.subcommands !== undefined) return dispatcher(own, command.subcommands);
  const { options, positionals } = command;
  const specs = ["'(- *)-h[show the help]'", ...options.map((option) => optionSpec(name, option))];
  if (positionals !== undefined) {
    const message = positionals === "member" ? "member" : "argument";
    specs.push(shellQuote(`*:${message}:${actionOf(name, positionals)}`));
  }
  return `${own}() {
  _arguments ${command.tail !== undefined ? "-A '-*' " : ""}\\
    ${specs.join(" \\\n    ")}
}
`;
}

function dispatcher(own: string, subcommands: Outline): string {
  return `${own}() {
  local curcontext="$curcontext" state line
  local -a commands
  _arguments -C '(- *)-h[show the help]' '1:command:->command' '*::argument:->arguments' && return
${dispatch(own, subcommands)}
}
`;
}

/**
 * Renders the code that completes a command name, or delegates to the function of the command
 * already typed.
 */
function dispatch(own: string, commands: Outline): string {
  return `  case $state in
    command)
      commands=(
${commands.map(({ name, summary }) => `        ${shellQuote(`${name}:${summary}`)}`).join("\n")}
      )
      _describe -t commands command commands
      ;;
    arguments)
      (( $+functions[${own}__$words[1]] )) && ${own}__$words[1]
      ;;
  esac`;
}

/** Renders an `_arguments` spec that accepts both `-flag VALUE` and `-flag=VALUE`. */
function optionSpec(name: string, option: OptionSpec): string {
  const { flag, help, kind, placeholder = "VALUE", repeatable, value } = option;
  const star = repeatable === true ? "*" : "";
  const text = firstSentence(help).replace(/[[\]\\]/g, "\\$&");
  if (kind === "switch") return shellQuote(`${star}-${flag}[${text}]`);
  const message = placeholder.replaceAll(":", "\\:");
  return shellQuote(`${star}-${flag}=[${text}]:${message}:${actionOf(name, value)}`);
}

function actionOf(name: string, hint: ValueHint | undefined): string {
  if (hint === undefined || hint === "address") return " ";
  if (hint === "path") return "_files";
  return hint === "member" ? `${name}_members` : `(${hint.join(" ")})`;
}
