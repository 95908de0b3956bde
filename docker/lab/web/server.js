import { writeSync } from "node:fs";
import { createServer, get } from "node:http";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

// The lab's demo application, which responds with its host name and is unaware of gossipd.
// `/?ms=2000` delays the response, to show what happens to in-flight requests. `/?count` also calls
// the counter service by its DNS name.

const host = hostname();
let answered = 0;

const server = createServer(async (request, response) => {
  request.resume();
  const { searchParams } = new URL(request.url ?? "/", "http://web");
  await sleep(Math.min(Number(searchParams.get("ms")) || 0, 30_000));
  answered += 1;
  response.setHeader("content-type", "application/json");
  response.setHeader("x-served-by", host);
  const { COUNTER } = process.env;
  const counter = COUNTER && searchParams.has("count") ? await fetchCounter(COUNTER) : undefined;
  const body = { message: "Hello from a container", host, answered, counter };
  response.end(`${JSON.stringify(body)}\n`);
});

// The host name resolves to all ready members. Node.js looks it up for each connection and tries
// the next address if one is unreachable.
function fetchCounter(url) {
  return new Promise((resolve) => {
    const request = get(url, { agent: false, timeout: 2_000 }, async (response) => {
      const [{ host, answered }] = (await response.toArray()).map((part) => JSON.parse(part));
      resolve({ host, answered });
    });
    request.once("timeout", () => request.destroy());
    request.once("error", ({ message }) => resolve({ error: message }));
  });
}

server.listen(3000, () => {
  // s6 readiness notification: write a newline to the configured file descriptor.
  const { READY_FD } = process.env;
  if (READY_FD !== undefined) writeSync(Number(READY_FD), "\n");
});

// On `docker stop`, SIGTERM arrives after the server was drained. Finish in-flight requests and
// exit.
process.once("SIGTERM", () => server.close());
