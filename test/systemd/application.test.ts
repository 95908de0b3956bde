import { expect, test } from "vitest";
import { Cluster } from "./cluster.ts";
import type { Machine } from "./machine.ts";

/** Like sd_watchdog_enabled(3), the application ignores a watchdog that is meant for another PID. */
const application = `#!/usr/lib/gossipd/node
const { execFile } = require("node:child_process");
const { existsSync, writeFileSync } = require("node:fs");
writeFileSync("/run/app.pid", String(process.pid));
const { WATCHDOG_PID = process.pid } = process.env;
const notify = (message) => execFile("systemd-notify", [message], () => {});
require("node:http").createServer((_, response) => response.end()).listen(8080, () => notify("READY=1"));
if (Number(WATCHDOG_PID) === process.pid) setInterval(() => existsSync("/run/hang") || notify("WATCHDOG=1"), 500);`;

const healthOnlyApplication = `#!/usr/lib/gossipd/node
require("node:http").createServer(({ url }, response) => response.writeHead(url === "/health" ? 200 : 500).end()).listen(8080);`;

async function installApplication(machine: Machine, settings: string, source = application) {
  await machine.write("/opt/app/server", source);
  await machine.write(
    "/etc/systemd/system/app.service",
    `[Service]\nExecStart=/opt/app/server\n${settings}`,
  );
  await machine.run("chmod +x /opt/app/server; systemctl daemon-reload");
}

test("one unit: keeps Type=notify and the watchdog working, and leaves at shutdown", async () => {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  await installApplication(machine, "Type=notify\nWatchdogSec=10");
  await machine.follow("systemd", "An existing unit");
  await cluster.waitForMachine("alive", "ready");
  const fedAt = await machine.show("app", "WatchdogTimestampMonotonic");
  await machine.waitFor(
    `[ $(systemctl show --value -p WatchdogTimestampMonotonic app) != ${fedAt} ]`,
  );

  await machine.run("touch /run/hang");
  await cluster.waitForMachine("left");
  await machine.waitFor("systemctl is-failed app");
  expect(await machine.show("app", "Result")).toBe("watchdog");

  await machine.run("rm /run/hang; systemctl start app");
  await cluster.waitForMachine("alive", "ready");
  await machine.try("systemctl poweroff");
  await cluster.waitForMachine("left");
});

test("one unit: a check in app.env replaces that of the drop-in", async () => {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  await installApplication(machine, "", healthOnlyApplication);
  await machine.write("/etc/gossipd/app.env", "GOSSIPD_CHECK_HTTP=8080/health");
  await machine.follow("systemd", "An existing unit");
  await cluster.waitForMachine("alive", "ready");
  expect((await machine.try("gossipd health")).code).toBe(0);
});

test.for([
  "ExecStop=sh -c 'kill $$(cat /run/app.pid)'",
  "KillSignal=SIGQUIT",
  "RestartKillSignal=SIGQUIT",
  "SendSIGHUP=yes",
])(
  "one unit: the application serves during the drain although its unit has %s",
  async (setting) => {
    const cluster = await Cluster.create();
    const { machine } = cluster;
    await installApplication(machine, `${setting}\nEnvironment=GOSSIPD_STOP_DELAY=1h`);
    await machine.follow("systemd", "An existing unit");
    await cluster.waitForMachine("alive", "ready");
    const verb = setting.startsWith("Restart") ? "restart" : "stop";
    await machine.run(`systemctl ${verb} --no-block app`);
    await cluster.waitForMachine("alive", "draining");
    await machine.run("curl -fsS 127.0.0.1:8080");
  },
);

test("one unit: an unprivileged application keeps a rotated key", async () => {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  await installApplication(machine, "User=www-data");
  await machine.run("install -o www-data /dev/null /run/app.pid");
  await machine.follow("systemd", "An existing unit");
  await cluster.waitForMachine("alive", "ready");
  await cluster.rotateKeyAndRestart("app");
});

test("two units: the member leaves before the application stops, and starts with it", async () => {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  await installApplication(machine, "");
  await machine.run("systemctl start app");
  await machine.follow("systemd", "Two units");
  await cluster.waitForMachine("alive", "ready");
  await machine.run("systemctl stop app");
  await cluster.waitForMachine("left");
  const agentStopped = await machine.show("gossipd", "InactiveEnterTimestampMonotonic");
  const appSignalled = await machine.show("app", "ActiveExitTimestampMonotonic");
  expect(Number(agentStopped)).toBeGreaterThan(0);
  expect(Number(appSignalled)).toBeGreaterThan(Number(agentStopped));

  await machine.run("systemctl start app");
  await cluster.waitForMachine("alive");
  await machine.try("systemctl poweroff");
  await cluster.waitForMachine("left");
});
