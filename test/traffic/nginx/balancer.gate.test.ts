import { describe, expect, onTestFinished, test } from "vitest";
import { freshIp } from "../../support/harness/loopback.ts";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { InProcessBalancer, type NamedMember } from "../harness/in-process-balancer.ts";
import { startLoad } from "../harness/start-load.ts";
import { formatLoadReport, type LoadReport } from "../support/load-recorder.ts";
import { Nginx } from "../support/nginx.ts";
import { isFullRun } from "../support/size.ts";
import { WebProcess } from "../support/web-process.ts";
import { makeServer, NginxDriverHarness, nginxWithGeneration } from "./driver-harness.ts";

const ip = freshIp();

function printReport(label: string, report: LoadReport): void {
  process.stdout.write(`${label}: ${formatLoadReport(report)}\n`);
}

async function startWebServers(count: number): Promise<WebProcess[]> {
  const names = Array.from({ length: count }, (_, index) => `web${index + 1}`);
  const started = await Promise.all(names.map((name) => WebProcess.start({ name, ip })));
  onTestFinished(async () => {
    await Promise.all(started.map(({ child }) => child.kill()));
  });
  return started;
}

function countReloads(nginx: Nginx): number {
  return nginx.log.split("signal 1 (SIGHUP) received from").length - 1;
}

const draining = (member: NamedMember): NamedMember => ({ ...member, tags: { state: "draining" } });

describe.skipIf(missingPrograms("nginx").length > 0)("nginx under load", () => {
  test("loses no requests when each server stops as soon as its drain is acknowledged", async () => {
    const nginx = await Nginx.start({
      ip,
      // Keep-alive is off because its losses on reload are measured in the next test.
      renderConfig: (layout) =>
        nginxWithGeneration(layout).replace("http {", "http {\n    keepalive_timeout 0;"),
    });
    onTestFinished(() => nginx.stop());
    const { config, generationPort } = nginx.layout;
    const managed = await InProcessBalancer.open({
      config,
      kind: "nginx",
      generation: `http://${ip}:${generationPort}/generation`,
    });
    const rounds = isFullRun ? 20 : 4;
    const members = await startWebServers(rounds + 2);
    let remaining: NamedMember[] = members.map(({ name, port }) => ({ name, ip, port }));
    managed.setMembers(remaining);
    await managed.waitForSync();
    const clients = { freshPost: 4, fresh: 4, slowPost: 4 };
    const load = startLoad({ target: nginx.target, clients, rate: 200 });
    const waits: number[] = [];
    for (const leaver of members.slice(0, rounds)) {
      await load.waitForRequests(40);
      managed.setMembers(
        remaining.map((member) => (member.name === leaver.name ? draining(member) : member)),
      );
      const startedAt = performance.now();
      await timeUntil(
        `${leaver.name} is out`,
        () => managed.balancer.drainStatus(leaver.name).every(({ state }) => state === "out"),
        { last: () => [managed.balancer.drainStatus(leaver.name), managed.status] },
      );
      waits.push(Math.round(performance.now() - startedAt));
      await leaver.child.kill();
      remaining = remaining.filter(({ name }) => name !== leaver.name);
      managed.setMembers(remaining);
      await managed.waitForSync();
    }
    await load.waitForRequests(40);
    const report = await load.stop();
    printReport(
      `${rounds} leaves through nginx, acknowledged after ${waits.join(", ")} ms`,
      report,
    );
    expect(report.lost).toEqual([]);
  });

  test("reloads once per pool change and drops only idle keep-alive connections, as a manual reload does", async () => {
    const managed = await NginxDriverHarness.start({ ip });
    const [web1, web2] = await startWebServers(2);
    if (web1 === undefined || web2 === undefined) throw new Error("no web servers");
    const pools = [web1, web2].map(({ port }) => [makeServer("web", ip, port)]);
    await managed.apply(pools[0] ?? []);
    const reloads = isFullRun ? 20 : 6;
    const reloadsBefore = countReloads(managed.nginx);
    const losses = { byHand: 0, byChange: 0 };
    const load = startLoad({
      target: managed.nginx.target,
      clients: { kept: 32, post: 32 },
      rate: 800,
    });
    // Alternate between the two, so that both see the same machine noise.
    for (let round = 0; round < reloads; round += 1) {
      for (const trigger of ["byHand", "byChange"] as const) {
        await load.waitForRequests(200);
        const before = load.lost;
        if (trigger === "byHand") {
          const { process } = await managed.proxy.observe();
          managed.nginx.child.signal("SIGHUP");
          await timeUntil(
            "it is done",
            async () => (await managed.proxy.observe()).process !== process,
          );
        } else await managed.apply(pools[(round + 1) % 2] ?? []);
        await load.waitForRequests(100);
        losses[trigger] += load.lost - before;
      }
    }
    const report = await load.stop();
    printReport(
      `2 * ${reloads} reloads of nginx: by hand ${losses.byHand} lost, by changes ${losses.byChange} lost`,
      report,
    );
    expect(
      report.lost.filter(({ failure }) => failure !== "reused" && failure !== "write"),
    ).toEqual([]);
    // The number of idle connections that a reload hits is random, so only assert that each change
    // causes exactly one reload.
    expect(countReloads(managed.nginx) - reloadsBefore).toBe(2 * reloads);
  });

  test("reloads at most once per reload_gap regardless of how often the pool changes", async () => {
    const nginx = await Nginx.start({ ip, renderConfig: nginxWithGeneration });
    onTestFinished(() => nginx.stop());
    const gap = 1;
    const governor = { reload_gap: `${gap}s` };
    const managed = await InProcessBalancer.open({
      config: nginx.layout.config,
      kind: "nginx",
      governor,
    });
    const startedAt = performance.now();
    for (let change = 0; change < 30; change += 1) {
      const members = [9_000, 9_001 + (change % 2)];
      managed.setMembers(members.map((port) => ({ name: `web${port}`, ip, port })));
      await timeUntil("it is time for the next change", () => {
        return performance.now() > startedAt + 100 * (change + 1);
      });
    }
    await managed.waitForSync();
    const seconds = (performance.now() - startedAt) / 1_000;
    const reloads = countReloads(nginx);
    process.stdout.write(`30 changes in ${seconds.toFixed(1)} s: ${reloads} reloads\n`);
    expect(reloads).toBeGreaterThan(0);
    expect(reloads).toBeLessThanOrEqual(1 + Math.ceil(seconds / gap));
  });

  test("reports in the status that nginx is not running and recovers when it starts", async () => {
    const nginx = await Nginx.prepare({ ip, renderConfig: nginxWithGeneration });
    onTestFinished(() => nginx.stop());
    const [web] = await startWebServers(1);
    if (web === undefined) throw new Error("no web server");
    const managed = await InProcessBalancer.open({ config: nginx.layout.config, kind: "nginx" });
    managed.setMembers([{ name: "web1", ip, port: web.port }]);
    await managed.waitForFailure("nginx is not running: no PID found in");
    await nginx.run();
    await managed.waitForSync();
    const load = startLoad({ target: nginx.target, clients: { fresh: 2 }, rate: 100 });
    await load.waitForRequests(20);
    expect((await load.stop()).losses).toEqual({});
    await nginx.child.stop();
    await managed.waitForFailure("nginx is not running");
    await nginx.run();
    await managed.waitForSync();
  });
});
