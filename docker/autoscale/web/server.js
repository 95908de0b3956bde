import { createServer } from "node:http";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

// A demo service that is easy to saturate: each request simulates a 200 ms backend call.

const host = hostname();
const delayMillis = 200;

const server = createServer({ keepAliveTimeout: 75_000 }, async (request, response) => {
  request.resume();
  // Health checks skip the delay.
  if (request.url !== "/healthz") await sleep(delayMillis);
  response.setHeader("content-type", "text/plain");
  response.setHeader("x-served-by", host);
  response.end(`${host}\n`);
});

server.listen(8080);

// On `docker stop`, SIGTERM arrives after the server was drained. Finish in-flight requests and
// exit.
process.once("SIGTERM", () => server.close());
