import { shellQuote } from "../../base/text/shell-words.ts";
import type { CliCommand, FlagSpec } from "../command.ts";
import { type CommandTree, flattenCommandTree } from "./command-tree.ts";

/**
 * Generates the bash completion script. It supports bash 3.2 and later and does not need the
 * bash-completion package.
 *
 * Readline splits words at `=`, so the script rejoins them first. Completions after `-flag=` omit
 * that prefix unless the user has removed `=` from COMP_WORDBREAKS.
 */
export function generateBashCompletion(program: string, tree: CommandTree): string {
  const name = `_${program}`;
  const commands = flattenCommandTree(tree).map(({ command }) => command);
  const commandsWithTail = commands
    .filter(({ tail }) => tail !== undefined)
    .map((entry) => ` ${entry.name} `);
  const renderEchoCases = (format: (options: readonly FlagSpec[]) => string): string =>
    commands
      .map((entry) => renderCase(entry.name, `echo ${shellQuote(format(entry.options))}`))
      .join("\n");
  return `# bash completion for ${program}. Enable with: source <(${program} completion bash)

# Lists member names, except those that would need quoting.
${name}_members() {
  local run=(${program} members) rows
  command -v timeout >/dev/null && run=(timeout 2 "\${run[@]}")
  rows=$("\${run[@]}" 2>/dev/null) || return 0
  printf '%s\\n' "$rows" | cut -d ' ' -f 1 | grep -E '^[A-Za-z0-9._-]+$'
}

# Adds each input line that starts with the current word, prefixed with $before.
${name}_offer() {
  local line
  while IFS= read -r line; do
    [[ $line == "$word"* ]] && COMPREPLY+=("$before$line")
  done
  return 0
}

${name}_offer_paths() {
  local line
  compopt -o filenames 2>/dev/null
  while IFS= read -r line; do COMPREPLY+=("$before$line"); done < <(compgen -f -- "$word")
}

# List a command's flags, and the subset that takes no value.
${name}_flags() {
  case "$1" in
${renderEchoCases(formatFlagNames)}
  esac
}

${name}_switches() {
  case "$1" in
${renderEchoCases((options) => ` ${formatFlagNames(options.filter(({ kind }) => kind === "switch"))} `)}
  esac
}

# Completes the value of flag $2 of command $1, or a positional argument if $2 is empty.
${name}_values() {
  case "$1:$2" in
${commands.flatMap((command) => renderValueCases(name, command)).join("\n")}
  esac
}

${name}() {
  COMPREPLY=()
  local words=() word='' before='' command='' flag='' index part joins=''
  for ((index = 1; index <= COMP_CWORD; index++)); do
    part=\${COMP_WORDS[index]}
    if [[ \${#words[@]} -gt 0 && ( $part == '=' || -n $joins ) ]]; then
      words[\${#words[@]}-1]+=$part
      [[ $part == '=' ]] && joins=yes || joins=''
    else
      words+=("$part")
    fi
  done
  local last=$((\${#words[@]} - 1)) next=1
  word=\${words[last]}
  if ((last == 0)); then
    ${name}_offer < <(printf '%s\\n' ${tree.map((entry) => entry.name).join(" ")})
    return
  fi
  command=\${words[0]}
  case "$command" in
${commands.flatMap((command) => renderSubcommandCase(name, command) ?? []).join("\n")}
  esac
  # A non-boolean flag consumes the next word.
  local switches ended=''
  switches=$(${name}_switches "$command")
  for ((index = next; index < last; index++)); do
    part=\${words[index]}
    case "$part" in
      --) ended=yes ;;
      -*=*) ;;
      -*)
        part=\${part#-}
        part=-\${part#-}
        if [[ $switches != *" $part "* ]]; then
          index=$((index + 1))
          ((index == last)) && flag=$part
        fi
        ;;
      *) [[ '${commandsWithTail.join("")}' == *" $command "* ]] && ended=yes ;;
    esac
    [[ -n $ended ]] && break
  done
  if [[ -n $flag ]]; then
    ${name}_values "$command" "$flag"
  elif [[ -z $ended && $word == -*=* ]]; then
    flag=\${word%%=*}
    flag=\${flag#-}
    flag=-\${flag#-}
    [[ $COMP_WORDBREAKS == *=* ]] || before="\${word%%=*}="
    word=\${word#*=}
    ${name}_values "$command" "$flag"
  elif [[ -z $ended && $word == -* ]]; then
    [[ $word == --* ]] && word=\${word#-} before=-
    ${name}_offer < <(printf '%s\\n' $(${name}_flags "$command"))
  else
    ${name}_values "$command" ''
  fi
}

complete -F ${name} ${program}
`;
}

function renderCase(pattern: string, action: string): string {
  return `    ${shellQuote(pattern)}) ${action} ;;`;
}

function formatFlagNames(options: readonly FlagSpec[]): string {
  return ["-h", ...options.map(({ flag }) => `-${flag}`)].join(" ");
}

function renderSubcommandCase(name: string, command: CliCommand): string | undefined {
  if (command.subcommands === undefined) return undefined;
  return `    ${command.name})
      if ((last == 1)); then
        ${name}_offer < <(printf '%s\\n' ${command.subcommands.map((entry) => entry.name).join(" ")})
        return
      fi
      command="$command \${words[1]}"
      next=2
      ;;`;
}

function renderValueCases(name: string, command: CliCommand): string[] {
  const hints = command.options.map(({ flag, value }) => ({ after: `-${flag}`, value }));
  return [...hints, { after: "", value: command.positionals }].flatMap(({ after, value }) => {
    if (value === undefined || value === "address") return [];
    const pattern = `${command.name}:${after}`;
    if (value === "path") return renderCase(pattern, `${name}_offer_paths`);
    const source = value === "member" ? `${name}_members` : `printf '%s\\n' ${value.join(" ")}`;
    return renderCase(pattern, `${name}_offer < <(${source})`);
  });
}
