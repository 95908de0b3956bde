import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import {
  handlersDir,
  Sandbox,
  type ScriptResult,
  shells,
} from "../../support/handlers/handler-sandbox.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { httpGet, startInSandbox, waitUntilServedBy } from "./handlers-traffic.ts";

/** An nginx with two workers, which responds with a text from its configuration. */
class NginxSandbox extends Sandbox {
  readonly target = { host: freshIp(), port: 8000 };

  get master(): number {
    return Number(this.read("nginx.pid"));
  }

  configure(text: string, directives = ""): void {
    const server = `listen ${this.target.host}:8000; ${directives} return 200 ${text};`;
    const main = "daemon off; pid nginx.pid; error_log error.log; worker_processes 2; events {}";
    this.write("nginx.conf", `${main} http { access_log off; server { ${server} } }`);
  }

  async start(): Promise<void> {
    this.configure("first");
    startInSandbox(this, "nginx", ["-p", this.dir, "-e", "stderr", "-c", "nginx.conf"]);
    await waitUntilServedBy(this.target, ["first"]);
  }

  /** Runs a copy of the script, without the other bundled files. */
  reload(args = "nginx.pid"): Promise<ScriptResult> {
    copyFileSync(join(handlersDir, "reload-nginx.sh"), this.path("reload-nginx.sh"));
    this.write("update.sh", `set -- ${args}; . ./reload-nginx.sh`);
    return this.run(this.path("update.sh"));
  }

  /** Adds a listener on a port that is in use, which `nginx -t` does not notice. */
  async occupyNewPort(): Promise<Server> {
    const occupant = createServer().listen(8404, this.target.host);
    onTestFinished(() => void occupant.close());
    await once(occupant, "listening");
    this.configure("second", `listen ${this.target.host}:8404;`);
    return occupant;
  }

  waitForBindFailure(): Promise<unknown> {
    return eventually("nginx fails to bind", () => this.read("error.log").includes("bind()"));
  }
}

describe.skipIf(missingPrograms("nginx").length > 0)("reload-nginx.sh", () => {
  test.for(shells)("returns when only the new configuration is served ($name)", async (shell) => {
    const nginx = new NginxSandbox(shell);
    await nginx.start();
    for (const text of ["second", "third"]) {
      nginx.configure(text);
      expect(await nginx.reload()).toEqual({ status: 0, stdout: "", stderr: "" });
      expect(await httpGet(nginx.target)).toMatchObject({ text });
    }
  });

  test("fails if nginx rejects the reload, even if it replaces a crashed worker meanwhile", async () => {
    const nginx = new NginxSandbox();
    await nginx.start();
    await nginx.occupyNewPort();
    const result = nginx.reload();
    await nginx.waitForBindFailure();
    const worker = execFileSync("pgrep", ["-n", "-P", String(nginx.master)], { encoding: "utf8" });
    process.kill(Number(worker), "SIGKILL");
    expect(await result).toMatchObject({ status: 1, stderr: expect.stringContaining("error log") });
    expect(await httpGet(nginx.target)).toMatchObject({ text: "first" });
  });

  test("does not take the success of another program's reload for its own", async () => {
    const nginx = new NginxSandbox();
    await nginx.start();
    const occupant = await nginx.occupyNewPort();
    process.kill(nginx.master, "SIGHUP");
    await nginx.waitForBindFailure();
    nginx.configure("third", "no_such_directive;");
    nginx.writeScript("bin/sleep", 'echo yes >"$DIR/waiting"; exec /bin/sleep "$@"');
    const result = nginx.reload();
    await eventually("the script waits", () => nginx.read("waiting") !== "");
    // nginx retries the port, so the earlier reload can now succeed.
    occupant.close();
    expect(await result).toMatchObject({ status: 1 });
  });

  test("exits with 2 and sends no signal if the PID file is missing or stale", async () => {
    const nginx = new NginxSandbox();
    const failure = { status: 2, stderr: expect.stringContaining("nginx.pid does not name") };
    expect(await nginx.reload()).toMatchObject(failure);
    startInSandbox(nginx, "sh", ["-c", "echo $$ >nginx.pid; exec sleep 600"]);
    await eventually("the PID is written", () => nginx.master > 0);
    expect(await nginx.reload()).toMatchObject(failure);
    expect(readFileSync(`/proc/${nginx.master}/cmdline`, "utf8")).toContain("sleep");
  });

  test("names its argument if that is missing", async () => {
    expect(await new NginxSandbox().reload("")).toMatchObject({
      status: 1,
      stderr: expect.stringContaining("the path of nginx's PID file"),
    });
  });
});
