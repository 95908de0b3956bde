// Usage: application.js NAME IP PORT WORK_MILLIS
//
// A web application with one worker, so health checks wait in the same queue as other requests.
// `/fault?status=503&delay=1200` sets the status of later responses, and how long each then waits for a
// database without occupying the worker. `stall=18000` blocks the worker for that long. `/pid` returns the
// process ID.
import { createServer } from "node:http";

const [name = "", ip, port, workMillis] = process.argv.slice(2);

let fault = new URLSearchParams();
let workerFreeAt = 0;

createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url ?? "/", "http://host");
  if (pathname === "/pid") {
    response.end(String(process.pid));
  } else if (pathname === "/fault") {
    fault = searchParams;
    workerFreeAt = Math.max(workerFreeAt, performance.now() + Number(fault.get("stall") ?? 0));
    response.end();
  } else {
    const now = performance.now();
    workerFreeAt = Math.max(workerFreeAt, now) + Number(workMillis);
    response.statusCode = Number(fault.get("status") ?? 200);
    response.setHeader("x-served-by", name);
    setTimeout(() => response.end(name), workerFreeAt - now + Number(fault.get("delay") ?? 0));
  }
}).listen(Number(port), ip);
