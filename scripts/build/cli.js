// Bundles the command line in two passes, each of which carries the source maps along:
//
// 1. esbuild compiles the sources into ES modules, split at every `import()`.
// 2. rollup merges the modules that are needed at start-up into three files, and writes CommonJS.
//
// esbuild alone can only split ES modules, with which the agent takes 1.9 times the CPU time to
// start. A single CommonJS file is no alternative: compiling it leaves 5 MB of parser memory behind.
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, resolve } from "node:path";
import { build, transform } from "esbuild";
import { rollup } from "rollup";
import { lazyImports } from "./lazy-imports.js";
import { nodeOptions, programOptions } from "./node.js";

const modulesDir = "dist/cli-modules";

/** Scripts call these in loops, so all that they need is in the entry file. */
const frequentCommands = ["health", "members"];

/** These run an agent or read its options. No other command may load the agent's chunk. */
const agentCommands = ["agent", "completion", "config", "doctor", "run"];

export async function bundleCli(outdir) {
  rmSync(modulesDir, { recursive: true, force: true });
  const result = await build({
    ...programOptions,
    entryPoints: ["src/cli/main.ts"],
    outdir: modulesDir,
    splitting: true,
    plugins: [lazyImports(/^(node:|re2js$)/)],
  });
  // test/process/cli/bundle.test.ts checks this import graph for modules that a command loads too early.
  writeFileSync(`${modulesDir}/metafile.json`, JSON.stringify(result.metafile));

  const entry = resolve(modulesDir, "main.js");
  const bundle = await rollup({
    input: entry,
    external: (id) => !/^[./]/.test(id),
    preserveEntrySignatures: "allow-extension",
    // esbuild has already removed unused code.
    treeshake: false,
    plugins: [loadWithSourceMap],
  });
  let chunks;
  await bundle.write({
    dir: `${outdir}/cli`,
    format: "cjs",
    // The image runs these files with vm.Script, which supports `require` but not `import()`.
    dynamicImportInCjs: false,
    entryFileNames: "[name].cjs",
    // The hash keeps a running agent from loading a chunk of another version after an upgrade.
    chunkFileNames: "[name]-[hash].cjs",
    manualChunks: (id, { getModuleInfo }) => {
      chunks ??= assignChunks(entry, getModuleInfo);
      return chunks.get(id);
    },
    hoistTransitiveImports: false,
    sourcemap: true,
    sourcemapExcludeSources: true,
    plugins: [minify],
  });
  return result;
}

/**
 * Maps each module that the agent or a frequent command needs at start-up to the chunk "main",
 * "shared" or "agent". With rollup's default chunks, the agent takes 9 % more CPU time to start.
 */
function assignChunks(entry, getModuleInfo) {
  const collectModules = (includesCommand) => {
    // esbuild names the module of a command NAME-HASH.js.
    const commands = getModuleInfo(entry).dynamicallyImportedIds.filter((id) =>
      includesCommand(basename(id).replace(/-[^-]+\.js$/, "")),
    );
    const modules = new Set([entry, ...commands]);
    for (const id of modules) {
      for (const imported of getModuleInfo(id).importedIds) modules.add(imported);
    }
    return modules;
  };
  const clientModules = collectModules((name) => !agentCommands.includes(name));
  const chunks = new Map();
  for (const id of collectModules((name) => name === "agent")) {
    chunks.set(id, clientModules.has(id) ? "shared" : "agent");
  }
  for (const id of collectModules((name) => frequentCommands.includes(name)))
    chunks.set(id, "main");
  return chunks;
}

const loadWithSourceMap = {
  name: "load-with-source-map",
  load: (id) => ({ code: readFileSync(id, "utf8"), map: readFileSync(`${id}.map`, "utf8") }),
};

/** Minifying saves 6 % of the agent's start-up CPU time and 1 MB of its memory. */
const minify = {
  name: "minify",
  renderChunk: (code) =>
    transform(code, {
      format: "cjs",
      target: nodeOptions.target,
      minify: true,
      sourcemap: true,
      // Node.js prints the line that threw an uncaught error, which would otherwise be the whole file.
      lineLimit: 200,
    }),
};
