import { createConnection } from "node:net";
import { deferred } from "../../base/deferred.js";
import { assert, OperatorError } from "../../base/errors.js";
import { systemCode } from "../../base/system-texts.js";
import type { Millis } from "../../base/units.js";
import { schedule } from "../../system/timers.js";

/** What to do about a socket that is not there, and about one that may not be used. */
const hints = {
  runtime: {
    missing: 'start HAProxy, or give the path of its "stats socket" line',
    denied: 'let this user in by "user", "group" or "mode" of the "stats socket" line',
  },
  master: {
    missing: "start HAProxy with -W -S and this path",
    denied: 'give this user the right by ",uid,", ",gid," or ",mode," behind the path of -S',
  },
};

type SocketKind = keyof typeof hints;

function isAccessDenied(error: unknown): boolean {
  const code = systemCode(error);
  return code === "EACCES" || code === "EPERM";
}

function troubleOf({ code, message }: NodeJS.ErrnoException, kind: SocketKind): string {
  if (code === "ENOENT") return `not there: ${hints[kind].missing}`;
  if (code === "EACCES" || code === "EPERM") return `permission denied: ${hints[kind].denied}`;
  return code === "ECONNREFUSED" ? "nobody listens there: has HAProxy stopped?" : message;
}

/** A connection that ends with its `outcome`. `lack` says what has not come, if the time runs out. */
function connect(kind: SocketKind, path: string, timeout: Millis, lack: () => string) {
  const socket = createConnection({ path }).setEncoding("utf8");
  const { promise, resolve, reject } = deferred();
  const fail = (what: string, cause?: unknown): void =>
    reject(
      new OperatorError(`${kind} socket ${path}: ${what}`, {
        cause,
        code: isAccessDenied(cause) ? "GOSSIPD_ERR_PERMISSION_DENIED" : undefined,
      }),
    );
  socket.once("error", (error) => fail(troubleOf(error, kind), error));
  const stuck = (): void => fail(`${lack()} within ${timeout} ms: is HAProxy stuck?`);
  const outcome = promise.finally(schedule(timeout, stuck)).finally(() => socket.destroy());
  return { socket, outcome, succeed: resolve, fail };
}

/** What follows every answer once `prompt` was said; no line of an answer begins so. */
const prompt = "\n> ";

/** Ends a batch whose answers are longer: 5,000 servers take about 3 MB. */
const longestAnswers = 64 * 1024 * 1024;

/**
 * HAProxy's runtime API on its `stats socket`.
 *
 * Every batch has a connection of its own: one that is held over a reload keeps talking to the old
 * worker, and its commands are lost without a word.
 *
 * Without a prompt answers cannot be told apart for certain: each is followed by one newline, most
 * end with one of their own as well, but not all do (`Server deleted.`), and success is often empty.
 * After the command `prompt` each answer, empty or not, is followed by `\n> `, so that they can be
 * counted. It also keeps the connection open, so that commands may come one per line: in HAProxy
 * they run in one go exactly like those joined by `;`, yet no line ever gets too long.
 */
export class RuntimeSocket {
  readonly path: string;
  readonly #timeout: Millis;

  /** `timeout` is the limit of a whole batch. */
  constructor(path: string, timeout: Millis) {
    this.path = path;
    this.#timeout = timeout;
  }

