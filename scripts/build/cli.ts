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

/**
 * Each of these directories of `src` is a chunk of the agent, together with what it imports. Without a
 * compile cache, the parser's memory for the largest file stays allocated: 2 MB more for a single chunk.
 */
const agentParts = ["serf", "handlers"];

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
      // The sources are ES modules, which are always strict.
      strict: true,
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
      comments: false,
      // One other character would make V8 store the whole source with two bytes per character.
      charset: "ascii",
    },
  });
}

/**
 * Maps each module that the agent or a frequent command needs at start-up to the chunk "main",
 * "shared", one of {@link agentParts} or "agent". With the default chunks, the agent takes 9 % more
 * CPU time to start.
 */
function assignChunks(context: ChunkingContext): ReadonlyMap<string, string> {
  const commands = context.getModuleInfo(resolve("src/cli/registry.ts"))?.dynamicallyImportedIds;
  if (!commands?.length) throw new Error("src/cli/registry.ts imports no commands");
  const addImports = (roots: readonly string[]): ReadonlySet<string> => {
    const modules = new Set(roots);
    for (const id of modules) {
      for (const imported of context.getModuleInfo(id)?.importedIds ?? []) modules.add(imported);
    }
    return modules;
  };
  const collectModules = (includesCommand: (name: string) => boolean): ReadonlySet<string> =>
    addImports([entry, ...commands.filter((id) => includesCommand(basename(id, ".ts")))]);
  const clientModules = collectModules((name) => !agentCommands.includes(name));
  const agentModules = [...collectModules((name) => name === "agent")];
  // A part takes all the imports that no earlier chunk has, so the chunks cannot form a cycle.
  const parts = agentParts.map((name) => {
    const roots = agentModules.filter((id) => id.startsWith(`${resolve("src", name)}/`));
    if (roots.length === 0) throw new Error(`the agent imports nothing from src/${name}`);
    return { name: `agent-${name}`, modules: addImports(roots) };
  });
  const candidates = [{ name: "shared", modules: clientModules }, ...parts];
  const chunks = new Map<string, string>();
  for (const id of agentModules) {
    chunks.set(id, candidates.find(({ modules }) => modules.has(id))?.name ?? "agent");
  }
  for (const id of collectModules((name) => frequentCommands.includes(name)))
    chunks.set(id, "main");
  return chunks;
}
