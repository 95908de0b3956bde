import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { type Millis, seconds } from "../base/units.js";
import { type HealthFacts, verdictOn } from "../observe/health.js";
import { systemCode } from "./disk/system-errors.js";
import type { AgentPart } from "./part.js";
import { schedule } from "./timers.js";

/** Names the file that health checks without flags may read in place of asking the agent; the image sets it. */
export const healthFileVariable = "GOSSIPD_HEALTH_FILE";

const renewal: Millis = seconds(2);

/** So long a text holds: an agent that hangs is asked, and does not answer. */
const validity = 5;

/** However many members come at once. */
const leastRest: Millis = 100;

export interface HealthFileParts {
  /** Where clients on this host reach the agent. */
  readonly address: () => string;
  readonly standing: () => HealthFacts;
}

/**
 * What `health` and `health -ready` would say, in a file, so that a shell can answer: Docker asks every few seconds,
 * and each start of Node.js takes a hundred times what a shell takes.
 *
 * The lines are `UNTIL PID START STACK`, then a `CODE TEXT` for each of the two. UNTIL is in seconds of /proc/uptime;
 * START and STACK are what /proc/PID/stat says, and no process of another container has the same, also where several
 * share the folder. Only the agent's user can read the file.
 */
export class HealthFile implements AgentPart {
  readonly #path: string;
  /** Whole before it takes the place of the last one. */
  readonly #temporary: string;
  readonly #parts: HealthFileParts;
  readonly #process = identity();
  #writtenAt = Number.NEGATIVE_INFINITY;
  #takeOff: (() => void) | undefined;

  /** For the file that the environment names; undefined if it names none. */
  static of(env: NodeJS.ProcessEnv, parts: HealthFileParts): HealthFile | undefined {
    const path = env[healthFileVariable];
    // Neither handlers nor applications are to write there.
    delete env[healthFileVariable];
    return path === undefined || path === "" ? undefined : new HealthFile(path, parts);
  }

  private constructor(path: string, parts: HealthFileParts) {
    this.#path = path;
    this.#temporary = `${path}.${process.pid}`;
    this.#parts = parts;
  }

  serve(): void {
    if (this.#parts.address() === askedAddress(process.env)) this.#write();
  }

  changed(): void {
    // Before clients are served there is nothing to say.
    if (this.#takeOff === undefined) return;
    const rest = this.#writtenAt + leastRest - performance.now();
    if (rest <= 0) this.#write();
    else this.#writeIn(rest);
  }

  stop(): void {
    if (this.#takeOff === undefined) return;
    this.#takeOff();
    this.#takeOff = undefined;
    unlessRefused(() => {
      rmSync(this.#temporary, { force: true });
      rmSync(this.#path, { force: true });
    });
  }

  #writeIn(delay: Millis): void {
    this.#takeOff?.();
    this.#takeOff = schedule(delay, () => this.#write());
  }

  #write(): void {
    this.#writtenAt = performance.now();
    this.#writeIn(renewal);
    const standing = this.#parts.standing();
    const verdicts = [false, true].map((mustBeReady) => verdictOn(standing, mustBeReady));
    const lines = [
      `${Math.floor(uptime()) + validity} ${this.#process}`,
      ...verdicts.map(({ code, text }) => `${code} ${text}`),
    ];
    unlessRefused(() => {
      rmSync(this.#temporary, { force: true });
      writeFileSync(this.#temporary, `${lines.join("\n")}\n`, { flag: "wx", mode: 0o600 });
      renameSync(this.#temporary, this.#path);
    });
  }
}

/** Where nothing can be written, or the file is another user's, checks ask the agent. */
function unlessRefused(step: () => void): void {
  try {
    step();
  } catch (error) {
    if (systemCode(error) === undefined) throw error;
  }
}

function identity(): string {
  const fields = readFileSync("/proc/self/stat", "utf8").split(" ");
  return `${process.pid} ${fields[21]} ${fields[27]}`;
}

/** Where a client without flags looks for an agent, in the agent's own words. */
function askedAddress({ GOSSIPD_RPC_ADDR, SERF_RPC_ADDR }: NodeJS.ProcessEnv): string {
  const address = SERF_RPC_ADDR || GOSSIPD_RPC_ADDR || "127.0.0.1:7373";
  return address.replace(/^(0\.0\.0\.0)?:(?=\d+$)/, "127.0.0.1:").replace(/^\[::\]:/, "[::1]:");
}
