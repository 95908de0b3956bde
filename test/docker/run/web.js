// A web server that answers with its container's name. If START_FILE is set, it listens only once that
// file exists. On SIGTERM it stops accepting connections and finishes the requests in flight.
const { existsSync } = require("node:fs");
const { createServer } = require("node:http");
const { hostname } = require("node:os");

const server = createServer({ keepAliveTimeout: 75_000 }, (_, response) => {
  response.writeHead(200, { "x-served-by": hostname() }).end("well\n");
});

function listenWhenAllowed() {
  const file = process.env.START_FILE;
  if (file === undefined || existsSync(file)) server.listen(8080);
  else setTimeout(listenWhenAllowed, 20);
}

listenWhenAllowed();
process.on("SIGTERM", () => server.close(() => process.exit(0)));
