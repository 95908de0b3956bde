import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { systemCode } from "../base/system-texts.js";
import type { Millis } from "../base/units.js";
import { inTime } from "../system/timers.js";
import type { ProbeQuestion } from "./policy/decision.js";

/** Between two tries of one probe. */
const betweenTries: Millis = 50;

/** `refused`: nothing listens there, which another try at once would not change. */
type TryResult = { readonly mark: string } | "silent" | "refused";

/** More of what a service says of itself is not kept. */
const longestMark = 200;

/** How a proxy speaks to the servers of a pool, beside the protocol itself. */
export interface Manner {
  /** With the name that it asks for, if any. */
  readonly tls: { readonly name: string | undefined } | undefined;
  /** The version of the PROXY protocol by whose header it says who the client is. */
  readonly proxyHeader: 1 | 2 | undefined;
}

export const plainly: Manner = { tls: undefined, proxyHeader: undefined };

/** Such as a proxy's own checks send: the connection has no client. */
const localHeaders = {
  1: Buffer.from("PROXY UNKNOWN\r\n"),
  2: Buffer.from("0d0a0d0a000d0a515549540a20000000", "hex"),
} as const;

/**
 * What tells a service from others: its status and headers; empty if nothing does, undefined if it does not answer.
 *
 * An answer is a TCP connection, or a status below 500 for a path. A service that knows no such path, or wants to
 * know who asks, is well, and so is one that answers by another protocol.
 */
export async function askService(
  question: ProbeQuestion,
  manner: Manner = plainly,
): Promise<string | undefined> {
  const { probe, refusal = false } = question;
  for (let attempt = 1; ; attempt += 1) {
    const outcome = await tryOnce(question, manner);
    if (typeof outcome === "object") return outcome.mark.slice(0, longestMark);
    if (refusal && outcome === "silent") return "";
    if (outcome === "refused" || attempt >= probe.tries) return undefined;
    await new Promise((resolve) => setTimeout(resolve, betweenTries));
  }
}

async function tryOnce({ ip, port, probe }: ProbeQuestion, manner: Manner): Promise<TryResult> {
  const { path, timeout } = probe;
  // Before the time runs: loading takes a while.
  const http = path === undefined ? undefined : await import("node:http");
  const socket = connect({ host: ip, port }).on("error", afterOutcome);
  const converse = async (): Promise<TryResult> => {
    await once(socket, "connect");
    if (http === undefined) return { mark: "" };
    const connection = await greet(socket, manner);
    const headers = { host: "localhost", connection: "close" };
    const asking = http.request({ path, headers, createConnection: () => connection });
    const [response] = await once(asking.on("error", afterOutcome).end(), "response");
    return markOf(response);
  };
  const outcome = (await inTime(timeout, converse().catch(outcomeOf))) ?? "silent";
  socket.destroy();
  return outcome;
}

/** An error that comes after the outcome changes nothing, and must not end the process. */
function afterOutcome(): void {}

/** Begins as the proxy would. Whether the certificate is right is for the proxy to judge. */
async function greet(socket: Socket, { proxyHeader, tls }: Manner): Promise<Socket> {
  if (proxyHeader !== undefined) socket.write(localHeaders[proxyHeader]);
  if (tls === undefined) return socket;
  const { connect: connectTls } = await import("node:tls");
  if (socket.errored) throw socket.errored;
  const secured = connectTls({ socket, rejectUnauthorized: false, servername: tls.name });
  await once(secured.on("error", afterOutcome), "secureConnect");
  return secured;
}

function markOf({ headers, statusCode = 500 }: IncomingMessage): TryResult {
  const mark = [statusCode, headers.server, headers["x-powered-by"], headers["content-type"]];
  return statusCode < 500 ? { mark: mark.filter(Boolean).join(" ") } : "silent";
}

function outcomeOf(error: Error): TryResult {
  const code = systemCode(error);
  // What was received is no HTTP; or it wants a certificate, as the proxy has one.
  if (code?.startsWith("HPE_") || /^ERR_SSL_.*ALERT/.test(code ?? "")) return { mark: "" };
  return code === "ECONNREFUSED" ? "refused" : "silent";
}
