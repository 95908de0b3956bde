// Stops a unit that has the guide's drop-in and no stop setting.
import { expect, test } from "vitest";
import { Cluster } from "./cluster.ts";

/**
 * On SIGTERM, the primary stops its worker, and then cleans up until /run/done exists. A signal would
 * kill the worker, and a second one the primary.
 */
const application = `#!/usr/lib/gossipd/node
const cluster = require("node:cluster");
const { existsSync, writeFileSync } = require("node:fs");
if (cluster.isPrimary) {
  cluster.fork().on("exit", (status, signal) => writeFileSync("/run/worker-exit", String(signal ?? status)));
  process.once("SIGTERM", () => cluster.disconnect());
  setInterval(() => existsSync("/run/done") && process.exit(), 100);
} else require("node:http").createServer((_, response) => response.end()).listen(8080);`;

async function startUnit(settings: string): Promise<Cluster> {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  await machine.write("/opt/app/server", application);
  await machine.write(
    "/etc/systemd/system/app.service",
    `[Service]\nExecStart=/opt/app/server\n${settings}`,
  );
  await machine.run("chmod +x /opt/app/server; systemctl daemon-reload");
  await machine.follow("systemd", "An existing unit");
  await cluster.waitForMachine("alive", "ready");
  return cluster;
}

test("a slow clean-up outlasts the leave and a repeated SIGTERM, and the primary stops its worker", async () => {
  const cluster = await startUnit("TimeoutStopSec=1h");
  const { machine } = cluster;
  await machine.run("systemctl stop --no-block app");
  await cluster.waitForMachine("left");
  await machine.run("systemctl kill --kill-whom=main app");
  await machine.waitFor("[ $(journalctl --unit=app | grep -c 'Caught signal') = 2 ]");
  expect(await machine.show("app", "ActiveState")).toBe("deactivating");

  await machine.run("touch /run/done; systemctl stop app");
  expect(await machine.show("app", "Result")).toBe("success");
  expect(await machine.run("cat /run/worker-exit")).toBe("0");
  await machine.waitFor("journalctl --unit=app | grep 'clean=true'");
});

test("systemd kills an application that does not stop, after its member has left", async () => {
  const cluster = await startUnit("TimeoutStopSec=20");
  await cluster.machine.run("systemctl stop app");
  expect(await cluster.machine.show("app", "Result")).toBe("timeout");
  await cluster.waitForMachine("left");
});

test("an application whose watchdog expires does not get the whole grace period", async () => {
  const cluster = await startUnit("TimeoutStopSec=1h\nWatchdogSec=20");
  await cluster.waitForMachine("left");
  await cluster.machine.waitFor("systemctl is-failed app");
  expect(await cluster.machine.show("app", "Result")).toBe("watchdog");
});
