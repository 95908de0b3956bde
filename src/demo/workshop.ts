import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";
import { OperatorError } from "../base/errors.js";
import { shellQuoted } from "../base/shell-words.js";
import type { Millis } from "../base/units.js";
import { gossipdBin, packageRoot } from "../kit/agent-program.js";
import { Program } from "../kit/program.js";
import { findInPath } from "../system/paths.js";

/** How long a server or a proxy may take to start. */
export const startBound: Millis = 10_000;

/** Where system programs are that a user's PATH may lack. */
const systemFolders = ["/usr/local/sbin", "/usr/sbin", "/sbin", "/opt/homebrew/bin"];

/**
 * The demo's temporary directory, and the PATH of all that it starts: the first thing on it is a
 * `gossipd`, as a handler expects it on a machine where the package is installed.
 */
export class Workshop {
  readonly folder: string;
  /** The program that is agent and client. */
  readonly gossipd: string;
  readonly path: string;
  /** False if another program, such as Serf, stands in for gossipd. */
  readonly hasOwnAgent: boolean;

  /** `agent` replaces this package's own program. Throws OperatorError if there is none. */
  constructor(agent: string | undefined) {
    const searched = [...(process.env.PATH ?? "").split(delimiter), ...systemFolders]
      .filter((folder) => folder !== "")
      .join(delimiter);
    const other = agent === undefined ? undefined : findInPath(agent, searched);
    if (agent !== undefined && other === undefined) {
      throw new OperatorError(`--agent ${agent}: no such program`);
    }
    if (agent === undefined && !existsSync(gossipdBin)) {
      throw new OperatorError(`${gossipdBin}: not there; run npm run build first`);
    }
    this.hasOwnAgent = agent === undefined;
    this.folder = mkdtempSync(join(tmpdir(), "gossipd-demo-"));
    mkdirSync(join(this.folder, "bin"));
    this.gossipd = join(this.folder, "bin", "gossipd");
    const words = other === undefined ? [process.execPath, gossipdBin] : [resolve(other)];
    const command = words.map(shellQuoted).join(" ");
    writeFileSync(this.gossipd, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
    this.path = `${join(this.folder, "bin")}${delimiter}${searched}`;
  }

  /** The path of `program`, or undefined if it is not installed. */
  find(program: string): string | undefined {
    const found = findInPath(program, this.path);
    return found && resolve(found);
  }

  /** A file of the demo's own. */
  file(name: string): string {
    return join(this.folder, name);
  }

  /** Takes the folder away, also while a process that is just ending still writes into it. */
  remove(): void {
    for (let tries = 1; existsSync(this.folder) && tries <= 5; tries += 1) {
      try {
        rmSync(this.folder, { recursive: true, force: true, maxRetries: 1 });
      } catch {
        // What was written meanwhile goes next time; a folder in /tmp is worth no error.
      }
    }
  }
}

/** Starts one of the demo's own servers as a process, and waits until it listens. */
export async function startServer(
  title: string,
  args: readonly (string | number)[],
): Promise<Program> {
  const command = [process.execPath, join(packageRoot, "dist/demo/main.js"), ...args.map(String)];
  const server = new Program(title, command, { leadsGroup: true });
  await server.becomes("is ready", () => server.stdout.includes("listening"), startBound);
  return server;
}
