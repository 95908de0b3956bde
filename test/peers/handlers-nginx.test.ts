import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { freshIp } from "../../src/kit/loopback.js";
import { eventually } from "../../src/kit/waiting.js";
import { botheredMembers, hostileMembers, otherMembers } from "../bundled-handlers/hostile.js";
import { handlersDir, type ListedMember, type Ran, Sandbox } from "../bundled-handlers/sandbox.js";
import { findProgram, missingPrograms } from "../support/programs.js";
import {
  done,
  expectLossless,
  get,
  servedBy,
  start,
  type Target,
  Traffic,
  webNode,
} from "./handlers-traffic.js";

/** A sandbox that runs nginx with the sample config and nginx.sh. */
class RealNginx extends Sandbox {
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
    start(this, nginx, ["-c", this.path("nginx.conf"), "-g", "daemon off;"]);
    await eventually("nginx answers", async () => (await get(this.target)).status !== 0);
    await eventually("the process id is written", () => this.read("nginx.pid") !== "");
  }

  update(members: readonly ListedMember[], environment: Record<string, string> = {}): Promise<Ran> {
    this.members(members);
    return this.run("nginx.sh", {
      NGINX_CFG: this.path("nginx.conf"),
      NGINX_PID_FILE: this.path("nginx.pid"),
      SERF_EVENT: "member-join",
      ...environment,
    });
  }

  said(): string {
    return this.read("error.log");
  }

  reloads(): number {
    return this.said().split("signal 1 (SIGHUP) received").length - 1;
  }
}

async function realNginx(): Promise<RealNginx> {
  const box = new RealNginx();
  box.configure();
  await box.start();
  return box;
}

const missing = missingPrograms("nginx", "pgrep");

describe.skipIf(missing.length > 0)("nginx.sh with a real nginx", () => {
  test("adds and removes servers under load without lost requests", async () => {
    const box = await realNginx();
    await servedBy(box.target, ["502"]);
    // On reload, nginx 1.22 closes keep-alive connections just as clients reuse them, so use only
    // fresh connections.
    await expectLossless(box, { kept: 0, fresh: 8 });
  });

  test("does not reload when nothing has changed", async () => {
    const box = await realNginx();
    const a = await webNode("web-a");
    expect(await box.update([a])).toEqual(done);
    await eventually("the reload is in the log", () => box.reloads() === 1);
    expect(await box.update([a])).toEqual(done);
    expect(box.reloads()).toBe(1);
  });

  test("leaves the config unchanged when nginx -t rejects the new one", async () => {
    const box = await realNginx();
    const [a, b] = [await webNode("web-a"), await webNode("web-b")];
    await box.update([a]);
    const before = { text: box.read("nginx.conf"), file: statSync(box.path("nginx.conf")).ino };
    const { status, stderr } = await box.update([a, b], { NGINX_SERVER_OPTIONS: "nonsense" });
    expect(status).toBe(1);
    expect(stderr).toContain('invalid parameter "nonsense"');
    expect(stderr).toContain("the proxy refuses the new lines, kept");
    expect({ text: box.read("nginx.conf"), file: statSync(box.path("nginx.conf")).ino }).toEqual(
      before,
    );
    await servedBy(box.target, ["web-a"]);
    expect(box.files("nginx.conf")).toEqual(["nginx.conf"]);
  });

  test("rolls back a failed reload without losing requests", async () => {
    const box = await realNginx();
    const [a, b] = [await webNode("web-a"), await webNode("web-b")];
    await box.update([a]);
    await servedBy(box.target, ["web-a"]);
    const before = box.read("nginx.conf");
    const traffic = new Traffic(box.target, { kept: 0, fresh: 4 });
    await traffic.more(50);
    const unchecked = { NGINX_CHECK: "true", NGINX_SERVER_OPTIONS: "nonsense" };
    const { status, stderr } = await box.update([a, b], unchecked);
    expect({ status, stderr }).toEqual({
      status: 1,
      stderr: expect.stringContaining("did not load"),
    });
    expect(box.read("nginx.conf")).toBe(before);
    await traffic.more(50);
    await traffic.stop();
    expect(traffic.lost).toEqual([]);
    expect([...traffic.by]).toEqual(["web-a"]);
    expect(await box.update([a, b])).toEqual(done);
    await servedBy(box.target, ["web-a", "web-b"]);
  });

  test("writes a valid config despite hostile member names and tags", async () => {
    const box = await realNginx();
    const ran = await box.update([...hostileMembers, ...otherMembers, ...botheredMembers]);
    expect(ran).toMatchObject({ status: 0, stdout: "" });
    const options = "max_fails=1 fail_timeout=2s";
    expect(box.read("nginx.conf").match(/^ {8}server .*$/gm)).toEqual(
      botheredMembers.map(
        ({ name, ip, tags }) => `        server ${ip}:${tags?.port} ${options}; # ${name}`,
      ),
    );
    expect(box.files("canary")).toEqual([]);
  });

  test("empties the pool when all members have left but keeps it when all have failed", async () => {
    const box = await realNginx();
    const a = await webNode("web-a");
    await box.update([a]);
    await servedBy(box.target, ["web-a"]);
    expect(await box.update([{ ...a, status: "failed" }])).toEqual(done);
    await servedBy(box.target, ["web-a"]);
    expect(await box.update([{ ...a, status: "left" }])).toEqual(done);
    await servedBy(box.target, ["502"]);
    expect(await box.update([a])).toEqual(done);
    await servedBy(box.target, ["web-a"]);
  });

  test("writes the config while the proxy is down so that it is used at startup", async () => {
    const box = new RealNginx();
    box.configure();
    const a = await webNode("web-a");
    const { status, stderr } = await box.update([a]);
    expect(status).toBe(1);
    expect(stderr).toContain("no proxy runs that could load it");
    await box.start();
    await servedBy(box.target, ["web-a"]);
    expect(await box.update([a])).toEqual(done);
  });
});
