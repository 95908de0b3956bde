import { execFileSync } from "node:child_process";
import { readFileSync, statSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  handlersDir,
  type ListedMember,
  Sandbox,
  type ScriptResult,
} from "../../support/handlers/handler-sandbox.ts";
import {
  hostileMembers,
  membersWithHostileTags,
  unrelatedMembers,
} from "../../support/handlers/hostile-members.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { findProgram, missingPrograms } from "../../support/system/programs.ts";
import {
  expectLossless,
  httpGet,
  silentSuccess,
  startInSandbox,
  startWebMember,
  type Target,
  Traffic,
  waitUntilServedBy,
} from "./handlers-traffic.ts";

/** A sandbox that runs nginx with the sample config and nginx.sh. */
class NginxSandbox extends Sandbox {
  readonly target: Target = { host: freshIp(), port: 8080 };

  configure(): void {
    const { host, port } = this.target;
    const replacements: readonly [string, string][] = [
      ["listen 80;", `listen ${host}:${port};`],
      ["listen 127.0.0.1:8081;", `listen ${host}:8081;`],
      ["/run/nginx.pid", `"${this.path("nginx.pid")}"`],
      ["/var/log/nginx/error.log", `"${this.path("error.log")}" notice`],
      ["/var/log/nginx/access.log", "off"],
      ["worker_processes auto;", "worker_processes 2;"],
    ];
    let text = readFileSync(join(handlersDir, "nginx.conf"), "utf8");
    for (const [from, to] of replacements) {
      expect(text).toContain(from);
      text = text.replace(from, to);
    }
    this.write("nginx.conf", text);
  }

  async start(): Promise<void> {
    const nginx = findProgram("nginx") ?? "nginx";
    startInSandbox(this, nginx, ["-c", this.path("nginx.conf"), "-g", "daemon off;"]);
    await eventually("nginx answers", async () => (await httpGet(this.target)).status !== 0);
    await eventually("the process id is written", () => this.read("nginx.pid") !== "");
  }

  update(
    members: readonly ListedMember[],
    environment: Record<string, string> = {},
  ): Promise<ScriptResult> {
    this.setMembers(members);
    return this.run("nginx.sh", {
      NGINX_CFG: this.path("nginx.conf"),
      NGINX_PID_FILE: this.path("nginx.pid"),
      SERF_EVENT: "member-join",
      ...environment,
    });
  }

  readLog(): string {
    return this.read("error.log");
  }

  reloads(): number {
    return this.readLog().split("signal 1 (SIGHUP) received").length - 1;
  }
}

async function startNginxSandbox(): Promise<NginxSandbox> {
  const sandbox = new NginxSandbox();
  sandbox.configure();
  await sandbox.start();
  return sandbox;
}

const missing = missingPrograms("nginx");

