// The commands as users get them: CommonJS in few files.
//
// An `import` of one of Node's own modules reads all that it exports, and with `node:fs` alone that loads every
// kind of stream; `require` does not. And each file takes time at a start and memory for good. esbuild makes one
// of all that the same commands share, some 150 files; rollup can be told what goes together.
import { basename, relative, resolve } from "node:path";
import { transform } from "esbuild";
import { rollup } from "rollup";

/** Scripts call them again and again: all that they need is in the file of the program. */
const frequent = ["health", "members"];

/** They run an agent or know its options, so they may load its file. */
const slow = ["agent", "completion", "config", "doctor", "run"];

/** Expressions that peers and operators filter by; few ever do. */
export const latePackages = ["re2js"];

/** Joins `program` and what it loads into files of the folder `dir`; resolves with the parts that each is made of. */
export async function joinCommands(program, dir) {
  const input = resolve(program);
  const { write } = await rollup({
    input,
    external: (id) => !/^([./]|node:)/.test(id) && !latePackages.includes(id),
    preserveEntrySignatures: "allow-extension",
    // esbuild has left nothing over.
    treeshake: false,
    plugins: [late],
  });
  let fileOf;
  const { output } = await write({
    dir,
    format: "cjs",
    dynamicImportInCjs: false,
    entryFileNames: "[name].cjs",
    chunkFileNames: "[name]-[hash].cjs",
    onlyExplicitManualChunks: true,
    manualChunks: (id, { getModuleInfo }) => {
      fileOf ??= filesOf(input, getModuleInfo);
      return fileOf(id);
    },
    hoistTransitiveImports: false,
    paths: (id) => sourceOf.get(id) ?? id,
    plugins: [smaller],
  });
  return output.map(({ fileName: file, imports, modules }) => ({
    file,
    imports,
    parts: Object.keys(modules).map((id) => relative(".", id)),
  }));
}

/** Tells for a part which file it goes into; undefined where rollup decides. */
function filesOf(program, getModuleInfo) {
  const needs = (isMeant) => {
    const commands = getModuleInfo(program).dynamicallyImportedIds.filter((id) =>
      isMeant(basename(id).replace(/-[^-]+\.js$/, "")),
    );
    const found = new Set([program, ...commands]);
    for (const id of found) for (const next of getModuleInfo(id).importedIds) found.add(next);
    return found;
  };
  const main = needs((name) => frequent.includes(name));
  const agent = needs((name) => name === "agent");
  const clients = needs((name) => !slow.includes(name));
  return (id) => {
    if (main.has(id)) return "main";
    if (!agent.has(id)) return undefined;
    return clients.has(id) ? "shared" : "agent";
  };
}

/**
 * Node's own modules and the late packages are loaded when they are first used: several take milliseconds and up to
 * a megabyte, and an agent may never need them. They get names that are no others in the code.
 */
const sourceOf = new Map();
const late = {
  name: "late",
  resolveId(source) {
    const isPackage = latePackages.includes(source);
    if (!isPackage && !source.startsWith("node:")) return undefined;
    const id = `late_${source.replaceAll(/\W/g, "_")}`;
    sourceOf.set(id, isPackage ? `./${source}.cjs` : source);
    return { id, external: true };
  },
  // So that only what rollup writes for an import is rewritten below, and no text of a program.
  transform(code) {
    const [taken] = /\blate_|^require\(/m.exec(code) ?? [];
    if (taken !== undefined) this.error(`${taken} stands for an import here, see renderChunk`);
  },
  renderChunk(code) {
    const loads = new Map();
    const declared = code
      .replaceAll(/^require\('node:[^']+'\);$/gm, "")
      .replaceAll(/^var (late_\w+) = (require\('[^']+'\));$/gm, (_, name, load) => {
        loads.set(name, load);
        return "";
      });
    const [early] = /^var .* = require\('node:.*$/m.exec(declared) ?? [];
    if (early !== undefined) this.error(`${early} would slow every start: import it by names`);
    if (loads.size === 0) return undefined;
    const names = [...loads.keys()];
    const used = declared.replaceAll(
      new RegExp(`\\b(?:${names.join("|")})\\b`, "g"),
      (name) => `(${name} ??= ${loads.get(name)})`,
    );
    return { code: `let ${names.join(", ")};\n${used}` };
  },
};

const smaller = {
  name: "smaller",
  renderChunk: (code) => transform(code, { format: "cjs", target: "node20.19", minify: true }),
};
