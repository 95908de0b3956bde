import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startHaproxy } from "../haproxy/helpers.ts";
import { HttpConnection } from "../support/http-connection.ts";
import { Nginx } from "../support/nginx.ts";

const readSample = (name: string) => readFileSync(join(packageRoot, "handlers/lb", name), "utf8");

const proxies = {
  haproxy: (origin: string) =>
    startHaproxy({
      renderConfig: ({ ip, port, stateFile, statsSocket }) =>
        readSample("haproxy.cfg")
          // On some hosts, HAProxy keeps no idle connections if this limit is set.
          .replace(/maxconn \d+/, "")
          .replace("/run/haproxy/admin.sock", statsSocket)
          .replace("/run/haproxy/server-states", stateFile)
          .replace("bind :80", `bind ${ip}:${port}`)
          .replace("# gossipd begin web", `server app ${origin}`),
    }),
  async nginx(origin: string) {
    const nginx = await Nginx.start({
      ip: freshIp(),
      renderConfig: ({ config, generationPort, ip, port }) =>
        readSample("nginx.conf")
          .replace(/\/run|\/var\/log\/nginx/g, dirname(config))
          .replace("listen 80;", `listen ${ip}:${port};`)
          .replace("listen 127.0.0.1:8081", `listen ${ip}:${generationPort}`)
          .replace("127.0.0.1:1 down", origin),
    });
    onTestFinished(() => nginx.stop());
    return nginx;
  },
};

test.skipIf(missingPrograms("haproxy", "nginx").length > 0).for(Object.entries(proxies))(
  "the %s sample leaves no connection for a default Node.js server to time out",
  async ([, start]) => {
    const ip = freshIp();
    const events: string[] = [];
    const server = createServer(({ method, socket }, response) => {
      if (method === "POST")
        for (const name of ["timeout", "close"]) socket.on(name, () => events.push(name));
      response.end();
    }).listen(8080, ip);
    onTestFinished(() => void server.close().closeAllConnections());
    await once(server, "listening");
    const client = new HttpConnection((await start(`${ip}:8080`)).target);
    onTestFinished(() => client.destroy());
    await client.send({ method: "POST", path: "/", host: "test", keepAlive: true }, 20_000);
    await eventually("the connection is closed", () => events.includes("close"));
    expect(events).toEqual(["close"]);
  },
);
