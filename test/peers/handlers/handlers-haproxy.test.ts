import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, copyFileSync, existsSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  handlersDir,
  type ListedMember,
  Sandbox,
  type ScriptResult,
  type Shell,
  shells,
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

const socat = findProgram("socat") ?? "socat";

/** A sandbox that runs HAProxy with the sample config and haproxy.sh. */
class HaproxySandbox extends Sandbox {
  readonly environment: Record<string, string>;
  readonly target: Target = { host: freshIp(), port: 8080 };
  readLog: () => string = () => "";

  constructor(reloadMethod: "socket" | "signal", shell?: Shell) {
    super(shell);
    copyFileSync(join(handlersDir, "haproxy.cfg"), this.path("haproxy.cfg"));
    this.environment = {
      HAPROXY_BIND: `${this.target.host}:${this.target.port}`,
      HAPROXY_CFG: this.path("haproxy.cfg"),
      HAPROXY_STATS_SOCKET: this.path("admin.sock"),
      HAPROXY_MASTER_SOCKET:
        reloadMethod === "socket" ? this.path("master.sock") : "/no/such/socket",
      HAPROXY_PID_FILE: reloadMethod === "signal" ? this.path("haproxy.pid") : "/no/such/pid",
    };
  }

  /** Starts HAProxy, through the command `prefix` if there is one. */
  async start(prefix: readonly string[] = []): Promise<void> {
    const [program, ...leading] = [...prefix, findProgram("haproxy") ?? "haproxy"];
    const args = ["-W", "-S", this.path("master.sock"), "-p", "haproxy.pid", "-f", "haproxy.cfg"];
    const started = startInSandbox(this, program, [...leading, ...args], this.environment);
    this.readLog = () => started.combinedOutput;
    await eventually("haproxy answers", async () => (await httpGet(this.target)).status !== 0, {
      last: () => started.combinedOutput,
    });
    await eventually("the process id is written", () => existsSync(this.path("haproxy.pid")));
    // The worker serves requests before the master accepts connections on its socket.
    await eventually("the master lists its worker", () => /^\d+ \d+ \d+$/.test(this.master()));
  }

  update(
    members: readonly ListedMember[],
    environment: Record<string, string> = {},
  ): Promise<ScriptResult> {
    this.setMembers(members);
    return this.run("haproxy.sh", {
      ...this.environment,
      SERF_EVENT: "member-join",
      ...environment,
    });
  }

  /** Returns `RELOADS FAILED WORKER` from the master's `show proc`. */
  master(): string {
    const { stdout } = spawnSync(
      socat,
      ["-t", "5", "-", `UNIX-CONNECT:${this.path("master.sock")}`],
      {
        input: "show proc\n",
        encoding: "utf8",
      },
    );
    const [, reloads, failed] = /master\s+(\d+) \[failed: (\d+)\]/.exec(stdout) ?? [];
    return `${reloads} ${failed} ${/# workers\n(\d+)/.exec(stdout)?.[1]}`;
  }
}

const missing = missingPrograms("haproxy", "socat");

/** The system `sh` (usually dash), and BusyBox with its own tools. */
const testedShells = shells.filter(({ name }) => name !== "bash");

