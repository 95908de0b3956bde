// A primary and a worker. On SIGTERM or SIGINT, the primary lets the worker finish its requests, and then
// cleans up for CLEAN_UP_SECONDS. A signal would kill the worker, and a second one the primary.
// A request for /N takes N seconds. Its headers are sent at once.
const cluster = require("node:cluster");
const { readFileSync } = require("node:fs");
const { createServer } = require("node:http");
const { hostname } = require("node:os");

process.stdout.write(`OOM score ${readFileSync("/proc/self/oom_score_adj")}`);

function stop(signal) {
  process.stdout.write(`stopping on ${signal}\n`);
  const cleanUpTime = 1_000 * (process.env.CLEAN_UP_SECONDS ?? 0);
  cluster.disconnect(() => setTimeout(() => process.stdout.write("cleaned up\n"), cleanUpTime));
}

if (cluster.isPrimary) {
  cluster.fork();
  process.once("SIGTERM", stop).once("SIGINT", stop);
} else {
  createServer((request, response) => {
    response.writeHead(200, { "x-served-by": hostname(), connection: "close" }).flushHeaders();
    setTimeout(() => response.end("done"), 1_000 * (Number(request.url.slice(1)) || 0));
  }).listen(8080);
}
