// An application whose release is the text of the file "release". The names "crash" and "unready" select those faults.
// "errors" and "cut-off" pass the readiness check, but fail every other request, as any release does while /tmp/outage exists.
// It also fails its readiness check while /tmp/sick exists, and "warm-up" does so after 5 s, until /tmp/warm exists.
const { existsSync, readFileSync } = require("node:fs");
const { createServer } = require("node:http");

const release = process.env.RELEASE ?? readFileSync("release", "utf8");
if (release === "crash") throw new Error("this release is broken");

function isReady() {
  if (release === "warm-up") return process.uptime() < 5 || existsSync("/tmp/warm");
  return release !== "unready" && !existsSync("/tmp/sick");
}

const server = createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url, "http://localhost");
  response.setHeader("x-served-by", release);
  if (pathname === "/health") return response.writeHead(isReady() ? 200 : 503).end();
  if (release === "errors" || existsSync("/tmp/outage"))
    return response.writeHead(500).end(release);
  if (release === "cut-off") return response.write("half", () => response.destroy());
  if (pathname === "/headers") return response.end(JSON.stringify(request.headers));
  if (pathname === "/crash") process.exit(3);
  if (pathname === "/slow") process.stdout.write(`slow request of ${searchParams.get("ms")} ms\n`);
  setTimeout(() => response.end(release), Number(searchParams.get("ms")));
}).listen(8080);

server.on("upgrade", (_request, socket) => {
  socket.on("error", () => {});
  socket.write("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n");
  socket.pipe(socket);
});

process.once("SIGTERM", () => server.close());
