import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { handlersDir, Sandbox, type ScriptResult } from "../../support/handlers/handler-sandbox.ts";

/** Replies of HAProxy 3.2 to `reload`. */
const busy = "Success=0\n--\nAnother reload is still in progress.\n";
const accepted = "Success=1\n--\n[NOTICE]   (10) : Loading success.\n";
const rejected = "Success=0\n--\n[ALERT]    (12) : config : Fatal errors found in configuration.\n";
const unbound = "Success=0\n--\n[ALERT]    (12) : cannot bind socket (Address already in use)\n";

/**
 * A master that gives the `replies` to successive reloads. Its process list changes with each result.
 * The clock is mocked, and advances only by two seconds for each bind failure.
 */
class FakeMaster extends Sandbox {
  constructor(before: string, after: string, replies: readonly string[]) {
    super();
    this.write("proc", before);
    this.write("next", after);
    this.write("clock", "1000");
    this.writeScript("bin/date", 'cat "$DIR/clock"');
    for (const [index, reply] of replies.entries()) this.write(`reply${index + 1}`, reply);
    this.writeScript(
      "bin/socat",
      `grep -q reload || exec cat proc
      echo >>reloads
      tee reply <"reply$(grep -c '' reloads)"
      ! grep -q 'cannot bind' reply || echo $(($(cat clock) + 2)) >clock
      grep -q 'in progress' reply || cp next proc`,
    );
  }

  get reloadCount(): number {
    return this.read("reloads").length;
  }

  advance(seconds: number): void {
    this.write("clock", `${Number(this.read("clock")) + seconds}`);
  }

  /** Runs a shipped script with its arguments. */
  reload(command: string, environment: Record<string, string> = {}): Promise<ScriptResult> {
    this.writeScript("run.sh", `"$HANDLERS"/${command}`);
    this.write("haproxy.cfg", "");
    this.write("web.cfg", "backend web\n");
    this.writeScript("bin/haproxy", "");
    const layout = command.startsWith("examples/")
      ? { LB_DIR: this.dir }
      : { HAPROXY_CFG: this.path("haproxy.cfg") };
    return this.run(this.path("run.sh"), { HANDLERS: handlersDir, ...layout, ...environment });
  }
}

const handler = { SERF_EVENT: "member-join" };

const scripts = ["reload-haproxy.sh master.sock", "haproxy.sh reload"];

describe.for([...scripts, "examples/add-server.sh", "examples/remove-server.sh"])(
  "%s",
  (command) => {
    const header = "#<PID> <type> <reloads> <uptime> <version>";
    const before = `${header}\n10 master 1 [failed: 0] 0d 3.2.26\n# workers\n11 worker 0 0d 3.2.26\n`;

    test("resends the reload while another one is in progress", async () => {
      const after = `${header}\n10 master 2 [failed: 0] 0d 3.2.26\n# workers\n12 worker 0 0d 3.2.26\n`;
      const master = new FakeMaster(before, after, [busy, busy, accepted]);
      expect(await master.reload(command)).toMatchObject({ status: 0, stderr: "" });
      expect(master.reloadCount).toBe(3);
    });

    test("does not resend a rejected reload, and prints HAProxy's reason", async () => {
      const after = `${header}\n10 master 2 [failed: 1] 0d 3.2.26\n# workers\n# old workers\n11 worker 1 0d 3.2.26\n`;
      const master = new FakeMaster(before, after, [busy, rejected, accepted]);
      const { status, stdout, stderr } = await master.reload(command);
      expect({ status, reloads: master.reloadCount }).toEqual({ status: 1, reloads: 2 });
      expect(stdout + stderr).toContain("Fatal errors found");
    });

    describe("after a rejected reload", () => {
      const failed = before.replace("1 [failed: 0]", "2 [failed: 1]");

      async function failOnce(reply: string): Promise<FakeMaster> {
        const master = new FakeMaster(before, failed, [reply, reply, reply]);
        expect(await master.reload(command, handler)).toMatchObject({ status: 1 });
        return master;
      }

      test("does not reload in a handler for 30 s if a port could not be bound", async () => {
        const master = await failOnce(unbound);
        master.advance(29);
        expect(await master.reload(command, handler)).toMatchObject({
          status: 1,
          stderr: expect.stringMatching(/s ago.*check its log/),
        });
        expect(master.reloadCount).toBe(1);
        master.advance(1);
        for (const _ of [1, 2]) await master.reload(command, handler);
        expect(master.reloadCount).toBe(2);
      });

      test.for([
        { when: "the rejection closed no ports", reply: rejected },
        { when: "it is run by hand", environment: {} },
        { when: "HAProxy has a new worker", processes: before.replace("11 worker", "13 worker") },
        { when: "the clock was set back", seconds: -3_600 },
      ])("reloads immediately if $when", async (row) => {
        const { environment = handler, processes = failed, reply = unbound, seconds = 0 } = row;
        const master = await failOnce(reply);
        master.write("proc", processes);
        master.advance(seconds);
        await master.reload(command, environment);
        expect(master.reloadCount).toBe(2);
      });
    });
  },
);

