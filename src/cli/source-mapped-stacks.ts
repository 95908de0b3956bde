// Makes stack traces point to source files and lines. The build injects this module into the bundles
// of the command line and the simulator, ahead of all other code.
//
// `node --enable-source-maps` would parse the source map at every start and keep it in memory. V8
// formats a stack only when `error.stack` is first read, so this hook reads the map only then.
import { readFileSync, statSync } from "node:fs";
import { SourceMap } from "node:module";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";

/** The file name, line and column at the end of a stack frame, after the bundle's directory. */
const frameLocation = /^\/([^/]+):(\d+):(\d+)(\)?)$/;

/**
 * The default stack formatter of Node.js. It is reused because it adds the error code to the first
 * line.
 */
const formatStack = Error.prepareStackTrace;

// `node --frozen-intrinsics` makes the hook read-only.
if (formatStack !== undefined && !Object.isFrozen(Error)) {
  Error.prepareStackTrace = (error, frames) => {
    const stack: string = formatStack(error, frames);
    try {
      return mapStack(stack);
    } catch {
      // The map is missing, unreadable or outdated. An unmapped stack is better than losing the error.
      return stack;
    }
  };
}

function mapStack(stack: string): string {
  const directory = dirname(fileURLToPath(import.meta.url));
  // Frames name an ES module by its URL and a CommonJS module by its path.
  const prefixes = [dirname(import.meta.url), directory];
  const maps = new Map<string, SourceMap>();
  const mapFrame = (frame: string): string => {
    const prefix = prefixes.find((candidate) => frame.includes(candidate));
    if (prefix === undefined) return frame;
    const start = frame.indexOf(prefix);
    const [, file, line, column, closing] =
      frameLocation.exec(frame.slice(start + prefix.length)) ?? [];
    if (file === undefined) return frame;
    const map = maps.get(file) ?? readSourceMap(resolve(directory, `${file}.map`));
    maps.set(file, map);
    const entry = map.findEntry(Number(line) - 1, Number(column) - 1);
    if (!("originalSource" in entry)) return frame;
    const source = resolve(directory, entry.originalSource);
    const position = `${entry.originalLine + 1}:${entry.originalColumn + 1}`;
    return `${frame.slice(0, start)}${source}:${position}${closing}`;
  };
  return stack.split("\n").map(mapFrame).join("\n");
}

function readSourceMap(path: string): SourceMap {
  // A package upgrade can replace the map while the process runs. The new map would give wrong
  // locations for the running bundle.
  const startedAt = Date.now() - process.uptime() * 1_000;
  if (statSync(path).ctimeMs > startedAt) throw new Error(`${path} changed after start-up`);
  return new SourceMap(JSON.parse(readFileSync(path, "utf8")));
}
