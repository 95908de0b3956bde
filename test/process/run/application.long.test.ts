import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { expect } from "vitest";
import { readProcessEntry } from "../../../src/system/processes/processes.ts";
import { isProcessAlive, runTest } from "../../support/agent/run-fixture.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { eventually, pause } from "../../support/harness/waiting.ts";

const test = runTest.concurrent;

/** A script that ignores SIGTERM and runs until it is killed. */
const ignoreTermScript = "trap '' TERM; echo deaf; while :; do sleep 0.1; done";

/** The agent does not wait until the system has reaped an orphan, so a zombie does not count. */
function isRunning(pid: number): boolean {
  return process.platform === "linux" ? readProcessEntry(pid) !== undefined : isProcessAlive(pid);
}

test("passes stdin and stdout to the application and exits with its status", async ({ run }) => {
  const proc = run(["sh", "-c", 'cat; echo "$0/$1"; exit 7', "a b", "-x"], { input: "in\n" });
  expect(await proc.exited).toBe(7);
  expect(proc.stdout).toBe("in\na b/-x\n");
  expect(proc.stderr).toContain('application exited reason="exit status 7"');
});

test("prints warnings but no banner or progress with -log-level warn", async ({ script }) => {
  const proc = script("echo done", { flags: ["-log-level=warn", "-tag=role=web,port=80"] });
  expect(await proc.exited).toBe(0);
  expect(proc.stderr.split("\n").filter((line) => line.startsWith("==>"))).toEqual([
    expect.stringContaining('sets the single tag "role"'),
  ]);
  expect(proc.stderr).not.toContain("Node name");
});

test("sets SERF_RPC_ADDR for the application and hides the agent's secrets", async ({ script }) => {
  const proc = script('echo "$SERF_RPC_ADDR,$GOSSIPD_RPC_AUTH,$GOSSIPD_RESTART"', {
    env: { GOSSIPD_RPC_AUTH: "secret", GOSSIPD_RESTART: "no", SERF_RPC_ADDR: "" },
  });
  expect(await proc.exited).toBe(0);
  expect(proc.stdout).toBe(`${proc.ip}:7373,,no\n`);
});

test.for([
  { app: "no-such-program", status: 127, reason: "command not found in PATH" },
  { app: "/no/such/file", status: 127, reason: "no such file or directory" },
  { app: "/usr", status: 126, reason: "is a directory" },
])(
  "fails to start the application $app, reports '$reason' and exits with $status",
  async ({ app, reason, status }, { run }) => {
    const proc = run([app]);
    expect(await proc.exited).toBe(status);
    const line = `failed to start application reason=${JSON.stringify(`${JSON.stringify(app)}: ${reason}`)}`;
    expect(proc.stderr).toContain(`[ERR] agent: ${line}`);
  },
);

