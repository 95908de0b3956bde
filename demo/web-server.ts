import { createServer, type Server } from "node:http";
import type { Millis } from "../src/base/units.ts";

/** Artificial response delay, so that some requests are always in flight. */
const workMillis: Millis = 5;

/**
 * Creates a web node's server, which responds to every request with the node's name.
 *
 * Its keep-alive timeout is longer than any balancer's, so it never closes an idle connection just
 * as the balancer reuses it.
 */
export function createWebServer(name: string): Server {
  const server = createServer({ keepAliveTimeout: 75_000 }, (request, response) => {
    request.resume();
    request.once("end", () => {
      setTimeout(() => {
        if (!server.listening) response.setHeader("connection", "close");
        response.writeHead(200, { "content-type": "text/plain" }).end(`${name}\n`);
      }, workMillis);
    });
  });
  return server;
}

/**
 * Entry point of `main.js web-server NAME IP PORT`. On SIGTERM it finishes in-flight requests and
 * exits.
 */
export function runWebServer(args: readonly string[]): void {
  const [name = "", ip = "", port = ""] = args;
  const server = createWebServer(name);
  server.listen(Number(port), ip, () => process.stdout.write("listening\n"));
  process.once("SIGTERM", () => server.close());
}
