import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, existsSync, mkdirSync, renameSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { readHereDocument } from "../../support/docs/doc-pages.ts";
import { handlersDir, Sandbox, type ScriptResult } from "../../support/handlers/handler-sandbox.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import type { ManagedProcess } from "../../support/harness/managed-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { findProgram, missingPrograms } from "../../support/system/programs.ts";
import { httpGet, startInSandbox, startWebMember, waitUntilServedBy } from "./handlers-traffic.ts";

const readmeScript = readHereDocument("README.md", "update.sh");

/** The README's HAProxy. Its backend is in `$LB_DIR/web.cfg`, or at the end of a single file. */
class StarterSandbox extends Sandbox {
  readonly target = { host: freshIp(), port: 8000 };
  /** The file with the backend. */
  readonly file: string;
  readonly #environment: Record<string, string>;
  #haproxy: ManagedProcess | undefined;

  constructor(layout: string) {
    super();
    const main = readHereDocument("README.md", "haproxy.cfg").replace(
      "127.0.0.1",
      this.target.host,
    );
    this.file = layout === "LB_DIR" ? "web.cfg" : "haproxy.cfg";
    this.#environment =
      layout === "LB_DIR"
        ? { LB_DIR: this.dir }
        : { HAPROXY_CFG: this.path(this.file), HAPROXY_PID_FILE: this.path("haproxy.pid") };
    this.write("haproxy.cfg", main);
    this.write(this.file, `${this.read(this.file)}backend web\n`);
  }

  async start(): Promise<void> {
    const args = ["-W", "-f", ".", "-S", this.path("master.sock"), "-p", "haproxy.pid"];
    this.#haproxy = startInSandbox(this, findProgram("haproxy") ?? "haproxy", args, {});
    await waitUntilServedBy(this.target, ["503"]);
    await eventually("the PID is written", () => this.read("haproxy.pid") !== "");
  }

  /** Reloads HAProxy as another tool would, without waiting for the result. */
  reloadExternally(): void {
    this.#haproxy?.signal("SIGUSR2");
  }

  /**
   * Starts another tool's reload, and holds it after it has read the files. It continues once HAProxy
   * has turned a script away, which depending on the version is a refused connection or a reply.
   */
  async beginSlowReload(): Promise<void> {
    const [hold, loading] = [this.path("hold"), this.path("loading")];
    this.write("hold", "");
    this.write(
      "slow.lua",
      `os.execute([[touch "${loading}"; while [ -e "${hold}" ]; do sleep 0.05; done]])`,
    );
    // HAProxy reads a directory in lexical order.
    this.write("zz.cfg", `global\n  lua-load "${this.path("slow.lua")}"\n`);
    this.writeScript(
      "bin/socat",
      `reply=$(${findProgram("socat")} "$1" "$2" "$3" "\${4%%,*}") || { rm -f "${hold}"; exit 1; }
      case $reply in *"in progress"*) rm -f "${hold}" ;; esac
      printf '%s\\n' "$reply"`,
    );
    // Unlike a signal, a command is not lost while the master is still starting.
    const address = `UNIX-CONNECT:${this.path("master.sock")},retry=600,interval=0.05`;
    execFileSync(findProgram("socat") ?? "socat", ["-t", "0.1", "-", address], {
      input: "reload\n",
    });
    await eventually("HAProxy is loading", () => existsSync(loading));
  }

  /** Makes HAProxy start short-lived child processes whenever it loads its configuration. */
  runCommandsOnLoad(): void {
    this.write("commands.lua", 'for _ = 1, 10 do os.execute("sleep 0.05; true") end');
    this.write("lua.cfg", `global\n  lua-load "${this.path("commands.lua")}"\n`);
  }

  /** Occupies a port that a new listener needs, which `haproxy -c` does not notice. */
  async breakReloads(): Promise<void> {
    const occupant = createServer().listen(8404, this.target.host);
    onTestFinished(() => void occupant.close());
    await once(occupant, "listening");
    this.write("stats.cfg", `listen stats\n  bind ${this.target.host}:8404\n`);
  }

