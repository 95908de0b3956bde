import { createHash } from "node:crypto";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * Usage: `web-server.js NAME IP PORT`
 *
 * A test backend that returns its name in a header and in the body.
 *
 * - `/`: responds immediately.
 * - `/slow?ms=300`: responds after a delay.
 * - `/download?ms=2000&bytes=1000000`: streams `bytes` over `ms`.
 * - `/held`: sends the first byte immediately and the rest after `/release`.
 *   With `?chunked`, the response has no Content-Length.
 * - `/inspect`: returns the request's headers and the size of its body as JSON.
 * - `/reset`: closes the connection without a response.
 * - `/root-status?code=404`: sets the status of later responses to `/` (not counted).
 * - `/release`: completes all held responses (not counted).
 * - `/health`: target of the proxy's health checks (not counted).
 * - `/count`: returns {@link RequestCounts} (not counted).
 * - A WebSocket handshake on any path: switches protocols and echoes every byte (not counted).
 *
 * The keep-alive timeout is longer than any proxy's, so this side never closes a connection just as
 * the proxy reuses it. On SIGTERM, the server stops accepting connections and finishes the requests
 * in flight.
 */
const [name = "", ip = "", port = ""] = process.argv.slice(2);

/** The JSON response of `/count`. */
export interface RequestCounts {
  readonly arrived: number;
  readonly answered: number;
  /** Arrival time of the last request in epoch ms, or 0 if there was none. */
  readonly last: number;
}

const counts = { arrived: 0, answered: 0, last: 0 };

let rootStatus = 200;

/** Each function completes one held response. */
const held: (() => void)[] = [];

/** Number of writes per second during a download. */
const chunksPerSecond = 20;

const server = createServer({ keepAliveTimeout: 75_000 }, (request, response) => {
  let bodyBytes = 0;
  request.on("data", (chunk: Buffer) => {
    bodyBytes += chunk.length;
  });
  request.once("end", () => {
    handleRequest(request, response, bodyBytes).catch(() => response.destroy());
  });
});

server.on("upgrade", ({ headers }, socket) => {
  socket.on("error", () => socket.destroy());
  // HAProxy verifies this header (RFC 6455, section 4.2.2).
  const accept = createHash("sha1")
    .update(`${headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`)
    .digest("base64");
  socket.write(
    `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}\r\n\r\n`,
  );
  socket.pipe(socket);
});

async function handleRequest(
  request: IncomingMessage,
  response: ServerResponse,
  bodyBytes: number,
): Promise<void> {
  const { pathname, searchParams } = new URL(request.url ?? "/", "http://host");
  response.setHeader("x-served-by", name);
  if (!server.listening) response.setHeader("connection", "close");
  if (pathname === "/health") {
    response.end("well\n");
    return;
  }
  if (pathname === "/count") {
    response.end(`${JSON.stringify(counts satisfies RequestCounts)}\n`);
    return;
  }
  if (pathname === "/release") {
    for (const release of held.splice(0)) release();
    response.end();
    return;
  }
  if (pathname === "/root-status") {
    rootStatus = Number(searchParams.get("code"));
    response.end();
    return;
  }
  if (pathname === "/") response.statusCode = rootStatus;
  counts.arrived += 1;
  counts.last = Date.now();
  const millis = Number(searchParams.get("ms") ?? 0);
  if (pathname === "/download") {
    await download(response, millis, Number(searchParams.get("bytes") ?? 0));
  } else if (pathname === "/inspect") {
    response.end(JSON.stringify({ headers: request.headers, bodyBytes }));
  } else if (pathname === "/reset") {
    request.socket.destroy();
  } else if (pathname === "/held") {
    if (!searchParams.has("chunked")) response.setHeader("content-length", 2);
    response.write(".");
    await new Promise<void>((resolve) => held.push(resolve));
    response.end(".");
  } else {
    if (millis > 0) await sleep(millis);
    if (!server.listening) response.setHeader("connection", "close");
    response.end(`${name}\n`);
  }
  counts.answered += 1;
}

async function download(response: ServerResponse, millis: number, bytes: number): Promise<void> {
  const chunkCount = Math.max(1, Math.round((chunksPerSecond * millis) / 1_000));
  const chunk = Buffer.alloc(Math.ceil(bytes / chunkCount), ".");
  response.setHeader("content-length", bytes);
  for (let sent = 0; sent < bytes; sent += chunk.length) {
    if (response.destroyed) return;
    response.write(chunk.subarray(0, bytes - sent));
    await sleep(millis / chunkCount);
  }
  response.end();
}

server.listen(Number(port), ip, () => process.stdout.write("listening\n"));
process.once("SIGTERM", () => server.close(() => process.exit(0)));