test.for([
  {
    text: "#!/no/interpreter\n",
    mode: 0o755,
    reason: /the interpreter for .*app was not found/,
  },
  { text: "#!/bin/sh\n", mode: 0o644, reason: /permission denied \(the file is not executable/ },
])(
  "exits with 126 when the application is a file with mode $mode and content $text",
  async ({ mode, reason, text }, { directory, run }) => {
    const file = join(directory, "app");
    writeFileSync(file, text);
    chmodSync(file, mode);
    const proc = run([file]);
    expect(await proc.exited).toBe(126);
    expect(proc.stderr).toMatch(reason);
  },
);

test.for(["-f", "server.js"])(
  "points to the base image's entrypoint if the command is %s",
  async (app, { directory, run }) => {
    writeFileSync(join(directory, "server.js"), "");
    const proc = run([app], { cwd: directory });
    expect(await proc.exited).toBe(127);
    expect(proc.stderr).toContain("CMD must start with the base image's ENTRYPOINT");
  },
);

test.for([
  { flag: "-check-tcp=0", fault: '-check-tcp (check_tcp): invalid address "0"' },
  {
    flag: "-restart=often",
    fault: '-restart (restart): invalid policy "often" (expected no, on-failure',
  },
  { flag: "-stop-signal=FOO", fault: '-stop-signal (stop_signal): unknown signal "FOO"' },
])("rejects $flag before starting the application", async ({ fault, flag }, { script }) => {
  const proc = script("echo here", { flags: [flag] });
  expect(await proc.exited).toBe(1);
  expect(proc.stdout).toBe("");
  expect(proc.stderr).toContain(fault);
});

test("leaves the cluster without draining when the application exits", async ({
  directory,
  peer,
  script,
}) => {
  const peerAgent = await peer(["-tag=balancer=edge"]);
  const go = join(directory, "go");
  const proc = script(`until test -e ${go}; do sleep 0.05; done; exit 4`, {
    flags: [`-retry-join=${peerAgent.ip}`],
  });
  await eventually(
    "the peer sees the member",
    async () => (await peerAgent.statuses()).app === "alive",
  );
  writeFileSync(go, "");
  expect(await proc.exited).toBe(4);
  // There is nothing to drain once the application has exited.
  expect(proc.stderr).not.toContain("waiting for load balancers");
  expect(await peerAgent.statuses()).toEqual({ app: "left", peer: "alive" });
});

test("advertises state=starting from the first join and state=ready once the application's checks pass", async ({
  directory,
  peer,
  script,
}) => {
  const eventsFile = join(directory, "told");
  const peerAgent = await peer([`-event-handler=member-join,member-update=cat >> ${eventsFile}`]);
  const ready = join(directory, "ready");
  const proc = script("exec sleep 60", {
    flags: [`-retry-join=${peerAgent.ip}`, `-check-exec=test -e ${ready}`, "-check-interval=100ms"],
  });
  const waitForHandler = (state: string) =>
    eventually(
      `the peer's handler sees the state ${state}`,
      () => existsSync(eventsFile) && readFileSync(eventsFile, "utf8").includes(`state=${state}`),
    );
  await proc.waitForOutput("application is not ready yet");
  await waitForHandler("starting");
  writeFileSync(ready, "");
  await proc.waitForState("ready");
  await waitForHandler("ready");
  const states = readFileSync(eventsFile, "utf8").matchAll(/^app\t.*state=(\w+)/gm);
  expect([...states].map(([, state]) => state)).toEqual(["starting", "ready"]);
});

test("advertises state=ready only after all TCP, HTTP and exec checks pass", async ({
  directory,
  run,
}) => {
  const server = `
    let status = 503;
    process.on("SIGUSR1", () => (status = 302));
    require("node:http").createServer((_, answer) => {
      answer.writeHead(status, { location: "/elsewhere" }).end();
    }).listen(0, "127.0.0.1", function () {
      require("node:fs").writeFileSync(process.argv[1], String(this.address().port));
    });`;
  const file = join(directory, "port");
  // The application listens on an ephemeral port, which is only known once it is running.
  const proc = run([process.execPath, "-e", server, file], {
    env: {
      GOSSIPD_CHECK_EXEC: `test -s ${file}\nset -- $(cat ${file}); exec 3<>/dev/null; test "$1" -gt 0`,
      GOSSIPD_CHECK_INTERVAL: "300ms",
    },
  });
  await proc.waitForState("ready");
  const port = readFileSync(file, "utf8");
  const second = run([process.execPath, "-e", "setInterval(() => {}, 1000)"], {
    env: { GOSSIPD_CHECK_TCP: port, GOSSIPD_CHECK_HTTP: `${port}/health` },
  });
  await second.waitForOutput(`GET http://127.0.0.1:${port}/health: status 503`);
  expect(await second.state()).toBe("starting");
  // The signal is forwarded to the first application.
  proc.signal("SIGUSR1");
  await second.waitForState("ready");
});

test("advertises maint while it is set, and starting once it is cleared if the checks are failing", async ({
  directory,
  script,
}) => {
  const broken = join(directory, "broken");
  const proc = script("exec sleep 60", {
    flags: [`-check-exec=! test -e ${broken}`, "-check-interval=300ms", "-check-fall=2"],
  });
  await proc.waitForState("ready");
  expect((await proc.cli("maint", "-no-wait")).code).toBe(0);
  await proc.waitForState("maint");
  writeFileSync(broken, "");
  await proc.waitForOutput("application is no longer ready");
  expect(await proc.state()).toBe("maint");
  // Setting `ready` hands control of the state back to the checks.
  expect((await proc.cli("ready", "-no-wait")).code).toBe(0);
  await proc.waitForState("starting");
  expect((await proc.cli("tags", "-set", "state=ready")).code).toBe(0);
  expect(await proc.state()).toBe("starting");
});

test("keeps a maint state set during startup even after the application's checks pass", async ({
  directory,
  script,
}) => {
  const ready = join(directory, "ready");
  const tags = join(directory, "tags.json");
  writeFileSync(tags, '{"role":"web","state":"ready"}');
  const proc = script("exec sleep 60", {
    flags: [`-check-exec=test -e ${ready}`, "-check-interval=300ms", `-tags-file=${tags}`],
  });
  await proc.waitForState("starting");
  await proc.cli("maint", "-no-wait");
  writeFileSync(ready, "");
  await proc.waitForOutput("application is ready");
  expect(await proc.state()).toBe("maint");
  expect(JSON.parse(readFileSync(tags, "utf8"))).toEqual({ role: "web", state: "maint" });
  await proc.cli("ready", "-no-wait");
  await proc.waitForState("ready");
  expect(JSON.parse(readFileSync(tags, "utf8"))).toEqual({ role: "web" });
});

test("restarts a failing application with backoff until the restart limit", async ({
  directory,
  peer,
  script,
}) => {
  const startsFile = join(directory, "lives");
  const eventsFile = join(directory, "told");
  const peerAgent = await peer([`-event-handler=member-join,member-update=cat >> ${eventsFile}`]);
  const proc = script(`echo x >> ${startsFile}; sleep 1.5; exit 9`, {
    flags: [`-retry-join=${peerAgent.ip}`, "-restart=on-failure:2", "-check-exec=true"],
  });
  expect(await proc.exited).toBe(9);
  expect(readFileSync(startsFile, "utf8")).toBe("x\nx\nx\n");
  expect(
    proc.stderr.match(/exited; restarting .*backoffMs=\d+/g)?.map((line) => /\d+$/.exec(line)?.[0]),
  ).toEqual(["100", "200"]);
  expect(await peerAgent.statuses()).toEqual({ app: "left", peer: "alive" });
});

test("starts a missing program once it appears when -restart=always is set", async ({
  directory,
  run,
}) => {
  const app = join(directory, "late");
  const proc = run([app], { flags: ["-restart=always"] });
  await proc.waitForOutput("no such file");
  expect(await proc.state()).toBe("starting");
  writeFileSync(app, "#!/bin/sh\nexec sleep 60\n");
  chmodSync(app, 0o755);
  await proc.waitForState("ready");
  proc.signal("SIGTERM");
  expect(await proc.exited).toBe(143);
});

test("stops without leaving on SIGTERM during restart backoff when leave_on_terminate is false", async ({
  script,
}) => {
  const env = { GOSSIPD_LEAVE_ON_TERMINATE: "false" };
  const proc = script("exit 9", { flags: ["-restart=always"], env });
  await proc.waitForOutput("backoffMs=800");
  proc.signal("SIGTERM");
  await proc.exited;
  expect(proc.stderr).toContain("Shutdown without a Leave");
  expect(proc.stderr).not.toContain("Application exited, leaving");
});

test.for(["TERM", "leave"])(
  "on %s, drains, waits for the balancer, stops the application and then leaves",
  async (trigger, { directory, peer, script }) => {
    const go = join(directory, "go");
    const state = join(directory, "state");
    const queriesFile = join(directory, "asked");
    writeFileSync(state, "serving");
    const responder = `echo >> ${queriesFile}; read -r node; printf '{"balancer":"edge","node":"%s","state":"%s","inUse":2}\\n' "$node" "$(cat ${state})"`;
    const balancer = await peer([
      "-tag=balancer=edge",
      `-event-handler=query:lb-drained=${responder}`,
    ]);
    const proc = script(
      `trap 'echo told; until test -e ${go}; do sleep 0.05; done; exit 5' TERM; echo up; while :; do sleep 0.05; done`,
      { flags: [`-retry-join=${balancer.ip}`, "-drain-timeout=60s", "-stop-timeout=60s"] },
    );
    await proc.waitForOutput("up");
    await eventually(
      "the balancer sees the member",
      async () => (await balancer.statuses()).app === "alive",
    );
    const left = trigger === "TERM" ? proc.signal("SIGTERM") : proc.cli("leave");
    await eventually("the balancer sees it draining", async () =>
      (await balancer.members()).some(({ tags }) => tags.state === "draining"),
    );
    await eventually(
      "the agent repeats the drain query",
      () => existsSync(queriesFile) && readFileSync(queriesFile).length > 1,
    );
    expect(proc.stdout).toBe("up\n");
    writeFileSync(state, "out");
    await proc.waitForOutput("told");
    expect((await balancer.statuses()).app).toBe("alive");
    writeFileSync(go, "");
    expect(await proc.exited).toBe(5);
    await left;
    expect((await balancer.statuses()).app).toBe("left");
  },
);

test("waits for -stop-delay before signalling the application", async ({ script }) => {
  const proc = script("trap 'date +%s%N; exit 0' TERM; echo up; while :; do sleep 0.02; done", {
    flags: ["-stop-delay=2s"],
  });
  await proc.waitForOutput("up");
  const signalledAt = Date.now();
  proc.signal("SIGTERM");
  expect(await proc.exited).toBe(0);
  const stoppedAt = Number(proc.stdout.split("\n")[1]) / 1e6;
  expect(stoppedAt - signalledAt).toBeGreaterThan(1_900);
});

test("treats two SIGINTs in quick succession as one", async ({ directory, script }) => {
  // Freeze the agent's clock between the signals, so that scheduling delays cannot exceed the window.
  const [preload, go] = [join(directory, "preload.cjs"), join(directory, "go")];
  writeFileSync(
    preload,
    `process.once("SIGINT", () => {
      const now = performance.now();
      performance.now = () => now;
      process.once("SIGINT", () => setImmediate(() => {
        delete performance.now;
        require("node:fs").writeFileSync(${JSON.stringify(go)}, "");
      }));
      console.log("interrupted");
    });`,
  );
  const wait = `until test -e ${go}; do sleep 0.05; done`;
  const proc = script(`trap '${wait}; exit 6' INT; echo up; while :; do sleep 0.02; done`, {
    env: { NODE_OPTIONS: `--require ${preload}` },
    detached: true,
  });
  await proc.waitForOutput("up");
  proc.signal("SIGINT");
  await proc.waitForOutput("interrupted");
  proc.signal("SIGINT");
  expect(await proc.exited).toBe(6);
});

test("advertises state=draining on shutdown even when the cluster has no balancer", async ({
  directory,
  peer,
  script,
}) => {
  const go = join(directory, "go");
  const peerAgent = await peer();
  const wait = `until test -e ${go}; do sleep 0.05; done`;
  const proc = script(`trap '${wait}; exit 0' TERM; echo up; while :; do sleep 0.05; done`, {
    flags: [`-retry-join=${peerAgent.ip}`, "-stop-timeout=60s"],
  });
  await proc.waitForOutput("up");
  await eventually(
    "the peer sees the member",
    async () => (await peerAgent.statuses()).app === "alive",
  );
  proc.signal("SIGTERM");
  await eventually("the peer sees the member draining", async () =>
    (await peerAgent.members()).some(({ tags }) => tags.state === "draining"),
  );
  writeFileSync(go, "");
  expect(await proc.exited).toBe(0);
});

test("kills the process group when the application ignores the stop signal", async ({
  directory,
  script,
}) => {
  const file = join(directory, "pid");
  const proc = script(`sh -c "${ignoreTermScript}" & echo $! > ${file}; ${ignoreTermScript}`, {
    flags: ["-stop-timeout=500ms"],
  });
  await proc.waitForOutput("deaf");
  await eventually("both run", () => proc.stdout === "deaf\ndeaf\n");
  proc.signal("SIGTERM");
  expect(await proc.exited).toBe(137);
  expect(isRunning(Number(readFileSync(file, "utf8")))).toBe(false);
});

test("terminates leftover processes when the application exits", async ({ directory, script }) => {
  const file = join(directory, "pid");
  const proc = script(`sleep 60 & echo $! > ${file}; exit 0`);
  expect(await proc.exited).toBe(0);
  expect(isRunning(Number(readFileSync(file, "utf8")))).toBe(false);
});

test("forwards HUP, QUIT, USR1, USR2, ALRM and WINCH to the application", async ({ script }) => {
  const traps = ["HUP", "QUIT", "USR1", "USR2", "ALRM", "WINCH"].map(
    (name) => `trap 'echo ${name}' ${name};`,
  );
  const proc = script(`${traps.join(" ")} echo up; while :; do sleep 0.05; done`);
  await proc.waitForOutput("up");
  for (const name of ["HUP", "QUIT", "USR1", "USR2", "ALRM", "WINCH"]) {
    proc.signal(`SIG${name}` as NodeJS.Signals);
    await proc.waitForOutput(`${name}\n`);
  }
  expect(proc.stdout).toBe("up\nHUP\nQUIT\nUSR1\nUSR2\nALRM\nWINCH\n");
  // SIGHUP also reloads the agent.
  expect(proc.stderr).toContain("==> Reloading configuration...");
  expect(proc.stderr).not.toContain("Metrics");
});

test("forwards HUP to the application behind a shell, and not to its sibling", async ({
  script,
}) => {
  const application = `trap "echo HUP" HUP; trap "exit 0" USR2; echo up; while :; do sleep 0.05; done`;
  const proc = script(`sh -c '${application}' | cat; echo done`);
  await proc.waitForOutput("up");
  proc.signal("SIGHUP");
  await proc.waitForOutput("HUP\n");
  proc.signal("SIGUSR2");
  expect(await proc.exited).toBe(0);
  expect(proc.stdout).toBe("up\nHUP\ndone\n");
});

test("keeps an application without a handler for HUP running when the agent reloads", async ({
  script,
}) => {
  const proc = script(`trap 'exit 0' USR2; echo up; while :; do sleep 0.05; done`);
  await proc.waitForOutput("up");
  proc.signal("SIGHUP");
  await proc.waitForOutput("Reloading configuration");
  proc.signal("SIGUSR2");
  expect(await proc.exited).toBe(0);
});

test("does not forward HUP past a shell that ignores it", async ({ script }) => {
  const application = `for (const name of ["SIGHUP", "SIGUSR2"]) process.on(name, () => { console.log(name); process.exit(); }); setInterval(() => {}, 1000); console.log("up")`;
  const proc = script(`trap '' HUP; ${process.execPath} -e '${application}'; true`);
  await proc.waitForOutput("up");
  proc.signal("SIGHUP");
  await proc.waitForOutput("Reloading configuration");
  proc.signal("SIGUSR2");
  expect(await proc.exited).toBe(0);
  expect(proc.stdout).toBe("up\nSIGUSR2\n");
});

test.for(["QUIT", "USR1", "WINCH"] as const)(
  "suggests -stop-signal when a forwarded %s terminates the application",
  async (name, { script }) => {
    const proc = script(`trap 'exit 0' ${name}; echo up; while :; do sleep 0.05; done`, {
      detached: true,
    });
    await proc.waitForOutput("up");
    proc.signal(`SIG${name}`);
    expect(await proc.exited).toBe(0);
    expect(proc.stderr).toContain(
      `==> Warning: the application exited after a forwarded SIG${name}`,
    );
    expect(proc.stderr).toContain(`set -stop-signal ${name}`);
    expect(proc.stderr).toContain(`ENV GOSSIPD_STOP_SIGNAL=${name}`);
  },
);

test("leaves gracefully on the configured stop signal and sends it to the application", async ({
  script,
}) => {
  const proc = script("trap 'echo quit; exit 0' QUIT; echo up; while :; do sleep 0.05; done", {
    flags: ["-stop-signal=QUIT"],
  });
  await proc.waitForOutput("up");
  proc.signal("SIGQUIT");
  expect(await proc.exited).toBe(0);
  expect(proc.stdout).toBe("up\nquit\n");
  expect(proc.stderr).toContain("requesting graceful leave");
});

test.for([
  { trigger: "SIGTERM", leaveOnTerminate: "true" },
  { trigger: "SIGTERM", leaveOnTerminate: "false" },
  { trigger: "leave", leaveOnTerminate: "true" },
])(
  "lets the application call leave while $trigger stops it (leave_on_terminate: $leaveOnTerminate)",
  async ({ leaveOnTerminate, trigger }, { directory, peer, script }) => {
    const peerAgent = await peer();
    const go = join(directory, "go");
    const trap = `${process.execPath} ${gossipdBin} leave && until test -e ${go}; do sleep 0.05; done && exit 5`;
    const proc = script(`trap '${trap}' TERM; echo trapped; while :; do sleep 0.05; done`, {
      flags: [`-retry-join=${peerAgent.ip}`, "-stop-timeout=10m"],
      env: { GOSSIPD_LEAVE_ON_TERMINATE: leaveOnTerminate },
    });
    await proc.waitForOutput("trapped\n");
    await proc.waitForOutput("Join completed");
    const left = trigger === "leave" ? proc.cli("leave") : proc.signal("SIGTERM");
    await proc.waitForOutput("Graceful leave complete");
    await eventually(
      "the member has left",
      async () => (await peerAgent.statuses()).app === "left",
    );
    writeFileSync(go, "");
    expect(await proc.exited).toBe(5);
    if (trigger === "leave") expect(await left).toMatchObject({ code: 0 });
  },
);

test("kills the application on a second SIGINT", async ({ script }) => {
  const proc = script(`trap '' INT; ${ignoreTermScript}`);
  await proc.waitForOutput("deaf");
  proc.signal("SIGINT");
  await proc.waitForOutput("Gracefully shutting down");
  await pause(200);
  proc.signal("SIGINT");
  expect(await proc.exited).toBe(137);
});

test("leaves gracefully when the application exits during the initial join", async ({
  peer,
  run,
}) => {
  const peerAgent = await peer();
  const proc = run(["true"], { flags: [`-join=${peerAgent.ip}`] });
  expect(await proc.exited).toBe(0);
  expect((await peerAgent.statuses()).app).toBe("left");
});

test("leaves promptly when the application exits while the join is still waiting for an unresponsive seed", async ({
  peer,
  script,
}) => {
  const unresponsive = createServer(() => {});
  await new Promise<void>((resolve) => unresponsive.listen(0, "127.0.0.1", resolve));
  const { port } = unresponsive.address() as AddressInfo;
  const peerAgent = await peer();
  const proc = script("sleep 1; exit 4", {
    flags: ["-profile=lan", `-join=${peerAgent.ip}`, `-join=127.0.0.1:${port}`],
  });
  expect(await proc.exited).toBe(4);
  // An agent that waited for the seed would log the timeout of that join.
  expect(proc.stderr).not.toContain("i/o timeout");
  expect((await peerAgent.statuses()).app).toBe("left");
  unresponsive.close();
});

test("stops the application when the initial join fails", async ({ script }) => {
  // The seed closes the connection once the application has printed its PID.
  const seed = createServer((socket) => proc.waitForOutput("I am ").then(() => socket.destroy()));
  await new Promise<void>((resolve) => seed.listen(0, "127.0.0.1", resolve));
  const proc = script('echo I "am" $$; exec sleep 60', {
    flags: ["-profile=lan", `-join=127.0.0.1:${(seed.address() as AddressInfo).port}`],
  });
  expect(await proc.exited).toBe(1);
  seed.close();
  expect(isProcessAlive(Number(proc.stdout.replace("I am ", "")))).toBe(false);
});

test("terminates the application when the agent is killed with SIGKILL", async ({
  directory,
  script,
}) => {
  const file = join(directory, "pid");
  const proc = script(`echo $$ > ${file}; ${ignoreTermScript}`);
  await proc.waitForOutput("deaf");
  proc.signal("SIGKILL");
  await proc.exited;
  const pid = Number(readFileSync(file, "utf8"));
  await eventually("the application is gone", () => !isProcessAlive(pid));
});

test("when the agent is killed, terminates the application being started but not a daemon from an earlier run", async ({
  directory,
  run,
}) => {
  const file = (name: string): string => join(directory, name);
  const readPid = (name: string): number => Number(readFileSync(file(name), "utf8"));
  const app = `cd ${directory}
    if ! test -e daemon; then
      setsid sh -c 'echo $$ > daemon; exec sleep 60' > /dev/null 2>&1 &
      until test -s daemon; do sleep 0.02; done
      exit 1
    fi
    echo $$ > application; kill -KILL "$PPID"; ${ignoreTermScript}`;
  const proc = run(["sh", "-c", app], { flags: ["-restart=always"] });
  await proc.exited;
  await eventually("the application is gone", () => !isProcessAlive(readPid("application")));
  expect(isProcessAlive(readPid("daemon"))).toBe(true);
  process.kill(readPid("daemon"));
});

test("why shows a failed check after the recovery, without the check's command or output", async ({
  directory,
  script,
}) => {
  const broken = join(directory, "broken");
  const check = `-check-exec=echo s3cret; ! test -e ${broken}`;
  const proc = script("exec sleep 600", { flags: [check, "-check-interval=100ms"] });
  await proc.waitForState("ready");
  writeFileSync(broken, "");
  await proc.waitForState("starting");
  rmSync(broken);
  await proc.waitForState("ready");
  const { stdout } = await proc.cli("why", "app");
  expect(stdout).toMatch(
    /Readiness history:\n(.*\n)*.*: not ready: check command: exit status 1\n/,
  );
  expect(stdout).not.toContain("s3cret");
});
