import { OperatorError } from "../../base/errors.js";
import { UsageError } from "../argv.js";
import type { Command, CommandEntry } from "../command.js";
import { generateBashCompletion } from "../completion/bash.js";
import { loadCommandTree } from "../completion/command-tree.js";
import { generateFishCompletion } from "../completion/fish.js";
import { generateZshCompletion } from "../completion/zsh.js";

const scripts = new Map(
  Object.entries({
    bash: generateBashCompletion,
    zsh: generateZshCompletion,
    fish: generateFishCompletion,
  }),
);

const epilogue = `To enable it, once for the shell at hand or for every new one:

  bash   source <(gossipd completion bash)
         (in ~/.bashrc; or, with the package bash-completion, put the script
         into ~/.local/share/bash-completion/completions/gossipd)
  zsh    source <(gossipd completion zsh)
         gossipd completion zsh > "\${fpath[1]}/_gossipd"
         (both after compinit, which ~/.zshrc has to run)
  fish   gossipd completion fish | source
         gossipd completion fish > ~/.config/fish/completions/gossipd.fish`;

/**
 * Creates the `completion` command for the commands in `entries`, which include `completion`
 * itself.
 */
export function createCompletionCommand(entries: readonly CommandEntry[]): Command {
  return {
    name: "completion",
    usage: "bash|zsh|fish",
    description:
      "Prints a script that makes a shell complete commands, flags, the values of some flags, files, " +
      "and the names of members where one is expected.",
    options: [],
    positionals: [...scripts.keys()],
    epilogue,
    run: async ({ positionals: [shell] }, terminal) => {
      if (shell === undefined) throw new UsageError("Say bash, zsh or fish.");
      const script = scripts.get(shell);
      if (script === undefined)
        throw new OperatorError(
          `There is no completion for ${JSON.stringify(shell)}, but for bash, zsh and fish.`,
        );
      terminal.out(script(terminal.program, await loadCommandTree(entries)));
      return 0;
    },
  };
}
