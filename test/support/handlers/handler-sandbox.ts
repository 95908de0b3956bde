import { spawn } from "node:child_process";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join, resolve as resolvePath } from "node:path";
import { fileURLToPath } from "node:url";
import { onTestFinished, TestRunner } from "vitest";
import { formatGoJson } from "../../../src/cli/output.ts";
import { createTempDir, removeTempDir } from "../harness/temp-dir.ts";
import { findProgram, missingPrograms } from "../system/programs.ts";

export const handlersDir = fileURLToPath(new URL("../../../handlers/", import.meta.url));

export interface ListedMember {
  readonly name: string;
  readonly ip?: string;
  readonly status?: string;
  readonly tags?: Readonly<Record<string, string>>;
}

/** Returns the output of `gossipd members -format=json` for `members`. */
function membersJson(members: readonly ListedMember[]): string {
  const listed = members.map(({ name, ip = "10.0.0.1", status = "alive", tags }) => ({
    name,
    addr: `${ip}:7946`,
    port: 7946,
    tags: tags ?? { role: "web" },
    status,
    protocol: { max: 5, min: 2, version: 5 },
  }));
  return `${formatGoJson({ members: listed.length === 0 ? null : listed })}\n`;
}

export interface ScriptResult {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** A shell to run the handlers with. */
export interface Shell {
  readonly name: string;
  readonly command: readonly string[];
  /** Whether BusyBox also provides the standard tools. */
  readonly busybox: boolean;
}

const busyboxTools = [
  "awk",
  "cat",
  "cmp",
  "cp",
  "cut",
  "date",
  "dirname",
  "find",
  "ln",
  "ls",
  "mkdir",
  "mv",
];
busyboxTools.push(
  "readlink",
  "rm",
  "rmdir",
  "sh",
  "sleep",
  "sort",
  "tr",
  "pgrep",
  "sed",
  "grep",
  "id",
);

/** The shells that the handlers support. A {@link Sandbox} skips its test if its shell is missing. */
export const shells: readonly Shell[] = [
  { name: "sh", command: ["sh"], busybox: false },
  { name: "bash", command: ["bash", "--posix"], busybox: false },
  { name: "busybox", command: ["busybox", "sh"], busybox: true },
];

const missingShells = missingPrograms(...shells.map(({ name }) => name));

/**
 * A temporary directory for running handlers, with a fake `gossipd` that prints a member list set
 * by the test.
 */
export class Sandbox {
  readonly dir = createTempDir("with space");
  readonly #shell: Shell;

  constructor(shell: Shell = shells[0] as Shell) {
    onTestFinished(() => removeTempDir(this.dir));
    TestRunner.getCurrentTest()?.context.skip(
      missingShells.includes(shell.name),
      `not installed: ${shell.name}`,
    );
    this.#shell = shell;
    mkdirSync(this.path("bin"));
    this.writeScript(
      "bin/gossipd",
      'echo "$*" >>"$DIR/asked"; cat "$DIR/members"; [ ! -e "$DIR/unable" ]',
    );
    if (shell.busybox) {
      for (const tool of busyboxTools) {
        symlinkSync(findProgram("busybox") as string, this.path(`bin/${tool}`));
      }
    }
    this.setMembers([]);
  }

  path(name: string): string {
    return join(this.dir, name);
  }

  setMembers(setMembers: readonly ListedMember[]): void {
    this.write("members", membersJson(setMembers));
  }

  write(name: string, text: string): void {
    writeFileSync(this.path(name), text);
  }

  writeScript(name: string, text: string): void {
    // The path may be a symlink to BusyBox, which must not be overwritten.
    rmSync(this.path(name), { force: true });
    this.write(name, `#!/bin/sh\n${text}\n`);
    chmodSync(this.path(name), 0o755);
  }

  /** Returns a file's contents, or an empty string if it does not exist. */
  read(name: string): string {
    return existsSync(this.path(name)) ? readFileSync(this.path(name), "latin1") : "";
  }

  /** Returns the sorted names of the files that start with `prefix`. */
  files(prefix: string): string[] {
    return readdirSync(this.dir)
      .filter((name) => name.startsWith(prefix))
      .sort();
  }

  /** Runs one of the shipped handlers, or the script at an absolute path, to completion. */
  run(
    handler: string,
    environment: Record<string, string> = {},
    stdin = "",
  ): Promise<ScriptResult> {
    const [command = "sh", ...args] = this.#shell.command;
    const child = spawn(command, [...args, resolvePath(handlersDir, handler)], {
      cwd: this.dir,
      env: {
        PATH: `${this.path("bin")}:${process.env.PATH}:/usr/sbin:/sbin`,
        DIR: this.dir,
        ...environment,
      },
    });
    let stdout = "";
    let stderr = "";
    child.stdout.setEncoding("latin1").on("data", (text: string) => {
      stdout += text;
    });
    child.stderr.setEncoding("latin1").on("data", (text: string) => {
      stderr += text;
    });
    child.stdin.on("error", () => {});
    child.stdin.end(Buffer.from(stdin, "latin1"));
    return new Promise((resolve, reject) => {
      child.once("error", reject);
      child.once("close", (status) => resolve({ status, stdout, stderr }));
    });
  }
}
