import { chmodSync, closeSync, existsSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ApplicationProcess } from "../../../src/supervise/application.ts";
import { Watchdog } from "../../../src/supervise/watchdog.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

function start(program: string, args: string[] = [], overrides = {}) {
  const watchdog = new Watchdog();
  const launch = { program, args, environment: { PATH: process.env.PATH }, ...overrides };
  const application = new ApplicationProcess(launch, watchdog);
  onTestFinished(async () => {
    application.kill();
    await application.ended;
    watchdog.close();
  });
  return application;
}

test.for([
  ["exit 0", { kind: "exited", status: 0 }],
  ["exit 130", { kind: "exited", status: 130 }],
  ["kill -9 $$", { kind: "signalled", signal: "SIGKILL" }],
] as const)("reports the end of %j as %j", async ([script, exit]) => {
  const application = start("sh", ["-c", script]);
  expect(await application.ended).toEqual(exit);
  expect(application.pid).toBeUndefined();
});

test("stops a suspended application with the stop signal", async () => {
  const ready = join(tempDir(), "ready");
  const script = `trap 'exit 5' USR1; : > "$0"; while :; do sleep 0.05; done 2>&-`;
  const application = start("sh", ["-c", script, ready]);
  await eventually("the trap is set", () => existsSync(ready));
  application.signal("SIGSTOP");
  application.stop("SIGUSR1");
  expect(await application.ended).toEqual({ kind: "exited", status: 5 });
});

/** Starts a process that outlives its child, which runs `onHangUp` on SIGHUP. `-` sets no handler. */
async function startWithChild(onHangUp: string) {
  const ready = join(tempDir(), "ready");
  // Neither process may keep starting commands, because dash blocks all signals while it does.
  const child = `trap '${onHangUp}' HUP; sleep 300 & : > "$0"; until wait; do :; done`;
  const application = start("sh", ["-c", 'sh -c "$1" "$0" & exec sleep 300', ready, child]);
  await eventually("the trap is set", () => existsSync(ready));
  return { application, ready };
}

test.for(["-", "exit"])(
  "ends a restartable application on SIGHUP if its child's action is %j",
  async (action) => {
    const { application } = await startWithChild(action);
    expect(application.signal("SIGHUP", true)).toBe(true);
    expect(await application.ended).toEqual({ kind: "signalled", signal: "SIGHUP" });
  },
);

test("keeps a restartable application running if its child reloads on SIGHUP", async () => {
  const { application, ready } = await startWithChild('echo >> "$0"');
  for (const reloads of ["\n", "\n\n"]) {
    application.signal("SIGHUP", true);
    await eventually("the child has reloaded", () => readFileSync(ready, "utf8") === reloads);
  }
  application.kill();
  expect(await application.ended).toEqual({ kind: "signalled", signal: "SIGKILL" });
});

test("keeps a restartable application running if its child hands over on SIGHUP", async () => {
  // The successor ends the application itself, later than a second SIGHUP would.
  const { application } = await startWithChild("(sleep 3; kill -TERM $PPID) & exit");
  application.signal("SIGHUP", true);
  expect(await application.ended).toEqual({ kind: "signalled", signal: "SIGTERM" });
});

test("withholds a SIGHUP that would end the application for good", async () => {
  const { application } = await startWithChild("-");
  expect(application.signal("SIGHUP")).toBe(false);
});

test("passes activation descriptors with the application's own PID and its whole environment", async () => {
  const path = join(tempDir(), "output");
  const fd = openSync(path, "w");
  onTestFinished(() => closeSync(fd));
  const script = "fs.writeSync(3, JSON.stringify(process.env))";
  const environment = { "discovery.type": "dns", "unset.name": undefined };
  const { ended, pid } = start(process.execPath, ["-e", script], { environment, sockets: [fd] });
  await ended;
  const inherited = JSON.parse(readFileSync(path, "utf8"));
  expect(inherited).toMatchObject({ LISTEN_PID: String(pid), "discovery.type": "dns" });
  expect(Object.keys(inherited)).not.toContain("unset.name");
});

const hint = "; in a Dockerfile, CMD must start with the base image's ENTRYPOINT, if any";

test.for([
  ["DIR/missing", 127, "no such file or directory"],
  ["missing", 127, "command not found in PATH"],
  ["-jar", 127, `command not found in PATH${hint}`],
  ["package.json", 127, `command not found in PATH${hint}`],
  ["script", 126, "the interpreter for DIR/script was not found"],
  ["DIR", 126, "is a directory"],
  ["DIR/data", 126, `permission denied (the file is not executable by this user)${hint}`],
  ["DIR/data/program", 126, "not a directory"],
] as const)("fails to start %s with status %i: %s", async ([name, status, reason]) => {
  const directory = tempDir({ script: "#!/missing/interpreter\n", data: "" });
  chmodSync(join(directory, "script"), 0o755);
  const { ended } = start(name.replace("DIR", directory), [], { environment: { PATH: directory } });
  expect(await ended).toEqual({
    kind: "not started",
    status,
    reason: `"${name}": ${reason}`.replaceAll("DIR", directory),
  });
});