describe.skipIf(missing.length > 0).for(testedShells)(
  "haproxy.sh in $name with a real HAProxy",
  (shell) => {
    test("without a pool, the starter scripts edit the last section and keep a valid file", async () => {
      const sandbox = new HaproxySandbox("signal", shell);
      await sandbox.start();
      const original = sandbox.read("haproxy.cfg");
      const run = (action: string, input: string) =>
        sandbox.run(`examples/${action}-server.sh`, sandbox.environment, input);
      const { ip, tags } = await startWebMember("web.a");
      const line = `web.a\t${ip}\tweb\tadmin_port=1,port=${tags?.port},role=web,z=a port=1\n`;
      expect(await run("add", line + line)).toMatchObject({ status: 0 });
      await waitUntilServedBy(sandbox.target, ["web.a"]);
      expect(await run("add", "b\t127.0.0.1\tweb\tport=99999\n")).toMatchObject({ status: 1 });
      expect(sandbox.read("haproxy.cfg")).toBe(`${original}    server web.a ${ip}:${tags?.port}\n`);
      expect(await run("remove", line + line)).toMatchObject({ status: 0 });
      expect(sandbox.read("haproxy.cfg")).toBe(original);
      const twoBackends = `${original}    server web.a ${ip}:1\nbackend last\n`;
      writeFileSync(sandbox.path("haproxy.cfg"), `${twoBackends}\tserver\tweb.a ${ip}:2\n`);
      expect(await run("remove", line)).toMatchObject({ status: 0 });
      expect(sandbox.read("haproxy.cfg")).toBe(twoBackends);
    });

    test("a handler pool fills a sole named block, and refuses to choose between two", async () => {
      const sandbox = new HaproxySandbox("socket", shell);
      await sandbox.start();
      const base = sandbox.read("haproxy.cfg").replace(/^\s*# gossipd (begin|end).*$/gm, "");
      const run = (...pools: string[]) => {
        const blocks = pools.map(
          (it) => `backend ${it}2\n# gossipd begin ${it}\n# gossipd end ${it}\n`,
        );
        writeFileSync(sandbox.path("haproxy.cfg"), base + blocks.join(""));
        const pool = { SERF_EVENT: "member-join", SERF_POOL_SERVERS: "a\t127.0.0.1\t81\tapi" };
        return sandbox.run("haproxy.sh", { ...sandbox.environment, ...pool });
      };
      expect(await run("web", "api")).toMatchObject({
        status: 1,
        stderr: expect.stringContaining("BACKEND_ROLE"),
      });
      expect(await run("api")).toMatchObject({ status: 0 });
      expect(sandbox.read("haproxy.cfg")).toMatch(/begin api\n\s*server a/);
    });

    test.for(["socket", "signal"] as const)(
      "adds and removes servers under load without lost requests (reload by %s)",
      async (reloadMethod) => {
        const sandbox = new HaproxySandbox(reloadMethod, shell);
        await sandbox.start();
        await expectLossless(sandbox, { kept: 8, fresh: 4 });
      },
    );

    test("leaves the config unchanged when haproxy -c rejects the new one", async () => {
      const sandbox = new HaproxySandbox("socket", shell);
      const [a, b] = [await startWebMember("web-a"), await startWebMember("web-b")];
      await sandbox.start();
      await sandbox.update([a]);
      const before = {
        text: sandbox.read("haproxy.cfg"),
        file: statSync(sandbox.path("haproxy.cfg")).ino,
      };
      const master = sandbox.master();
      const { status, stderr } = await sandbox.update([a, b], {
        HAPROXY_SERVER_OPTIONS: "nonsense",
      });
      expect(status).toBe(1);
      expect(stderr).toContain("unknown keyword 'nonsense'");
      expect(stderr).toContain("the proxy rejected the new configuration; not changing");
      expect({
        text: sandbox.read("haproxy.cfg"),
        file: statSync(sandbox.path("haproxy.cfg")).ino,
      }).toEqual(before);
      expect(sandbox.master()).toBe(master);
      await waitUntilServedBy(sandbox.target, ["web-a"]);
      expect(sandbox.files("haproxy.cfg")).toEqual(["haproxy.cfg"]);
    });

    test.for(["socket", "signal"] as const)(
      "rolls back a failed reload by %s without losing requests",
      async (reloadMethod) => {
        const sandbox = new HaproxySandbox(reloadMethod, shell);
        const [a, b] = [await startWebMember("web-a"), await startWebMember("web-b")];
        await sandbox.start();
        await sandbox.update([a]);
        const before = sandbox.read("haproxy.cfg");
        const traffic = new Traffic(sandbox.target, { kept: 4, fresh: 2 });
        await traffic.waitForResponses(50);
        const unchecked = { HAPROXY_CHECK: "true", HAPROXY_SERVER_OPTIONS: "nonsense" };
        // A handler would back off if the rejection took long, which a run by hand does not.
        const { status, stderr } = await sandbox.update([a, b], { ...unchecked, SERF_EVENT: "" });
        expect({ status, stderr }).toEqual({
          status: 1,
          stderr: expect.stringContaining("did not load"),
        });
        expect(sandbox.read("haproxy.cfg")).toBe(before);
        await expect.poll(() => sandbox.master()).toMatch(/^3 0 /);
        await traffic.waitForResponses(50);
        await traffic.stop();
        expect(traffic.lost, sandbox.readLog()).toEqual([]);
        expect([...traffic.servers]).toEqual(["web-a"]);
        expect(await sandbox.update([a, b])).toEqual(silentSuccess);
        await waitUntilServedBy(sandbox.target, ["web-a", "web-b"]);
      },
    );

    test.for(["socket", "signal"] as const)(
      "does not repeat a reload by %s that failed to bind, until HAProxy has been repaired",
      async (reloadMethod) => {
        const sandbox = new HaproxySandbox(reloadMethod, shell);
        const a = await startWebMember("web-a");
        await sandbox.start();
        // The backoff must not end because the machine is slow.
        sandbox.writeScript(
          "bin/date",
          'echo >>"$DIR/ticks"; echo $(($(wc -l <"$DIR/ticks") * 2))',
        );
        const original = sandbox.read("haproxy.cfg");
        sandbox.write("haproxy.cfg", `${original}listen taken\n  bind ${a.ip}:${a.tags?.port}\n`);
        for (const _ of [1, 2]) expect(await sandbox.update([a])).toMatchObject({ status: 1 });
        await expect.poll(() => sandbox.master()).toMatch(/^1 1 /);
        sandbox.write("haproxy.cfg", original);
        process.kill(Number(sandbox.read("haproxy.pid")), "SIGUSR2");
        await eventually("HAProxy has reloaded", () => /^2 0 \d+/.test(sandbox.master()));
        expect(await sandbox.update([a])).toEqual(silentSuccess);
        await waitUntilServedBy(sandbox.target, ["web-a"]);
      },
    );

    test("writes a valid config despite hostile member names and tags", async () => {
      const sandbox = new HaproxySandbox("socket", shell);
      await sandbox.start();
      const result = await sandbox.update([
        ...hostileMembers,
        ...unrelatedMembers,
        ...membersWithHostileTags,
      ]);
      expect(result).toMatchObject({ status: 0, stdout: "" });
      const servers = sandbox.read("haproxy.cfg").match(/^ {4}server .*$/gm);
      expect(servers).toEqual(
        membersWithHostileTags.map(
          ({ name, ip, tags }) => `    server ${name} ${ip}:${tags?.port}`,
        ),
      );
      expect(sandbox.master()).toMatch(/^1 0 /);
      expect(sandbox.files("canary")).toEqual([]);
    });
  },
);

describe.skipIf(missing.length > 0)("haproxy.sh with a real HAProxy", () => {
  test("does not reload when nothing has changed", async () => {
    const sandbox = new HaproxySandbox("socket");
    const a = await startWebMember("web-a");
    await sandbox.start();
    expect(await sandbox.update([a])).toEqual(silentSuccess);
    const before = sandbox.master();
    expect(before).toMatch(/^1 0 /);
    expect(await sandbox.update([a], { SERF_EVENT: "member-update" })).toEqual(silentSuccess);
    expect(sandbox.master()).toBe(before);
  });

  test("reloads by signal if the master socket is left over from an earlier run", async () => {
    const sandbox = new HaproxySandbox("signal");
    const listenAndExit =
      'require("net").createServer().listen("stale.sock", () => process.kill(process.pid, 9))';
    spawnSync(process.execPath, ["-e", listenAndExit], { cwd: sandbox.dir });
    expect(statSync(sandbox.path("stale.sock")).isSocket()).toBe(true);
    const a = await startWebMember("web-a");
    await sandbox.start();
    expect(await sandbox.update([a], { HAPROXY_MASTER_SOCKET: "stale.sock" })).toEqual(
      silentSuccess,
    );
    await waitUntilServedBy(sandbox.target, ["web-a"]);
  });

  test("does not report a reload if the PID file names a worker", async () => {
    const sandbox = new HaproxySandbox("signal");
    await sandbox.start();
    sandbox.write("haproxy.pid", `${sandbox.master().split(" ")[2]}\n`);
    const { status, stderr } = await sandbox.update([{ name: "web-a" }]);
    expect({ status, stderr }).toEqual({
      status: 1,
      stderr: expect.stringContaining("is not a master process"),
    });
  });

  test("empties the pool when all members have left but keeps it when all have failed", async () => {
    const sandbox = new HaproxySandbox("signal");
    const a = await startWebMember("web-a");
    await sandbox.start();
    await sandbox.update([a]);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    expect(await sandbox.update([{ ...a, status: "failed" }])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
    expect(await sandbox.update([{ ...a, status: "left" }])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["503"]);
    expect(await sandbox.update([a])).toEqual(silentSuccess);
    await waitUntilServedBy(sandbox.target, ["web-a"]);
  });

  test.for(["socket", "signal"] as const)(
    "writes the config while HAProxy is down, so that HAProxy loads it at startup (reload by %s)",
    async (reloadMethod) => {
      const sandbox = new HaproxySandbox(reloadMethod);
      const a = await startWebMember("web-a");
      const { status, stderr } = await sandbox.update([a]);
      expect(status).toBe(1);
      expect(stderr).toContain("the proxy is not running");
      await sandbox.start();
      await waitUntilServedBy(sandbox.target, ["web-a"]);
      expect(await sandbox.update([a])).toEqual(silentSuccess);
      await waitUntilServedBy(sandbox.target, ["web-a"]);
    },
  );
});

const nobody = 65_534;

describe.skipIf(missing.length > 0 || process.getuid?.() !== 0)("haproxy.sh as root", () => {
  test("ignores another user's PID file that names root's HAProxy", async () => {
    const sandbox = new HaproxySandbox("signal");
    await sandbox.start();
    chownSync(sandbox.path("haproxy.pid"), nobody, nobody);
    const { status, stderr } = await sandbox.update([{ name: "web-a" }]);
    expect({ status, stderr }).toEqual({
      status: 1,
      stderr: expect.stringContaining(`it belongs to user ${nobody}`),
    });
    expect(sandbox.master()).toMatch(/^0 0 /);
  });

  test.for([
    { reloadMethod: "signal", uid: nobody, tool: "setpriv" },
    { reloadMethod: "socket", uid: nobody, tool: "su" },
    { reloadMethod: "signal", uid: 0, tool: "setpriv" },
    { reloadMethod: "socket", uid: 0, tool: "setpriv" },
  ] as const)(
    "validates another user's config as user $uid, which runs HAProxy, and reloads by $reloadMethod ($tool)",
    async ({ reloadMethod, uid, tool }) => {
      const sandbox = new HaproxySandbox(reloadMethod);
      sandbox.write("uid.lua", `os.execute("id -u >>uids")\n`);
      sandbox.write("uids", "");
      chmodSync(sandbox.path("uids"), 0o666);
      const config = sandbox.read("haproxy.cfg");
      sandbox.write(
        "haproxy.cfg",
        config.replace("\nglobal\n", "\nglobal\n    lua-load uid.lua\n"),
      );
      for (const name of ["", "haproxy.cfg"]) chownSync(sandbox.path(name), nobody, nobody);
      if (tool === "su") sandbox.writeScript("bin/setpriv", "exit 1");
      const a = await startWebMember("web-a");
      await sandbox.start(["setpriv", `--reuid=${uid}`, `--regid=${uid}`, "--clear-groups"]);
      expect(await sandbox.update([a])).toEqual(silentSuccess);
      await waitUntilServedBy(sandbox.target, ["web-a"]);
      // The script ran at start-up, in the validation and in the reload.
      expect(sandbox.read("uids")).toBe(`${uid}\n`.repeat(3));
    },
  );

  test("names the user and the fix if validation as the config's owner fails", async () => {
    const sandbox = new HaproxySandbox("signal");
    sandbox.write("secret.lua", "");
    chmodSync(sandbox.path("secret.lua"), 0o600);
    const config = sandbox.read("haproxy.cfg");
    sandbox.write(
      "haproxy.cfg",
      config.replace("\nglobal\n", "\nglobal\n    lua-load secret.lua\n"),
    );
    for (const name of ["", "haproxy.cfg"]) chownSync(sandbox.path(name), nobody, nobody);
    const { status, stderr } = await sandbox.update([await startWebMember("web-a")]);
    expect(status).toBe(1);
    expect(stderr).toMatch(/validation failed as user nobody, .*HAPROXY_PID_FILE.*HAPROXY_CHECK/);
  });
});