  /**
   * Runs the commands one after the other and gives an answer for each, without the white space
   * around it. Throws OperatorError if there is no answer to every one of them.
   */
  async ask(commands: readonly string[]): Promise<readonly string[]> {
    if (commands.length === 0) return [];
    for (const command of commands) checkCommand(command);
    let received = "";
    let prompts = 0;
    let tail = "";
    const state = (): string => `${Math.max(0, prompts - 1)} of ${commands.length} answers`;
    const lack = (): string => (socket.connecting ? "no connection" : `only ${state()}`);
    const { socket, outcome, succeed, fail } = connect("runtime", this.path, this.#timeout, lack);
    socket.once("connect", () => socket.write(`prompt\n${commands.join("\n")}\n`));
    socket.once("close", () => fail(`closed after ${state()}: did HAProxy stop or reload?`));
    socket.on("data", (part: string) => {
      received += part;
      if (received.length > longestAnswers) fail(`more than ${longestAnswers} bytes of answers`);
      prompts += (tail + part).split(prompt).length - 1;
      tail = (tail + part).slice(-(prompt.length - 1));
      if (prompts > commands.length) succeed();
    });
    await outcome;
    const answers = received.split(prompt).slice(1, -1);
    if (answers.length !== commands.length || !received.endsWith(prompt)) {
      const what = `${answers.length} answers to ${commands.length} commands`;
      throw new OperatorError(`runtime socket ${this.path}: ${what}`);
    }
    return answers.map((answer) => answer.trim());
  }
}

/** Values are checked where they come in; this is the last guard before HAProxy runs them. */
function checkCommand(command: string): void {
  assert(
    /^[\x20-\x7e]+$/.test(command) && !/[;\\#]|<</.test(command),
    `not one plain command: ${JSON.stringify(command)}`,
  );
}

/** What HAProxy's master says of its processes. */
export interface MasterState {
  readonly master: number;
  /** How often it was reloaded, whether that went well or not. */
  readonly reloads: number;
  /** How many reloads have failed since the last one that went well. Above 0 it is in wait mode. */
  readonly failed: number;
  /** The process that serves; undefined for the moment in which there is none. */
  readonly worker: number | undefined;
  /** Those of earlier configurations, with their last connections. */
  readonly lingering: readonly number[];
}

/** Ends an answer that is longer. */
const longestAnswer = 4 * 1024 * 1024;

/**
 * The socket of HAProxy's master process (`-S`). Every question has a connection of its own: a reload
 * closes them all.
 */
export class MasterSocket {
  readonly path: string;
  readonly #timeout: Millis;

  constructor(path: string, timeout: Millis) {
    this.path = path;
    this.#timeout = timeout;
  }

  /** Throws OperatorError if there is no answer, or none that we understand. */
  async state(timeout = this.#timeout): Promise<MasterState> {
    const answer = await this.ask("show proc", timeout);
    const state = parseProcesses(answer);
    if (state === undefined) {
      throw new OperatorError(
        `master socket ${this.path}: ${JSON.stringify(answer.slice(0, 80))} is no answer of a master's to "show proc"; the socket of haproxy -W -S is needed here`,
      );
    }
    return state;
  }

  /** What it answers to one command until it closes the connection. Throws OperatorError. */
  async ask(command: string, timeout = this.#timeout): Promise<string> {
    assert(/^[\x20-\x7e]+$/.test(command), `not one plain command: ${JSON.stringify(command)}`);
    let answer = "";
    const lack = (): string => "no answer";
    const { socket, outcome, succeed, fail } = connect("master", this.path, timeout, lack);
    // The master keeps a connection open until our side of it is closed (measured, 2.6).
    socket.once("connect", () => socket.end(`${command}\n`));
    socket.once("end", succeed);
    socket.on("data", (part: string) => {
      answer += part;
      if (answer.length > longestAnswer) fail(`more than ${longestAnswer} bytes of answer`);
    });
    await outcome;
    return answer.trim();
  }
}

/**
 * Reads `show proc`. The columns before 2.5 are others (a relative number more, no failures); then the
 * number of failures is not known and taken for 0.
 */
export function parseProcesses(answer: string): MasterState | undefined {
  let section = "";
  let master: Pick<MasterState, "master" | "reloads" | "failed"> | undefined;
  let worker: number | undefined;
  const lingering: number[] = [];
  for (const line of answer.split("\n")) {
    if (line.startsWith("#")) section = line.replace(/^#\s*/, "").trim();
    const [, id = "", type] = /^(\d+)\s+(\w+)\s/.exec(line) ?? [];
    const pid = Number(id);
    if (type === "master") {
      const [note = "", failed = 0] = /\[failed: (\d+)\]/.exec(line) ?? [];
      const cells = line.replace(note, "").trim().split(/\s+/);
      master = { master: pid, reloads: Number(cells.at(-3)), failed: Number(failed) };
    } else if (type === "worker" && section === "workers") worker = pid;
    else if (type === "worker" && section === "old workers") lingering.push(pid);
  }
  if (master === undefined || !Number.isSafeInteger(master.reloads)) return undefined;
  return { ...master, worker, lingering };
}
