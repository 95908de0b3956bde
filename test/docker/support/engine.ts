import { type ExecFileException, execFile } from "node:child_process";
import { promisify } from "node:util";

const execute = promisify(execFile);

/** The image under test. `npm run test:docker` builds it from the working tree. */
export const gossipdImage = process.env.GOSSIPD_IMAGE ?? "gossipd";

/** Base images of the stacks (see test/docker/stand-in.sh). */
export const baseImages = ["debian:bookworm-slim", "node:26-bookworm-slim"] as const;

/** Timeout for image builds in ms. An uncached build installs packages, which can take minutes. */
export const buildTimeout = 600_000;

export interface RunOptions {
  /** Working directory. */
  readonly cwd?: string;
  /** Added to the test's own environment. */
  readonly env?: Readonly<Record<string, string>>;
  /** In ms (default 4 minutes). */
  readonly timeout?: number;
}

/**
 * Runs a program and resolves with its stdout. On failure, rejects with the last 25 lines of its
 * output.
 */
export async function run(
  program: string,
  args: readonly string[],
  { cwd, env, timeout = 240_000 }: RunOptions = {},
): Promise<string> {
  try {
    const { stdout } = await execute(program, args, {
      ...(cwd === undefined ? {} : { cwd }),
      env: { ...process.env, ...env },
      timeout,
      maxBuffer: 64 * 1024 * 1024,
    });
    return stdout;
  } catch (error) {
    const { code, stdout, stderr } = error as ExecFileException & {
      stdout: string;
      stderr: string;
    };
    const outputTail = `${stdout}${stderr}`.trim().split("\n").slice(-25).join("\n");
    throw new Error(`${program} ${args.join(" ")}: exit status ${String(code)}\n${outputTail}`, {
      cause: error,
    });
  }
}

/** Runs `docker` and returns its trimmed stdout. */
export async function docker(...args: string[]): Promise<string> {
  return (await run("docker", args)).trim();
}
