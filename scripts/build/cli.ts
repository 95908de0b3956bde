// Bundles the command line as minified CommonJS, split at every `import()`.
//
// With ES modules, the agent takes 1.9 times the CPU time to start. A single CommonJS file is no
// alternative: compiling it leaves 5 MB of parser memory behind.
import { writeFileSync } from "node:fs";
import { basename, relative, resolve } from "node:path";
import type { ChunkingContext, Plugin, RolldownOutput } from "rolldown";
import { lazyImports } from "./lazy-imports.ts";
import { bundleForNode, mapStacks } from "./node.ts";

const entry = resolve("src/cli/main.ts");

/** Scripts call these in loops, so all that they need is in the entry file. */
const frequentCommands = ["health", "members"];

/** These run an agent or read its options. No other command may load the agent's chunk. */
const agentCommands = ["agent", "completion", "config", "doctor", "run"];

/** test/process/cli/bundle.test.ts checks this graph for modules that a command loads too early. */
const writeImportGraph: Plugin = {
  name: "write-import-graph",
  buildEnd() {
    const toName = (id: string): string => (id.startsWith("/") ? relative(".", id) : id);
    const graph = [...this.getModuleIds()].map((id) => [
      toName(id),
      this.getModuleInfo(id)?.importedIds.map(toName) ?? [],
    ]);
    writeFileSync("dist/cli-imports.json", JSON.stringify(Object.fromEntries(graph)));
  },
};

export function bundleCli(outdir: string): Promise<RolldownOutput> {
  let chunks: ReadonlyMap<string, string> | undefined;
  const name = (id: string, context: ChunkingContext): string | undefined => {
    chunks ??= assignChunks(context);
    return chunks.get(id);
  };
  return bundleForNode({
    input: entry,
    except: ["re2js"],
    preserveEntrySignatures: "allow-extension",
    plugins: [mapStacks(entry), lazyImports(/^(node:|re2js$)/), writeImportGraph],
    output: {
      dir: `${outdir}/cli`,
      format: "cjs",
      // The image runs these files with vm.Script, which supports `require` but not `import()`.
      dynamicImportInCjs: false,
      entryFileNames: "[name].cjs",
      // The hash keeps a running agent from loading a chunk of another version after an upgrade.
      chunkFileNames: "[name]-[hash].cjs",
      codeSplitting: {
        includeDependenciesRecursively: false,
        groups: [{ name, debugName: "start-up" }],
      },
      // Minifying saves 6 % of the agent's start-up CPU time and 1 MB of its memory.
      minify: true,
      // One other character would make V8 store the whole source with two bytes per character.
      charset: "ascii",
    },
  });
}

/**
 * Maps each module that the agent or a frequent command needs at start-up to the chunk "main",
 * "shared" or "agent". With the default chunks, the agent takes 9 % more CPU time to start.
 */
function assignChunks(context: ChunkingContext): ReadonlyMap<string, string> {
  const commands = context.getModuleInfo(resolve("src/cli/registry.ts"))?.dynamicallyImportedIds;
  if (!commands?.length) throw new Error("src/cli/registry.ts imports no commands");
  const collectModules = (includesCommand: (name: string) => boolean): ReadonlySet<string> => {
    const modules = new Set([
      entry,
      ...commands.filter((id) => includesCommand(basename(id, ".ts"))),
    ]);
    for (const id of modules) {
      for (const imported of context.getModuleInfo(id)?.importedIds ?? []) modules.add(imported);
    }
    return modules;
  };
  const clientModules = collectModules((name) => !agentCommands.includes(name));
  const chunks = new Map<string, string>();
  for (const id of collectModules((name) => name === "agent")) {
    chunks.set(id, clientModules.has(id) ? "shared" : "agent");
  }
  for (const id of collectModules((name) => frequentCommands.includes(name)))
    chunks.set(id, "main");
  return chunks;
}
