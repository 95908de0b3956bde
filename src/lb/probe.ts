import { connect, type Socket } from "node:net";
import type { Millis } from "../base/units.js";
import { codeOf } from "./file/disk.js";
import type { ProbeQuestion } from "./policy/decision.js";

/** Between two tries of one probe. */
const betweenTries: Millis = 50;

/** `refused`: nobody listens there, which another try at once would not change. */
type Outcome = { readonly mark: string } | "silent" | "refused";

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

/** Such as a proxy's own checks send: the connection is for nobody but itself. */
const localHeaders = {
  1: Buffer.from("PROXY UNKNOWN\r\n"),
  2: Buffer.from("0d0a0d0a000d0a515549540a20000000", "hex"),
} as const;

/** A connection on which a service can be asked something as the proxy would. */
interface ServiceConnection {
  readonly ready: Promise<Socket>;
  /** Also while it is being opened. */
  end(): void;
}

/**
 * Whether a service answers: a TCP connection, or a status below 500 for a path. One that knows no such
 * path, or wants to know who asks, is well, and so is one that answers by another protocol.
 */
export async function probeService(question: ProbeQuestion, manner?: Manner): Promise<boolean> {
  return (await askService(question, manner)) !== undefined;
}

/** The same, with what tells the service from others: its status and headers; empty if nothing does. */
export async function askService(
  question: ProbeQuestion,
  manner: Manner = plainly,
): Promise<string | undefined> {
  const { ip, port, probe, refusal = false } = question;
  for (let attempt = 1; ; attempt += 1) {
    const outcome =
      probe.path === undefined
        ? await connects(ip, port, probe.timeout)
        : await answersHttp({ ip, port }, manner, probe.path, probe.timeout);
    if (typeof outcome === "object") return outcome.mark.slice(0, longestMark);
    if (refusal && outcome === "silent") return "";
    if (outcome === "refused" || attempt >= probe.tries) return undefined;
    await new Promise((resolve) => setTimeout(resolve, betweenTries));
  }
}

function connects(ip: string, port: number, timeout: Millis): Promise<Outcome> {
  return new Promise((resolve) => {
    const socket = connect({ host: ip, port });
    const end = (outcome: Outcome): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(outcome);
    };
    const timer = setTimeout(() => end("silent"), timeout);
    socket.once("connect", () => end({ mark: "" }));
    socket.once("error", (error) => end(outcomeOf(error)));
  });
}

async function answersHttp(
  service: { readonly ip: string; readonly port: number },
  manner: Manner,
  path: string,
  timeout: Millis,
): Promise<Outcome> {
  const { request } = await import("node:http");
  const connection = openConnection(service, manner);
  return await new Promise((resolve) => {
    const end = (outcome: Outcome): void => {
      clearTimeout(timer);
      connection.end();
      resolve(outcome);
    };
    const timer = setTimeout(() => end("silent"), timeout);
    connection.ready.then(
      (socket) => {
        const headers = { host: "localhost", connection: "close" };
        const asking = request({ path, headers, createConnection: () => socket });
        asking.once("response", ({ headers: said, statusCode = 500 }) => {
          const mark = [statusCode, said.server, said["x-powered-by"], said["content-type"]];
          end(statusCode < 500 ? { mark: mark.filter(Boolean).join(" ") } : "silent");
        });
        asking.on("error", (error) => end(outcomeOf(error)));
        asking.end();
      },
      (error) => end(outcomeOf(error)),
    );
  });
}

function outcomeOf(error: Error): Outcome {
  const code = codeOf(error);
  // What was received is no HTTP; or it wants a certificate, as the proxy has one.
  if (code?.startsWith("HPE_") || /^ERR_SSL_.*ALERT/.test(code ?? "")) return { mark: "" };
  return code === "ECONNREFUSED" ? "refused" : "silent";
}

function openConnection(
  { ip, port }: { readonly ip: string; readonly port: number },
  { proxyHeader, tls }: Manner,
): ServiceConnection {
  const socket = connect({ host: ip, port });
  const ready = new Promise<Socket>((resolve, reject) => {
    socket.on("error", reject);
    socket.once("connect", () => {
      if (proxyHeader !== undefined) socket.write(localHeaders[proxyHeader]);
      if (tls === undefined) resolve(socket);
      else secure(socket, tls.name).then(resolve, reject);
    });
  });
  return { ready, end: () => socket.destroy() };
}

/** Whether the certificate is right is for the proxy to judge. */
async function secure(socket: Socket, name: string | undefined): Promise<Socket> {
  const { connect: connectTls } = await import("node:tls");
  return await new Promise((resolve, reject) => {
    const servername = name === undefined ? {} : { servername: name };
    const own = connectTls({ socket, rejectUnauthorized: false, ...servername });
    own.on("error", reject);
    own.once("secureConnect", () => resolve(own));
  });
}
