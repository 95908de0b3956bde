// The application that docs/production.md describes. It logs to stderr, as "gossipd run" does, so that
// the container's log has the lines of both in order.
const { randomUUID } = require("node:crypto");
const { createServer } = require("node:http");
const { hostname } = require("node:os");

const requestMillis = 30_000;
const shutdownMillis = 10_000;

const sessions = new Set();
const log = (line) => process.stderr.write(`${line}\n`);

const server = createServer((request, response) => {
  if (request.url === "/health") return response.end();
  if (request.headers.cookie === undefined) {
    const id = randomUUID();
    sessions.add(id);
    response.setHeader("set-cookie", `session=${id}`);
  }
  response.setHeader("x-served-by", hostname());
  if (request.url !== "/export") return response.end("well\n");
  log("export started");
  setTimeout(() => {
    log("export finished");
    response.end("exported\n");
  }, requestMillis);
}).listen(8080);

server.once("request", ({ url }) => log(`first request: ${url}`));

// As in many applications, a second signal ends the process immediately.
process.once("SIGTERM", () => {
  log("shutdown started");
  server.close();
  setTimeout(() => {
    log("shutdown finished");
    process.exit(0);
  }, shutdownMillis);
});