  /** Runs a script, by default the README's, with the given `SERF_POOL_SERVERS`. */
  update(servers: string | undefined, script = readmeScript): Promise<ScriptResult> {
    this.write("update.sh", script);
    copyFileSync(join(handlersDir, "reload-haproxy.sh"), this.path("reload-haproxy.sh"));
    const pool = servers === undefined ? {} : { SERF_POOL_SERVERS: servers };
    return this.run(this.path("update.sh"), { ...this.#environment, ...pool });
  }

  /** Runs the join script with the given stdin and variables. */
  join(input: string, environment: Record<string, string>): Promise<ScriptResult> {
    return this.run(add, { ...this.#environment, ...environment }, input);
  }

  /** Runs a script as a pool does for a server, which also has a tag that looks like a port. */
  handle(script: string, name: string, ip: string, port = ""): Promise<ScriptResult> {
    const pool = /add[^/]*$/.test(script) ? `${name}\t${ip}\t${port}\tweb\n` : "";
    return this.run(
      script,
      { ...this.#environment, SERF_POOL_SERVERS: `${pool}2e999\t${ip}\t1\tweb\n` },
      `${name}\t${ip}\tweb\tport=${port},role=web,upstream=host=db,port=5432\n`,
    );
  }
}

const [add, remove] = ["examples/add-server.sh", "examples/remove-server.sh"];
const success = { status: 0 };

const isMissingPrograms = missingPrograms("haproxy", "socat").length > 0;

describe.skipIf(isMissingPrograms).for(["LB_DIR", "HAPROXY_CFG"])(
  "the starter scripts with %s",
  (layout) => {
    test("add a server with the pool's port and remove it, also if they run twice", async () => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      const original = sandbox.read(sandbox.file);
      // As numbers, this name and that of the pool's other server are equal.
      const { name, ip = "", tags } = await startWebMember("1e999");
      for (const _ of [1, 2])
        expect(await sandbox.handle(add, name, ip, tags?.port)).toMatchObject(success);
      expect(sandbox.read(sandbox.file).replace(original, "").trim()).toBe(
        `server ${name} ${ip}:${tags?.port}`,
      );
      await waitUntilServedBy(sandbox.target, [name]);
      for (const _ of [1, 2]) expect(await sandbox.handle(remove, name, ip)).toMatchObject(success);
      expect(sandbox.read(sandbox.file)).toBe(original);
      await waitUntilServedBy(sandbox.target, ["503"]);
    });

    test("fail while HAProxy rejects a valid configuration, and succeed afterwards", async () => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      const { name, ip = "", tags } = await startWebMember("web1");
      expect(await sandbox.handle(add, name, ip, tags?.port)).toMatchObject(success);
      await sandbox.breakReloads();
      expect(await sandbox.handle(remove, name, ip)).toMatchObject({
        status: 1,
        stderr: expect.stringMatching(/rejected the reload|no new worker/),
      });
      renameSync(sandbox.path("stats.cfg"), sandbox.path("stats.disabled"));
      expect(await sandbox.handle(remove, name, ip)).toMatchObject(success);
      await waitUntilServedBy(sandbox.target, ["503"]);
    });

    test("do not mistake a command that the configuration runs for a new worker", async () => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      sandbox.runCommandsOnLoad();
      const { name, ip = "", tags } = await startWebMember("web1");
      expect(await sandbox.handle(add, name, ip, tags?.port)).toMatchObject(success);
      await waitUntilServedBy(sandbox.target, [name]);
      await sandbox.breakReloads();
      expect(await sandbox.handle(remove, name, ip)).toMatchObject({
        status: 1,
        stderr: expect.stringMatching(/rejected the reload|no new worker/),
      });
    });

    test("succeed only once the change is live, while another tool also reloads", async () => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      const { name, ip = "", tags } = await startWebMember("web1");
      for (let round = 0; round < 10; round += 1) {
        const [script, status] = round % 2 === 0 ? [add, 200] : [remove, 503];
        sandbox.reloadExternally();
        // The agent also retries a run that failed because the two reloads collided.
        await eventually(
          `${script} succeeds`,
          async () => (await sandbox.handle(script, name, ip, tags?.port)).status === 0,
        );
        // The previous worker accepts connections until it has handled its stop signal.
        await eventually(
          "HAProxy serves the change",
          async () => (await httpGet(sandbox.target)).status === status,
        );
      }
    });

    test.for([
      ["without a pool", {}],
      [
        "beyond the end of a truncated pool",
        { SERF_POOL_SERVERS: "other\t127.0.0.1\t1\tweb", SERF_POOL_SERVERS_OMITTED: "4" },
      ],
    ] as const)("take the port from the tags %s, and skip an ambiguous one", async ([, pool]) => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      const input = [
        "two\t127.0.0.1\tweb\tport=81,role=web,upstream=host=db,port=5432",
        "word\t127.0.0.1\tweb\tport=http,role=web",
        "plain\t127.0.0.1\tweb\tadmin_port=1,port=82,role=web",
        "no-role\t127.0.0.1\t\tport=83",
      ];
      expect(await sandbox.join(`${input.join("\n")}\n`, pool)).toMatchObject({
        status: 1,
        stderr: expect.stringMatching(/skipping two: /),
      });
      expect(sandbox.read(sandbox.file).match(/server \S+ 127.*/g)).toEqual([
        `server word 127.0.0.1:${layout === "LB_DIR" ? 8080 : 80}`,
        "server plain 127.0.0.1:82",
        "server no-role 127.0.0.1:83",
      ]);
    });

    test("validate once for any number of members", async () => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      sandbox.writeScript(
        "bin/haproxy",
        `echo check >>"$DIR/checks"; ${findProgram("haproxy")} "$@"`,
      );
      const input = ["a", "b", "c"].map((name) => `${name}\t127.0.0.1\tweb\trole=web\n`).join("");
      expect(await sandbox.join(input, {})).toMatchObject(success);
      expect(sandbox.read("checks")).toBe("check\n");
    });

