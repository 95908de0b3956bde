// Starts the image's gossipd from the code that compile.sh has made.
//
// Node.js has a cache of its own, which bin/gossipd.js uses. But only the user that wrote it reads it, and it lacks the
// functions that are compiled when they first run, which are most. V8 takes no code of another version or of other
// flags: it compiles the file then.
const { existsSync, readFileSync, writeFileSync } = require("node:fs");
const { join } = require("node:path");
const { Script } = require("node:vm");

const folder = join(__dirname, "node_modules/gossipd/dist/bundle/cli");
const modules = new Map();
/** While the image is built: the scripts by the files for their code. */
let toKeep;

/** The `require` of the program's files, which lie side by side. */
function load(name) {
  if (!name.startsWith("./")) return require(name);
  if (modules.has(name)) return modules.get(name).exports;
  const filename = join(folder, name);
  // The agent knows this error: its files were replaced.
  if (!existsSync(filename)) return require(filename);
  const script = compiled(filename);
  const module = { exports: {} };
  modules.set(name, module);
  script.runInThisContext()(module.exports, load, module, filename, folder);
  return module.exports;
}

function compiled(filename) {
  const code = `${filename}.code`;
  const source = readFileSync(filename, "utf8");
  const script = new Script(
    `(function (exports, require, module, __filename, __dirname) {${source}\n})`,
    { filename, cachedData: existsSync(code) ? readFileSync(code) : undefined },
  );
  toKeep?.set(code, script);
  return script;
}

/** At the end, or before the agent sets flags of V8: code that is written later would fit no start. */
function keepCode() {
  toKeep = new Map();
  const write = () => {
    for (const [file, script] of toKeep ?? []) writeFileSync(file, script.createCachedData());
    toKeep = undefined;
  };
  const v8 = require("node:v8");
  const { setFlagsFromString } = v8;
  v8.setFlagsFromString = (flags) => {
    write();
    setFlagsFromString(flags);
  };
  process.on("exit", write);
}

if (process.env.KEEP_GOSSIPD_CODE === "yes") keepCode();
load("./main.cjs").start();