describe.skipIf(missing.length > 0)("nginx.sh with a real nginx", () => {
  test("adds and removes servers under load without lost requests", async () => {
    const sandbox = await startNginxSandbox();
    await waitUntilServedBy(sandbox.target, ["502"]);
    // On reload, nginx 1.22 closes keep-alive connections just as clients reuse them, so use only
    // fresh connections.
    await expectLossless(sandbox, { kept: 0, fresh: 8 });
  });

  test("waits for a reload that takes longer than the time allowed for a failed one", async () => {
    const sandbox = await startNginxSandbox();
    // The master blocks while it opens a FIFO that has no writer.
    const fifo = sandbox.path("slow.conf");
    execFileSync("mkfifo", [fifo]);
    sandbox.write("nginx.conf", `include "${fifo}";\n${sandbox.read("nginx.conf")}`);
    // Counting the script's polls makes the test independent of the machine's speed.
    sandbox.writeScript("bin/sleep", 'printf . >>"$DIR/polls"; exec /bin/sleep 0.02');
    const update = sandbox.update([await startWebMember("web-a")], { NGINX_CHECK: "true" });
    await eventually("the script has polled 100 times", () => sandbox.read("polls").length > 100);
    await writeFile(fifo, "");
    expect(await update).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
  });

  test("does not reload when nothing has changed", async () => {
    const sandbox = await startNginxSandbox();
    const a = await startWebMember("web-a");
    expect(await sandbox.update([a])).toEqual(silentSuccess);
    await eventually("the reload is in the log", () => sandbox.reloads() === 1);
    expect(await sandbox.update([a])).toEqual(silentSuccess);
    expect(sandbox.reloads()).toBe(1);
  });

  test("leaves the config unchanged when nginx -t rejects the new one", async () => {
    const sandbox = await startNginxSandbox();
    const [a, b] = [await startWebMember("web-a"), await startWebMember("web-b")];
    await sandbox.update([a]);
    const before = {
      text: sandbox.read("nginx.conf"),
      file: statSync(sandbox.path("nginx.conf")).ino,
    };
    const { status, stderr } = await sandbox.update([a, b], { NGINX_SERVER_OPTIONS: "nonsense" });
    expect(status).toBe(1);
    expect(stderr).toContain('invalid parameter "nonsense"');
    expect(stderr).toContain("the proxy rejected the new configuration; not changing");
    expect({
      text: sandbox.read("nginx.conf"),
      file: statSync(sandbox.path("nginx.conf")).ino,
    }).toEqual(before);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    expect(sandbox.files("nginx.conf")).toEqual(["nginx.conf"]);
  });

  test("rolls back a failed reload without losing requests", async () => {
    const sandbox = await startNginxSandbox();
    const [a, b] = [await startWebMember("web-a"), await startWebMember("web-b")];
    await sandbox.update([a]);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    const before = sandbox.read("nginx.conf");
    const traffic = new Traffic(sandbox.target, { kept: 0, fresh: 4 });
    await traffic.waitForResponses(50);
    const unchecked = { NGINX_CHECK: "true", NGINX_SERVER_OPTIONS: "nonsense" };
    const { status, stderr } = await sandbox.update([a, b], unchecked);
    expect({ status, stderr }).toEqual({
      status: 1,
      stderr: expect.stringContaining("did not load"),
    });
    expect(sandbox.read("nginx.conf")).toBe(before);
    await traffic.waitForResponses(50);
    await traffic.stop();
    expect(traffic.lost).toEqual([]);
    expect([...traffic.servers]).toEqual(["web-a"]);
    expect(await sandbox.update([a, b])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["web-a", "web-b"]);
  });

  test("writes a valid config despite hostile member names and tags", async () => {
    const sandbox = await startNginxSandbox();
    const result = await sandbox.update([
      ...hostileMembers,
      ...unrelatedMembers,
      ...membersWithHostileTags,
    ]);
    expect(result).toMatchObject({ status: 0, stdout: "" });
    const options = "max_fails=5 fail_timeout=2s";
    expect(sandbox.read("nginx.conf").match(/^ {8}server .*$/gm)).toEqual(
      membersWithHostileTags.map(
        ({ name, ip, tags }) => `        server ${ip}:${tags?.port} ${options}; # ${name}`,
      ),
    );
    expect(sandbox.files("canary")).toEqual([]);
  });

  test("empties the pool when all members have left but keeps it when all have failed", async () => {
    const sandbox = await startNginxSandbox();
    const a = await startWebMember("web-a");
    await sandbox.update([a]);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    expect(await sandbox.update([{ ...a, status: "failed" }])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    expect(await sandbox.update([{ ...a, status: "left" }])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["502"]);
    expect(await sandbox.update([a])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
  });

  test("writes the config while nginx is down, so that nginx loads it at startup", async () => {
    const sandbox = new NginxSandbox();
    sandbox.configure();
    const a = await startWebMember("web-a");
    const { status, stderr } = await sandbox.update([a]);
    expect(status).toBe(1);
    expect(stderr).toContain("the proxy is not running");
    await sandbox.start();
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    expect(await sandbox.update([a])).toEqual(silentSuccess);
  });
});
