import { OperatorError } from "../../base/errors.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand, CommandRegistryEntry } from "../command.ts";
import { generateBashCompletion } from "../completion/bash.ts";
import { loadCommandTree } from "../completion/command-tree.ts";
import { generateFishCompletion } from "../completion/fish.ts";
import { generateZshCompletion } from "../completion/zsh.ts";

const scripts = new Map(
  Object.entries({
    bash: generateBashCompletion,
    zsh: generateZshCompletion,
    fish: generateFishCompletion,
  }),
);

const epilogue = `Enable completion in the current shell:
  bash   source <(gossipd completion bash)
  zsh    source <(gossipd completion zsh)
  fish   gossipd completion fish | source

Enable it permanently:
  bash   Add the line above to ~/.bashrc. If bash-completion is installed, you
         can instead save the script as
         ~/.local/share/bash-completion/completions/gossipd
  zsh    gossipd completion zsh > "\${fpath[1]}/_gossipd"
  fish   gossipd completion fish > ~/.config/fish/completions/gossipd.fish

In zsh, both methods require that ~/.zshrc runs compinit.`;

/**
 * Creates the `completion` command for the commands in `entries`, which include `completion`
 * itself.
 */
export function createCompletionCommand(entries: readonly CommandRegistryEntry[]): CliCommand {
  return {
    name: "completion",
    usage: "bash|zsh|fish",
    description:
      "Prints a shell script that completes commands, flags, flag values, file names and member names.",
    examples: { "Print the completion script for bash": "completion bash" },
    options: [],
    positionals: [...scripts.keys()],
    epilogue,
    run: async ({ positionals: [shell] }, terminal) => {
      if (shell === undefined)
        throw new UsageError("A shell must be specified: bash, zsh or fish.");
      const script = scripts.get(shell);
      if (script === undefined)
        throw new OperatorError(
          `Unsupported shell ${JSON.stringify(shell)} (expected bash, zsh or fish).`,
        );
      terminal.out(script(terminal.program, await loadCommandTree(entries)));
      return 0;
    },
  };
}
