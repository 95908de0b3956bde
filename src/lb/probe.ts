import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { errnoCode } from "../base/system-texts.js";
import type { Millis } from "../base/units.js";
import { raceTimeout } from "../system/timers.js";
import type { ProbeQuestion } from "./policy/decision.js";

/** Delay between attempts of one health check. */
const betweenTries: Millis = 50;

/**
 * Result of one attempt. "refused" means that nothing listens on the port, so an immediate retry is
 * pointless.
 */
type TryResult = { readonly mark: string } | "silent" | "refused";

/** Longer service fingerprints are truncated. */
const longestMark = 200;

/**
 * The transport options (TLS, PROXY protocol) that the proxy uses to connect to a pool's servers.
 * Health checks use the same options.
 */
export interface Manner {
  /** TLS options with the SNI name, if any. Undefined for plain TCP. */
  readonly tls: { readonly name: string | undefined } | undefined;
  /** Version of the PROXY protocol header to send, if any. */
  readonly proxyHeader: 1 | 2 | undefined;
}

export const plainly: Manner = { tls: undefined, proxyHeader: undefined };

/**
 * PROXY protocol headers for a connection without a client, as sent by a proxy's own health checks.
 */
const localHeaders = {
  1: Buffer.from("PROXY UNKNOWN\r\n"),
  2: Buffer.from("0d0a0d0a000d0a515549540a20000000", "hex"),
} as const;

/**
 * Health-checks a service. Returns its fingerprint (HTTP status and identifying headers, or an
 * empty string if there are none), or undefined if the check fails.
 *
 * A TCP check passes if the connection succeeds. An HTTP check passes on any status below 500,
 * including "not found" and "unauthorized", and also if the service responds in another protocol.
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
  // Import before the timeout starts, because loading the module is slow.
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
  const outcome = (await raceTimeout(timeout, converse().catch(outcomeOf))) ?? "silent";
  socket.destroy();
  return outcome;
}

/** Swallows errors that arrive after the result is known, so that they do not crash the process. */
function afterOutcome(): void {}

/**
 * Sends the PROXY header and starts TLS as the proxy would. Certificate verification is left to the
 * proxy.
 */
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
  const code = errnoCode(error);
  // The service is up if it responds in a protocol other than HTTP, or demands a client certificate
  // that only the proxy has.
  if (code?.startsWith("HPE_") || /^ERR_SSL_.*ALERT/.test(code ?? "")) return { mark: "" };
  return code === "ECONNREFUSED" ? "refused" : "silent";
}
