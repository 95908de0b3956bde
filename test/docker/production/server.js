// The application that the site's timeouts are made for: a node:cluster primary with two workers. It logs
// to stderr, as "gossipd run" does, so that the container's log has the lines of both in order.
const cluster = require("node:cluster");
const { randomUUID } = require("node:crypto");
const { createServer } = require("node:http");
const { hostname } = require("node:os");

const requestMillis = 30_000;
const shutdownMillis = Number(process.env.SHUTDOWN_MILLIS);

const sessions = new Set();
const log = (line) => process.stderr.write(`${line}\n`);

function respond(request, response) {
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
}

if (cluster.isPrimary) {
  const workers = [cluster.fork(), cluster.fork()];
  // As in many applications, a second signal ends the process immediately.
  process.once("SIGTERM", () => {
    for (const worker of workers) worker.send("stop");
  });
} else {
  // A worker has no signal handler, so it cleans up only if its primary stops it.
  process.once("message", () => {
    log("shutdown started");
    server.close();
    setTimeout(() => {
      log("shutdown finished");
      process.exit(0);
    }, shutdownMillis);
  });
  const server = createServer(respond).listen(8080);
  server.once("request", ({ url }) => log(`first request: ${url}`));
}
