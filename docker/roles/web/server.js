import { createHash, randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { hostname } from "node:os";
import { Images } from "./database.js";
import { detectImageType } from "./image-type.js";

const maxImageBytes = 2 * 1024 * 1024;

/** Maximum total size of the uploads waiting for the database. Further uploads get a 503. */
const maxWaitingBytes = 64 * 1024 * 1024;

const images = new Images({ writeUrl: process.env.WRITE_URL, readUrl: process.env.READ_URL });
const page = await readFile(new URL("page.html", import.meta.url));
let waitingBytes = 0;
let stored = 0;

const server = createServer((request, response) => {
  response.setHeader("x-served-by", hostname());
  response.setHeader("x-content-type-options", "nosniff");
  handleRequest(request, response).catch((error) => {
    log(`${request.method} ${request.url}: ${error.message}`);
    if (!response.headersSent) sendError(response, 503, "database unavailable");
    else response.destroy();
  });
});

async function handleRequest(request, response) {
  const [path] = request.url.split("?", 1);
  const id = /^\/images\/([0-9a-f-]{36})$/.exec(path)?.[1];
  if (request.method === "POST" && path === "/images") return await upload(request, response);
  if (request.method !== "GET" && request.method !== "HEAD") {
    return sendError(response, 405, "method not allowed");
  }
  if (id !== undefined) return await sendImage(id, response);
  if (path === "/") return send(response, 200, "text/html; charset=utf-8", page);
  if (path === "/images") return sendJson(response, 200, await images.newest(50));
  // The health check ignores the database, because requests wait for a primary during a failover.
  if (path === "/health") return sendJson(response, 200, { status: "ok" });
  if (path === "/status") {
    return sendJson(response, 200, { stored, waitingBytes, retries: images.retries });
  }
  sendError(response, 404, "not found");
}

async function upload(request, response) {
  const length = Number(request.headers["content-length"] ?? Number.NaN);
  if (!Number.isSafeInteger(length)) return sendError(response, 411, "Content-Length is required");
  if (length > maxImageBytes)
    return sendError(response, 413, `image exceeds ${maxImageBytes} bytes`);
  if (waitingBytes + length > maxWaitingBytes) {
    response.setHeader("retry-after", "2");
    return sendError(response, 503, "too many pending uploads");
  }
  waitingBytes += length;
  try {
    const bytes = Buffer.concat(await request.toArray());
    const type = detectImageType(bytes);
    if (type === undefined)
      return sendError(response, 415, "expected a PNG, JPEG, GIF or WebP image");
    const id = randomUUID();
    const storedBy = await images.store({ id, type, bytes });
    stored += 1;
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    response.setHeader("location", `/images/${id}`);
    sendJson(response, 201, { id, type, bytes: bytes.length, sha256, storedBy });
  } finally {
    waitingBytes -= length;
  }
}

async function sendImage(id, response) {
  const image = await images.find(id);
  if (image === undefined) return sendError(response, 404, "image not found");
  // Prevent uploaded content from running scripts in this origin.
  response.setHeader("content-security-policy", "default-src 'none'; sandbox");
  response.setHeader("cache-control", "public, max-age=31536000, immutable");
  send(response, 200, image.type, image.bytes);
}

function sendError(response, status, reason) {
  // The connection cannot be reused if part of the request body is unread.
  if (!response.req.complete) response.setHeader("connection", "close");
  sendJson(response, status, { error: reason });
}

function sendJson(response, status, value) {
  send(response, status, "application/json", `${JSON.stringify(value)}\n`);
}

function send(response, status, type, body) {
  response.writeHead(status, { "content-type": type, "content-length": Buffer.byteLength(body) });
  response.end(response.req.method === "HEAD" ? undefined : body);
}

function log(line) {
  process.stderr.write(`${line}\n`);
}

process.once("SIGTERM", async () => {
  await new Promise((closed) => {
    server.close(closed);
    server.closeIdleConnections();
  });
  await images.close();
});

for (;;) {
  try {
    await images.prepare();
    break;
  } catch (error) {
    log(`waiting for a primary: ${error.message}`);
  }
}
server.listen(3000);
