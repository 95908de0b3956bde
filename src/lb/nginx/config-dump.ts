import { readdir, stat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import type { Bytes, Millis } from "../../base/units.js";
import { nodeFileSystem, resolveSymlinks } from "../file/disk.js";
import { runProgram } from "../run-program.js";
import { type Directive, markerDirectives, parseNginxConfig } from "./config-parser.js";
import { globToRegExp, maxIncludeDepth } from "./includes.js";
import { createNginxEnvironment, type NginxCommand } from "./installation.js";

/** Maximum size of the output of `nginx -T`. A larger dump is not used. */
const maxDumpBytes = 32 * 1024 * 1024;

/** The files that make up nginx's configuration, as nginx itself lists them. */
export interface ConfigDump {
  readonly mainFile: string;
  /**
   * The directives of each file by path, in the order in which nginx reads the files. The managed
   * file has no directives here, because it changes without a new dump.
   */
  readonly files: ReadonlyMap<string, readonly Directive[] | undefined>;
}

/** Runs `nginx -T`. Returns the reason as a string if that fails. */
export async function dumpNginxConfig(
  command: NginxCommand,
  managedFile: string,
  timeout: Millis,
): Promise<ConfigDump | string> {
  const { binary, args = [], cwd, mainFile, runAs: user } = command;
  const chunks: Bytes[] = [];
  let size = 0;
  const onStdout = (chunk: Bytes): void => {
    size += chunk.length;
    if (size <= maxDumpBytes) chunks.push(chunk);
  };
  const argv = [binary, "-T", "-q", ...args, "-c", mainFile];
  const env = createNginxEnvironment(command);
  const { failure } = await runProgram(argv, { timeout, cwd, env, user, onStdout });
  if (failure !== undefined) return failure;
  if (size > maxDumpBytes) return "the configuration is larger than 32 MiB";
  const resolvePath = (path: string) => resolveSymlinks(nodeFileSystem, path).catch(() => path);
  const managed = await resolvePath(managedFile);
  const files = new Map<string, readonly Directive[] | undefined>();
  for (const [path, text] of splitConfigDump(Buffer.concat(chunks).toString()))
    files.set(path, (await resolvePath(path)) === managed ? undefined : parseNginxConfig(text));
  return { mainFile: resolve(mainFile), files };
}

/** Splits the output of `nginx -T` into the text of each file, by normalised path. */
function splitConfigDump(output: string): ReadonlyMap<string, string> {
  const [, ...parts] = output.split(/^# configuration file (\/.*):\n/m);
  const files = new Map<string, string>();
  for (let index = 0; index < parts.length; index += 2) {
    const path = resolve(parts[index] ?? "");
    // A file that was copied from an earlier dump contains a header of its own.
    files.set(path, `${files.get(path) ?? ""}${parts[index + 1]}`);
  }
  return files;
}

/**
 * Returns the whole configuration as one tree, with each `include` replaced by the directives of
 * its files. `managed` is the contents of the managed file. The markers in other files are removed,
 * because they belong to other balancers.
 */
export function assembleConfig(
  { files, mainFile }: ConfigDump,
  managed: readonly Directive[],
): readonly Directive[] {
  const markers: readonly string[] = Object.values(markerDirectives);
  const expandFile = (path: string, depth: number): readonly Directive[] => {
    const directives = files.get(path);
    return depth > maxIncludeDepth ? [] : expand(directives ?? managed, !directives, depth);
  };
  const expand = (directives: readonly Directive[], isManaged: boolean, depth: number) =>
    directives.flatMap((directive): readonly Directive[] => {
      const { name, args, children } = directive;
      if (!isManaged && markers.includes(name)) return [];
      if (children.length > 0)
        return [{ ...directive, children: expand(children, isManaged, depth) }];
      if (name !== "include") return [directive];
      const path = resolve(dirname(mainFile), args[0] ?? "");
      if (files.has(path)) return expandFile(path, depth + 1);
      const pattern = globToRegExp(path);
      const matches = [...files.keys()].filter((candidate) => pattern.test(candidate));
      return matches.flatMap((match) => expandFile(match, depth + 1));
    });
  return expandFile(mainFile, 0);
}

/**
 * Returns a string that changes when a dumped file other than the managed one is modified, or when
 * a file is added beside any of them.
 */
export async function readDumpVersion({ files }: ConfigDump): Promise<string> {
  const unmanaged = [...files].flatMap(([path, directives]) => (directives ? [path] : []));
  const directories = [...new Set([...files.keys()].map((path) => dirname(path)))];
  const times = unmanaged.map(async (path) => (await stat(path).catch(() => undefined))?.ctimeMs);
  // Wildcards do not match dotfiles, which include gossipd's staged file.
  const listings = directories.map(async (directory) =>
    (await readdir(directory).catch(() => [])).filter((name) => !name.startsWith(".")),
  );
  return JSON.stringify(await Promise.all([...times, ...listings]));
}
