import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import type { RuntimeStep } from "../model.js";
import { classifyHaproxyReply, isNotFoundReply } from "./replies.js";
import { getShowInfoField, parseHaproxyProcessId, parseServerAddresses } from "./responses.js";
import type { RuntimeSocket } from "./sockets.js";

type Socket = Pick<RuntimeSocket, "send" | "path">;

/** Returns the command that changes the address of the server `name`, given as `BACKEND/NAME`. */
export function formatSetAddressCommand(name: string, ip: string, port: number): string {
  return `set server ${name} addr ${ip} port ${port}`;
}

const isSetAddress = (command: string): boolean => /^set server \S+ addr /.test(command);

/**
 * Maximum time to wait for an address change to take effect. After that, the server's remaining
 * commands are left to the next reconciliation.
 */
const addressChangeTimeout: Millis = 500;

/**
 * Runs `steps` in one batch. `process` is the worker that they were planned for, because another
 * worker may have assigned the slots differently. Throws OperatorError if HAProxy rejects a
 * command. Later commands still run, and the next reconciliation observes the result.
 *
 * Since 2.9, HAProxy applies an address change asynchronously, once all of its threads have paused.
 * A server that is enabled immediately can therefore receive requests at its old address. On those
 * versions, addresses are set first and a server's other commands wait until its new address is
 * visible.
 */
export async function applyRuntimeSteps(
  socket: Socket,
  steps: readonly RuntimeStep[],
  process?: string,
): Promise<void> {
  const [info = ""] = await socket.send(["show info"]);
  const current = parseHaproxyProcessId(info);
  if (process !== undefined && current !== process) {
    throw new OperatorError(
      `HAProxy was restarted or reloaded externally during the update (process ${current}, previously ${process})`,
    );
  }
  const all = steps.flatMap(({ commands }) => commands);
  const addressCommands = setsAddressAsync(info) ? all.filter(isSetAddress) : [];
  const { refused, waiting } = await applyAddressChanges(socket, addressCommands);
  const rest = steps
    .filter(({ commands }) => !commands.some((command) => waiting.includes(command)))
    .flatMap(({ commands }) => commands.filter((command) => !addressCommands.includes(command)));
  refused.push(...collectRejections(rest, await socket.send(rest)));
  if (refused.length === 0) return;
  const suffix = refused.length === 1 ? "" : ` (and ${refused.length - 1} more)`;
  throw new OperatorError(`runtime socket ${socket.path} rejected ${refused[0]}${suffix}`);
}

/** Returns the rejected commands, each with the first line of HAProxy's response. */
function collectRejections(commands: readonly string[], responses: readonly string[]): string[] {
  return commands.flatMap((command, index) => {
    const response = responses[index] ?? "";
    const [line = ""] = response.split("\n", 1);
    return isRuntimeSuccessReply(command, response) ? [] : [`"${command}": ${line.slice(0, 200)}`];
  });
}

function setsAddressAsync(info: string): boolean {
  const [major = 0, minor = 0] = (getShowInfoField(info, "Version") ?? "")
    .split(/[.-]/)
    .map(Number);
  return major > 2 || (major === 2 && minor >= 9);
}

/**
 * Sets server addresses and polls until they take effect. `waiting` lists the commands that have
 * not taken effect by the timeout.
 */
async function applyAddressChanges(
  socket: Socket,
  commands: readonly string[],
): Promise<{ readonly refused: string[]; readonly waiting: readonly string[] }> {
  const backends = new Set(commands.map((command) => /^set server ([^/]+)/.exec(command)?.[1]));
  const stateCommands = [...backends].map((backend) => `show servers state ${backend}`);
  const deadline = performance.now() + addressChangeTimeout;
  let responses = await socket.send([...commands, ...stateCommands]);
  const refused = collectRejections(commands, responses);
  responses = responses.slice(commands.length);
  for (;;) {
    const servers = responses
      .filter((response) => !isNotFoundReply(response))
      .flatMap(parseServerAddresses);
    const applied = new Set(
      servers.map(({ ip, name, port }) => formatSetAddressCommand(name, ip, port)),
    );
    const waiting = commands.filter((command) => !applied.has(command));
    if (waiting.length === 0 || performance.now() > deadline) return { refused, waiting };
    await sleep(1);
    responses = await socket.send(stateCommands);
  }
}

/**
 * Returns true if `response` indicates success. Most commands succeed with an empty response, and a
 * few print a confirmation.
 */
export function isRuntimeSuccessReply(command: string, response: string): boolean {
  if (response === "") return true;
  if (isSetAddress(command))
    return response.split(", ").every((clause) => addressReplyPattern.test(clause));
  if (command.startsWith("add server ")) return classifyHaproxyReply(response) === "server-added";
  // A `del server` that fails because the server still has connections is not treated as an error.
  // It is retried for as long as the server exists.
  if (command.startsWith("del server ")) {
    const code = classifyHaproxyReply(response);
    return code === "server-deleted" || code === "server-busy";
  }
  return false;
}

/**
 * Matches the success messages of `set server addr`. Up to 2.8 HAProxy reports both address and
 * port, and later versions report only what changed: `IP changed from '10.0.0.1' to '10.0.0.2', no
 * need to change the port by 'stats socket command'`. A no-op returns `nothing changed`.
 */
const addressReplyPattern =
  /^(IP changed from|port changed from|no need to change the (addr|port)|nothing changed)\b/;
