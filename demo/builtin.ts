import { readFileSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import { isIPv4 } from "node:net";
import { join } from "node:path";
import { getErrorMessage } from "../src/base/errors.ts";
import type { Millis } from "../src/base/units.ts";
import { packageRoot } from "../test/support/harness/agent-process.ts";
import { type DemoEnvironment, startServer } from "./environment.ts";
import { type DemoProxy, fetchStatus, type ListenConfig } from "./load-balancer.ts";

/** Timeout for a backend's response. */
const backendTimeout: Millis = 5_000;

/** A web node as the balancer sees it. */
export interface Backend {
  readonly name: string;
  readonly ip: string;
  readonly port: number;
}

/** Starts the built-in balancer in a separate process. */
export async function startBuiltin(
  environment: DemoEnvironment,
  listen: ListenConfig,
): Promise<DemoProxy> {
  const { ip, port, statusPort } = listen;
  const list = environment.file("backends");
  writeFileSync(list, `${environment.marker("begin")}\n${environment.marker("end")}\n`);
  const child = await startServer("demo proxy", ["balancer", ip, port, statusPort, list]);
  return {
    title: "The demo proxy",
    handler: "demo/builtin.sh",
    env: {
      BACKENDS: join(packageRoot, "handlers", "backends.sh"),
      BALANCER_LIST: list,
      BALANCER_PID: String(child.pid),
    },
    balancer: { kind: "command", line: "%n %a %p", reload: ["sh", "-c", `kill -HUP ${child.pid}`] },
    configFile: list,
    served: async () => (await fetchStatus(listen))?.split("\n").filter((line) => line !== ""),
  };
}

/**
 * The demo's built-in round-robin HTTP balancer.
 *
 * It keeps no idle backend connections, so removing a backend only leaves its in-flight requests to
 * finish. If a backend refuses the connection, the next one is tried. A later failure is not
 * retried, because the backend may already have acted on the request.
 */
export class BuiltinBalancer {
  /** The backends that receive new requests. */
  backends: readonly Backend[] = [];
  #next = 0;
  readonly server = createServer((incoming, response) => {
    const start = this.#next++ % Math.max(1, this.backends.length);
    forward([...this.backends.slice(start), ...this.backends.slice(0, start)], incoming, response);
  });
}

function forward(
  candidates: readonly Backend[],
  incoming: IncomingMessage,
  response: ServerResponse,
): void {
  const [backend, ...fallbacks] = candidates;
  if (backend === undefined) {
    incoming.resume();
    sendError(response, 503, "no backends available");
    return;
  }
  const outgoing = request({
    host: backend.ip,
    port: backend.port,
    method: incoming.method,
    path: incoming.url,
    headers: { ...incoming.headers, connection: "close" },
    agent: false,
    timeout: backendTimeout,
  });
  outgoing.once("socket", (socket) => socket.once("connect", () => incoming.pipe(outgoing)));
  outgoing.once("response", (upstreamResponse) => relayResponse(upstreamResponse, response));
  outgoing.once("timeout", () => outgoing.destroy(new Error("backend timed out")));
  outgoing.once("error", (error: NodeJS.ErrnoException) => {
    if (error.syscall === "connect") forward(fallbacks, incoming, response);
    else sendError(response, 502, error.message);
  });
  // Abort the upstream request if the client disconnects.
  response.once("close", () => {
    if (!response.writableFinished) outgoing.destroy();
  });
}

function relayResponse(upstreamResponse: IncomingMessage, response: ServerResponse): void {
  const { connection: _, "keep-alive": __, ...headers } = upstreamResponse.headers;
  response.writeHead(upstreamResponse.statusCode ?? 502, headers);
  upstreamResponse.pipe(response);
  upstreamResponse.once("error", () => response.destroy());
}

function sendError(response: ServerResponse, status: number, message: string): void {
  if (response.headersSent) response.destroy();
  else response.writeHead(status, { "content-type": "text/plain" }).end(`${message}\n`);
}

/**
 * Entry point of `main.js balancer IP PORT STATUS-PORT LIST`. Proxies PORT to the backends in the
 * file LIST, reloads that file on SIGHUP, and lists the current backends on STATUS-PORT.
 */
export function runBalancer(args: readonly string[]): void {
  const [ip = "", port = "", statusPort = "", list = ""] = args;
  const balancer = new BuiltinBalancer();
  const reload = () => {
    try {
      balancer.backends = parseBackendList(readFileSync(list, "utf8"));
    } catch (error) {
      process.stdout.write(
        `reload failed, keeping the current backends: ${getErrorMessage(error)}\n`,
      );
    }
  };
  reload();
  process.on("SIGHUP", reload);
  const status = createServer((_, response) => {
    response.end(
      `${balancer.backends.map((backend) => `${backend.ip}:${backend.port}`).join("\n")}\n`,
    );
  });
  status.listen(Number(statusPort), ip, () => {
    balancer.server.listen(Number(port), ip, () => process.stdout.write("listening\n"));
  });
}

/**
 * Parses a list with one `NAME IP PORT` per line, skipping comments. Throws on the first invalid line, so that the
 * balancer keeps its current backends.
 */
export function parseBackendList(text: string): Backend[] {
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return lines.map((line) => {
    const [name = "", ip = "", port = "", ...rest] = line.split(" ");
    const portNumber = Number(port);
    const valid =
      name !== "" && isIPv4(ip) && /^\d+$/.test(port) && portNumber > 0 && portNumber < 65_536;
    if (!valid || rest.length > 0)
      throw new Error(`invalid backend ${JSON.stringify(line)} (expected NAME IP PORT)`);
    return { name, ip, port: portNumber };
  });
}
