import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import type { Step } from "../model.js";
import { fieldOf, processOf, serverPlacesIn } from "./answers.js";
import { classifyReply, isNotFoundReply } from "./replies.js";
import type { RuntimeSocket } from "./sockets.js";

type Socket = Pick<RuntimeSocket, "ask" | "path">;

/** Gives a server, `BACKEND/NAME`, another address. */
export function addressCommand(name: string, ip: string, port: number): string {
  return `set server ${name} addr ${ip} port ${port}`;
}

const isAddress = (command: string): boolean => /^set server \S+ addr /.test(command);

/** How long HAProxy may take to carry an address out; then the server has to wait for another round. */
const longestMove: Millis = 500;

/**
 * Carries steps out in one batch. `process` is the one that they are for: in another one, which loaded something
 * else, the names of slots mean something else. Throws OperatorError if HAProxy refuses one of the commands; those
 * after it have run all the same, and the next round sees what has become of it all.
 *
 * From 2.9 on HAProxy gives servers their addresses a moment after it took the command, when all of its threads
 * have halted. A server that is made ready at once gets requests at its former address until then (measured: in
 * one of 300 changes under load). So there the addresses go first, and what else is to be done with these servers
 * follows when they are seen there.
 */
export async function performSteps(
  socket: Socket,
  steps: readonly Step[],
  process?: string,
): Promise<void> {
  const [info = ""] = await socket.ask(["show info"]);
  const present = processOf(info);
  if (process !== undefined && present !== process) {
    throw new OperatorError(
      `HAProxy was started or reloaded by another program just now (process ${present}, before ${process})`,
    );
  }
  const all = steps.flatMap(({ commands }) => commands);
  const first = movesLate(info) ? all.filter(isAddress) : [];
  const { refused, waiting } = await move(socket, first);
  const rest = steps
    .filter(({ commands }) => !commands.some((command) => waiting.includes(command)))
    .flatMap(({ commands }) => commands.filter((command) => !first.includes(command)));
  refused.push(...refusalsIn(rest, await socket.ask(rest)));
  if (refused.length === 0) return;
  const others = refused.length === 1 ? "" : ` (and ${refused.length - 1} more)`;
  throw new OperatorError(`runtime socket ${socket.path} refused ${refused[0]}${others}`);
}

/** What was refused, with HAProxy's words. */
function refusalsIn(commands: readonly string[], answers: readonly string[]): string[] {
  return commands.flatMap((command, index) => {
    const answer = answers[index] ?? "";
    const [line = ""] = answer.split("\n", 1);
    return isConsent(command, answer) ? [] : [`"${command}": ${line.slice(0, 200)}`];
  });
}

function movesLate(info: string): boolean {
  const [major = 0, minor = 0] = (fieldOf(info, "Version") ?? "").split(/[.-]/).map(Number);
  return major > 2 || (major === 2 && minor >= 9);
}

/** Gives servers their addresses; `waiting` are the commands whose servers are not seen there by the limit. */
async function move(
  socket: Socket,
  commands: readonly string[],
): Promise<{ readonly refused: string[]; readonly waiting: readonly string[] }> {
  const backends = new Set(commands.map((command) => /^set server ([^/]+)/.exec(command)?.[1]));
  const questions = [...backends].map((backend) => `show servers state ${backend}`);
  const end = performance.now() + longestMove;
  let answers = await socket.ask([...commands, ...questions]);
  const refused = refusalsIn(commands, answers);
  answers = answers.slice(commands.length);
  for (;;) {
    const servers = answers.filter((one) => !isNotFoundReply(one)).flatMap(serverPlacesIn);
    const there = new Set(servers.map(({ ip, name, port }) => addressCommand(name, ip, port)));
    const waiting = commands.filter((command) => !there.has(command));
    if (waiting.length === 0 || performance.now() > end) return { refused, waiting };
    await sleep(1);
    answers = await socket.ask(questions);
  }
}

/**
 * Whether an answer means that it was done. Success is silence, except where
 * HAProxy says what it did.
 */
export function isConsent(command: string, answer: string): boolean {
  if (answer === "") return true;
  if (isAddress(command)) return answer.split(", ").every((words) => addressNews.test(words));
  if (command.startsWith("add server ")) return classifyReply(answer) === "server-added";
  // One that still has connections is tried again, as long as it is there.
  if (command.startsWith("del server ")) {
    const code = classifyReply(answer);
    return code === "server-deleted" || code === "server-busy";
  }
  return false;
}

/**
 * Up to 2.8 both the address and the port are told of, changed or not, and later only what has changed:
 * `IP changed from '10.0.0.1' to '10.0.0.2', no need to change the port by 'stats socket command'`. A server that
 * is there already has `nothing changed`.
 */
const addressNews =
  /^(IP changed from|port changed from|no need to change the (addr|port)|nothing changed)\b/;
