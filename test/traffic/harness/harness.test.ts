import { expect, onTestFinished, test } from "vitest";
import { freshIp } from "../../support/harness/loopback.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { Haproxy } from "../support/haproxy.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { Nginx, recommendedNginxConfig } from "../support/nginx.ts";
import { WebProcess } from "../support/web-process.ts";
import { startLoad } from "./start-load.ts";

const host = freshIp();

test.skipIf(missingPrograms("haproxy", "nginx").length > 0).for(["haproxy", "nginx"] as const)(
  "the load test harness delivers and counts requests from every client type through %s",
  async (kind) => {
    const web = await WebProcess.start({ name: "web1", ip: host });
    onTestFinished(() => web.child.kill());
    const proxy =
      kind === "haproxy"
        ? await Haproxy.start({
            ip: host,
            renderConfig: ({ statsSocket, ip, port }) => `global
    stats socket ${statsSocket} level admin
defaults
    mode http
    timeout connect 1s
    timeout client 5s
    timeout server 5s
frontend users
    bind ${ip}:${port}
    default_backend web
backend web
    server web1 ${web.address}
`,
          })
        : await Nginx.start({
            ip: host,
            renderConfig: (layout) =>
              recommendedNginxConfig(layout).replace(/server .* down;/, `server ${web.address};`),
          });
    onTestFinished(() => proxy.stop());
    const clients = { fresh: 1, kept: 1, post: 1, freshPost: 1, slow: 1, slowPost: 1, download: 1 };
    const load = startLoad({ target: proxy.target, clients, rate: 100 });
    await load.waitForRequests(120);
    const report = await load.stop();
    expect(report.lost, formatLoadReport(report)).toEqual([]);
    expect(Object.keys(report.latency).sort()).toEqual(Object.keys(clients).sort());
    expect(report.servers.web1?.count).toBe(report.succeeded);
    expect(report.latency.slow?.p50).toBeGreaterThanOrEqual(300);
    expect(report.latency.download?.p50).toBeGreaterThanOrEqual(1_900);
    expect(await web.fetchRequestCounts()).toMatchObject({ arrived: report.total });
  },
);