    test("work as copies in another directory", async () => {
      const sandbox = new StarterSandbox(layout);
      await sandbox.start();
      sandbox.writeScript("bin/gossipd", `[ "$1" = path ] && echo "${handlersDir}../$2"`);
      mkdirSync(sandbox.path("copy"));
      const copy = sandbox.path("copy/add.sh");
      copyFileSync(join(handlersDir, add), copy);
      const { name, ip = "", tags } = await startWebMember("web1");
      expect(await sandbox.handle(copy, name, ip, tags?.port)).toMatchObject(success);
      await waitUntilServedBy(sandbox.target, [name]);
    });
  },
);

describe.skipIf(isMissingPrograms)("the README's update.sh", () => {
  test("replaces the whole list, also with an empty one", async () => {
    const sandbox = new StarterSandbox("LB_DIR");
    sandbox.write("web.cfg", "backend web\n  server departed 127.0.0.1:1\n");
    await sandbox.start();
    const { ip, tags } = await startWebMember("web1");
    const servers = `web1\t${ip}\t${tags?.port}\tweb\nno-port\t::1\t\tweb`;
    expect(await sandbox.update(servers)).toMatchObject(success);
    expect(sandbox.read("web.cfg")).toBe(
      `backend web\n  server web1 ${ip}:${tags?.port}\n  server no-port ::1:8080\n`,
    );
    await waitUntilServedBy(sandbox.target, ["web1"]);
    expect(await sandbox.update("")).toMatchObject(success);
    expect(sandbox.read("web.cfg")).toBe("backend web\n");
    await waitUntilServedBy(sandbox.target, ["503"]);
  });

  test("gives a while-read loop in place of awk every server, and no line for an empty list", async () => {
    const sandbox = new StarterSandbox("LB_DIR");
    const script = readmeScript.replace(/awk .*/s, 'while read -r name _; do echo "<$name>"; done');
    const servers = "a\t127.0.0.1\t1\tweb\nb\t127.0.0.1\t2\tweb";
    expect(await sandbox.update(servers, script)).toMatchObject({ stdout: "<a>\n<b>\n" });
    expect(await sandbox.update("", script)).toMatchObject({ ...success, stdout: "" });
  });

  test("keeps the list and names the missing flag if there is no handler pool", async () => {
    const sandbox = new StarterSandbox("LB_DIR");
    const original = "backend web\n  server web1 127.0.0.1:1\n";
    sandbox.write("web.cfg", original);
    const { status, stderr } = await sandbox.update(undefined);
    expect(status).not.toBe(0);
    expect(stderr).toContain("needs -handler-pool");
    expect(sandbox.read("web.cfg")).toBe(original);
  });

  test("fails if HAProxy rejects a valid configuration", async () => {
    const sandbox = new StarterSandbox("LB_DIR");
    await sandbox.start();
    await sandbox.breakReloads();
    expect(await sandbox.update("")).toMatchObject({
      status: 1,
      stderr: expect.stringContaining("did not accept the reload"),
    });
  });

  test("writes the list and exits with 2 if HAProxy is not running", async () => {
    const sandbox = new StarterSandbox("LB_DIR");
    expect(await sandbox.update("web1\t127.0.0.1\t81\tweb")).toMatchObject({
      status: 2,
      stderr: expect.stringContaining("no response on master.sock"),
    });
    expect(sandbox.read("web.cfg")).toContain("server web1 127.0.0.1:81");
  });

  test("applies its list although another tool's reload has read the previous one", async () => {
    const sandbox = new StarterSandbox("LB_DIR");
    await sandbox.start();
    const { ip, tags } = await startWebMember("web1");
    await sandbox.beginSlowReload();
    expect(await sandbox.update(`web1\t${ip}\t${tags?.port}\tweb`)).toMatchObject(success);
    await waitUntilServedBy(sandbox.target, ["web1"]);
  });
});

describe.skipIf(isMissingPrograms)("the guide's update-services.sh", () => {
  test("writes each server to the backend of its role, and keeps an empty backend", async () => {
    const script = readHereDocument("docs/guides/handlers.md", "update-services.sh");
    const sandbox = new StarterSandbox("LB_DIR");
    await sandbox.start();
    sandbox.write("haproxy.cfg", `${sandbox.read("haproxy.cfg")}  use_backend api\n`);
    const { ip, tags } = await startWebMember("api1");
    const servers = `web1\t${ip}\t\tweb\napi1\t${ip}\t${tags?.port}\tapi`;
    expect(await sandbox.update(servers, script)).toMatchObject(success);
    expect(sandbox.read("web.cfg")).toBe(
      `backend web\n  server web1 ${ip}:8080\nbackend api\n  server api1 ${ip}:${tags?.port}\n`,
    );
    await waitUntilServedBy(sandbox.target, ["api1"]);
    expect(await sandbox.update("", script)).toMatchObject(success);
    expect(sandbox.read("web.cfg")).toBe("backend web\nbackend api\n");
  });
});
