#!/usr/bin/env node
// Usage: cache_server --config FILE --node-id NAME --data-dir DIRECTORY
//
// A minimal HTTP key-value cache. PUT, GET and DELETE /KEY store, return and delete a value. GET /
// identifies the node, and GET /health is the health check. The server prints an error to stderr
// and exits if its config file or one of its directories is missing.
import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { parseArgs } from "node:util";

function fail(message) {
  process.stderr.write(`cache_server: ${message}\n`);
  process.exit(1);
}

/** Larger values are rejected. Above `maxEntries`, the oldest entries are evicted. */
const maxBytes = 1024 * 1024;
let maxEntries = 10_000;

const { values: options } = parseArgs({
  options: Object.fromEntries(
    ["config", "node-id", "data-dir"].map((name) => [name, { type: "string" }]),
  ),
});
const { config, "node-id": node, "data-dir": dataDir } = options;
if (!existsSync(config)) fail(`cannot open ${config}`);
const settings = new Map(
  [...readFileSync(config, "utf8").matchAll(/^ *(\w+): *"?([^"#\n]+?)"? *(?:#.*)?$/gm)].map(
    ([, key, value]) => [key, value],
  ),
);
const walDir = settings.get("wal_directory");
for (const directory of [dataDir, walDir]) {
  if (!existsSync(directory)) fail(`cannot use ${directory}: no such directory`);
}
maxEntries = Number(settings.get("max_entries") ?? maxEntries);

// Restore the snapshot from the last clean shutdown, then replay the write-ahead log.
const snapshot = join(dataDir, "values.json");
const wal = join(walDir, "changes.jsonl");
const values = new Map(existsSync(snapshot) ? JSON.parse(readFileSync(snapshot, "utf8")) : []);
for (const line of existsSync(wal) ? readFileSync(wal, "utf8").split("\n") : []) {
  if (line.endsWith("]")) applyChange(...JSON.parse(line));
}

function applyChange(key, value) {
  values.delete(key);
  if (value !== null) values.set(key, value);
  if (values.size > maxEntries) values.delete(values.keys().next().value);
}

function commitChange(key, value) {
  applyChange(key, value);
  appendFileSync(wal, `${JSON.stringify([key, value])}\n`);
}

const server = createServer({ keepAliveTimeout: 75_000 }, (request, response) => {
  const chunks = [];
  let length = 0;
  request.on("data", (chunk) => {
    length += chunk.length;
    if (length <= maxBytes) chunks.push(chunk);
  });
  request.on("end", () => {
    const [status, body] = handleRequest(request, Buffer.concat(chunks).toString("base64"), length);
    response.writeHead(status, { "x-served-by": node, "content-length": body.length });
    response.end(request.method === "HEAD" ? undefined : body);
  });
});

function handleRequest({ method, url }, body, length) {
  if (url === "/health") return [200, "ok\n"];
  if (url === "/") return [200, `${node}: ${values.size} values\n`];
  if (method === "PUT") {
    if (length > maxBytes) return [413, "value exceeds 1 MB\n"];
    commitChange(url, body);
    return [201, "stored\n"];
  }
  if (method === "DELETE") {
    commitChange(url, null);
    return [200, "deleted\n"];
  }
  if (method !== "GET" && method !== "HEAD")
    return [405, "method not allowed; use GET, PUT or DELETE\n"];
  const value = values.get(url);
  return value === undefined ? [404, "not found\n"] : [200, Buffer.from(value, "base64")];
}

server.on("error", (error) => fail(error.message));
server.listen(Number(settings.get("listen_port")), "0.0.0.0");
process.on("SIGTERM", () => {
  server.close(() => {
    writeFileSync(snapshot, JSON.stringify([...values]));
    writeFileSync(wal, "");
    process.exit(0);
  });
  server.closeIdleConnections();
});