describe.for(scripts)("%s with HAProxy 2.4", (command) => {
  test.for([
    {
      workers: "# workers\n12 worker 1 0 0d 2.4.0\n# old workers\n11 worker [was: 1] 1",
      status: 0,
    },
    { workers: "# workers\n# old workers\n11 worker [was: 1] 1 0d 2.4.0", status: 1 },
    { workers: "# workers\n11 worker 1 1 0d 2.4.0", status: 1 },
  ])("exits with $status if the master lists $workers", async ({ workers, status }) => {
    const header = "#<PID> <type> <relative PID> <reloads> <uptime> <version>";
    const before = `${header}\n10 master 0 0 0d 2.4.0\n# workers\n11 worker 1 0 0d 2.4.0\n`;
    const after = `${header}\n10 master 0 1 0d 2.4.0\n${workers}\n`;
    expect(await new FakeMaster(before, after, [""]).reload(command)).toMatchObject({ status });
  });
});

test("reload-haproxy.sh also backs off if it cannot write beside the socket", async () => {
  const processes = "10 master 1 [failed: 1] 0d 3.2.26\n# workers\n11 worker 0 0d 3.2.26\n";
  const master = new FakeMaster(processes, processes, [unbound, unbound]);
  // Root can write to any directory that exists.
  for (const _ of [1, 2])
    await master.reload("reload-haproxy.sh missing/master.sock", {
      ...handler,
      TMPDIR: master.dir,
    });
  expect(master.reloadCount).toBe(1);
});

test("reload-haproxy.sh names its argument if that is missing", async () => {
  expect(await new Sandbox().run("reload-haproxy.sh")).toMatchObject({
    status: 1,
    stderr: expect.stringContaining("the path of HAProxy's master socket"),
  });
});

test.for([
  ["master_command", "reload-haproxy.sh", "haproxy.sh"],
  ["reload_status", "reload-haproxy.sh", "haproxy.sh"],
  ["reload_through_socket", "reload-haproxy.sh", "haproxy.sh"],
  ["print_current_worker", "reload-haproxy.sh", "haproxy.sh"],
  ["reload_with_backoff", "reload-haproxy.sh", "haproxy.sh"],
  ["print_port", "examples/add-server.sh", "examples/single-file.sh"],
] as const)("%s is the same in %s and %s, which users copy separately", ([name, ...files]) => {
  const pattern = new RegExp(`^${name}\\(\\) \\{$.*?^\\}$`, "ms");
  const [first, second] = files.map(
    (file) => pattern.exec(readFileSync(join(handlersDir, file), "utf8"))?.[0],
  );
  expect(first).toBeDefined();
  expect(second).toBe(first);
});
