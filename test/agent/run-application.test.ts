import { chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { expect } from "vitest";
import { eventually, pause } from "../../src/kit/waiting.js";
import { runs, runTest } from "./run-process.js";

const test = runTest.concurrent;

/** A script that ignores SIGTERM and runs until it is killed. */
const deaf = "trap '' TERM; echo deaf; while :; do sleep 0.1; done";

test("passes stdin and stdout to the application and exits with its status", async ({ run }) => {
  const own = run(["sh", "-c", 'cat; echo "$0/$1"; exit 7', "a b", "-x"], { input: "in\n" });
  expect(await own.exited).toBe(7);
  expect(own.stdout).toBe("in\na b/-x\n");
  expect(own.stderr).toContain('application ended end="exit status 7"');
});

test("sets SERF_RPC_ADDR for the application and hides the agent's secrets", async ({ script }) => {
  const own = script('echo "$SERF_RPC_ADDR,$GOSSIPD_RPC_AUTH,$GOSSIPD_RESTART"', {
    env: { GOSSIPD_RPC_AUTH: "secret", GOSSIPD_RESTART: "no", SERF_RPC_ADDR: "" },
  });
  expect(await own.exited).toBe(0);
  expect(own.stdout).toBe(`${own.ip}:7373,,no\n`);
});

test.for([
  { app: "no-such-program", status: 127, reason: "no such program in PATH" },
  { app: "/no/such/file", status: 127, reason: "no such file" },
  { app: "/usr", status: 126, reason: "is a directory" },
])(
  "fails to start $app with '$reason' and exit status $status",
  async ({ app, reason, status }, { run }) => {
    const own = run([app]);
    expect(await own.exited).toBe(status);
    const line = `application could not be started end=${JSON.stringify(`${JSON.stringify(app)}: ${reason}`)}`;
    expect(own.stderr).toContain(`[ERR] agent: ${line}`);
  },
);

test.for([
  {
    text: "#!/no/interpreter\n",
    mode: 0o755,
    reason: /the interpreter that .*app needs is missing/,
  },
  { text: "#!/bin/sh\n", mode: 0o644, reason: /permission denied: it is not executable/ },
])(
  "exits with 126 for a file with mode $mode and content $text",
  async ({ mode, reason, text }, { folder, run }) => {
    const file = join(folder, "app");
    writeFileSync(file, text);
    chmodSync(file, mode);
    const own = run([file]);
    expect(await own.exited).toBe(126);
    expect(own.stderr).toMatch(reason);
  },
);

test.for([
  { flag: "-check-tcp=0", fault: '-check-tcp (check_tcp): "0" is no port' },
  { flag: "-restart=often", fault: '-restart (restart): "often" is none of no, on-failure' },
  { flag: "-stop-signal=FOO", fault: '-stop-signal (stop_signal): there is no signal "FOO"' },
])("rejects $flag before starting the application", async ({ fault, flag }, { script }) => {
  const own = script("echo here", { flags: [flag] });
  expect(await own.exited).toBe(1);
  expect(own.stdout).toBe("");
  expect(own.stderr).toContain(fault);
});

test("leaves the cluster without draining when the application exits", async ({
  folder,
  peer,
  script,
}) => {
  const other = await peer(["-tag=balancer=edge"]);
  const go = join(folder, "go");
  const own = script(`until test -e ${go}; do sleep 0.05; done; exit 4`, {
    flags: [`-retry-join=${other.ip}`],
  });
  await eventually("it is seen", async () => (await other.statuses()).app === "alive");
  writeFileSync(go, "");
  expect(await own.exited).toBe(4);
  // There is nothing to drain once the application has exited.
  expect(own.stderr).not.toContain("waiting until load balancers");
  expect(await other.statuses()).toEqual({ app: "left", peer: "alive" });
});

test("advertises starting from the first join and ready once the checks pass", async ({
  folder,
  peer,
  script,
}) => {
  const told = join(folder, "told");
  const other = await peer([`-event-handler=member-join,member-update=cat >> ${told}`]);
  const ready = join(folder, "ready");
  const own = script("exec sleep 60", {
    flags: [`-retry-join=${other.ip}`, `-check-exec=test -e ${ready}`, "-check-interval=100ms"],
  });
  const heard = (state: string) =>
    eventually(
      `the other's handler knows that it is ${state}`,
      () => existsSync(told) && readFileSync(told, "utf8").includes(`state=${state}`),
    );
  await own.untilWritten("application is not ready yet");
  await heard("starting");
  writeFileSync(ready, "");
  await own.untilState("ready");
  await heard("ready");
  const states = readFileSync(told, "utf8").matchAll(/^app\t.*state=(\w+)/gm);
  expect([...states].map(([, state]) => state)).toEqual(["starting", "ready"]);
});

test("requires all TCP, HTTP and exec checks to pass before ready", async ({ folder, run }) => {
  const server = `
    let status = 503;
    process.on("SIGUSR1", () => (status = 302));
    require("node:http").createServer((_, answer) => {
      answer.writeHead(status, { location: "/elsewhere" }).end();
    }).listen(0, "127.0.0.1", function () {
      require("node:fs").writeFileSync(process.argv[1], String(this.address().port));
    });`;
  const file = join(folder, "port");
  // The application listens on an ephemeral port, which is only known once it is running.
  const own = run([process.execPath, "-e", server, file], {
    env: {
      GOSSIPD_CHECK_EXEC: `test -s ${file}\nset -- $(cat ${file}); exec 3<>/dev/null; test "$1" -gt 0`,
      GOSSIPD_CHECK_INTERVAL: "300ms",
    },
  });
  await own.untilState("ready");
  const port = readFileSync(file, "utf8");
  const second = run([process.execPath, "-e", "setInterval(() => {}, 1000)"], {
    env: { GOSSIPD_CHECK_TCP: port, GOSSIPD_CHECK_HTTP: `${port}/health` },
  });
  await second.untilWritten(`GET http://127.0.0.1:${port}/health: status 503`);
  expect(await second.state()).toBe("starting");
  // The signal is forwarded to the first application.
  own.signal("SIGUSR1");
  await second.untilState("ready");
});

test("clears ready when checks fail, and lets maint override the check results", async ({
  folder,
  script,
}) => {
  const broken = join(folder, "broken");
  const own = script("exec sleep 60", {
    flags: [`-check-exec=! test -e ${broken}`, "-check-interval=300ms", "-check-fall=2"],
  });
  await own.untilState("ready");
  expect((await own.cli("maint", "-no-wait")).code).toBe(0);
  await own.untilState("maint");
  writeFileSync(broken, "");
  await own.untilWritten("application is not ready any more");
  expect(await own.state()).toBe("maint");
  // Setting `ready` hands control of the state back to the checks.
  expect((await own.cli("ready", "-no-wait")).code).toBe(0);
  await own.untilState("starting");
  expect((await own.cli("tags", "-set", "state=ready")).code).toBe(0);
  expect(await own.state()).toBe("starting");
});

test("keeps a maint state that was set during startup after the checks pass", async ({
  folder,
  script,
}) => {
  const ready = join(folder, "ready");
  const tags = join(folder, "tags.json");
  writeFileSync(tags, '{"role":"web","state":"ready"}');
  const own = script("exec sleep 60", {
    flags: [`-check-exec=test -e ${ready}`, "-check-interval=300ms", `-tags-file=${tags}`],
  });
  await own.untilState("starting");
  await own.cli("maint", "-no-wait");
  writeFileSync(ready, "");
  await own.untilWritten("application is ready");
  expect(await own.state()).toBe("maint");
  expect(JSON.parse(readFileSync(tags, "utf8"))).toEqual({ role: "web", state: "maint" });
  await own.cli("ready", "-no-wait");
  await own.untilState("ready");
  expect(JSON.parse(readFileSync(tags, "utf8"))).toEqual({ role: "web" });
});

test("restarts a failing application with backoff until the restart limit", async ({
  folder,
  peer,
  script,
}) => {
  const lives = join(folder, "lives");
  const told = join(folder, "told");
  const other = await peer([`-event-handler=member-join,member-update=cat >> ${told}`]);
  const own = script(`echo x >> ${lives}; sleep 1.5; exit 9`, {
    flags: [`-retry-join=${other.ip}`, "-restart=on-failure:2", "-check-exec=true"],
  });
  expect(await own.exited).toBe(9);
  expect(readFileSync(lives, "utf8")).toBe("x\nx\nx\n");
  expect(
    own.stderr.match(/is started again .*rest=\d+/g)?.map((line) => /\d+$/.exec(line)?.[0]),
  ).toEqual(["100", "200"]);
  expect(await other.statuses()).toEqual({ app: "left", peer: "alive" });
});

test("starts a missing program once it appears when -restart=always is set", async ({
  folder,
  run,
}) => {
  const app = join(folder, "late");
  const own = run([app], { flags: ["-restart=always"] });
  await own.untilWritten("no such file");
  expect(await own.state()).toBe("starting");
  writeFileSync(app, "#!/bin/sh\nexec sleep 60\n");
  chmodSync(app, 0o755);
  await own.untilState("ready");
  own.signal("SIGTERM");
  expect(await own.exited).toBe(143);
});

test("does not start a leave when stopped during restart backoff with leave_on_terminate false", async ({
  script,
}) => {
  const env = { GOSSIPD_LEAVE_ON_TERMINATE: "false" };
  const own = script("exit 9", { flags: ["-restart=always"], env });
  await own.untilWritten("rest=800");
  own.signal("SIGTERM");
  await own.exited;
  expect(own.stderr).toContain("Shutdown without a Leave");
  expect(own.stderr).not.toContain("The application has ended, leaving");
});

test.for(["TERM", "leave"])(
  "drains, waits for the balancer, stops the application and then leaves on %s",
  async (how, { folder, peer, script }) => {
    const go = join(folder, "go");
    const state = join(folder, "state");
    const asked = join(folder, "asked");
    writeFileSync(state, "serving");
    const answer = `echo >> ${asked}; read -r node; printf '{"balancer":"edge","node":"%s","state":"%s","inUse":2}\\n' "$node" "$(cat ${state})"`;
    const balancer = await peer([
      "-tag=balancer=edge",
      `-event-handler=query:lb-drained=${answer}`,
    ]);
    const own = script(
      `trap 'echo told; until test -e ${go}; do sleep 0.05; done; exit 5' TERM; echo up; while :; do sleep 0.05; done`,
      { flags: [`-retry-join=${balancer.ip}`, "-drain-timeout=60s", "-stop-timeout=60s"] },
    );
    await own.untilWritten("up");
    await eventually("it is seen", async () => (await balancer.statuses()).app === "alive");
    const left = how === "TERM" ? own.signal("SIGTERM") : own.cli("leave");
    await eventually("the balancer sees it draining", async () =>
      (await balancer.members()).some(({ tags }) => tags.state === "draining"),
    );
    await eventually("it asks again", () => existsSync(asked) && readFileSync(asked).length > 1);
    expect(own.stdout).toBe("up\n");
    writeFileSync(state, "out");
    await own.untilWritten("told");
    expect((await balancer.statuses()).app).toBe("alive");
    writeFileSync(go, "");
    expect(await own.exited).toBe(5);
    await left;
    expect((await balancer.statuses()).app).toBe("left");
  },
);

test("waits for -stop-delay before signalling the application", async ({ script }) => {
  const own = script("trap 'date +%s%N; exit 0' TERM; echo up; while :; do sleep 0.02; done", {
    flags: ["-stop-delay=2s"],
  });
  await own.untilWritten("up");
  const began = Date.now();
  own.signal("SIGTERM");
  expect(await own.exited).toBe(0);
  const told = Number(own.stdout.split("\n")[1]) / 1e6;
  expect(told - began).toBeGreaterThan(1_900);
});

test("treats two SIGINTs in quick succession as one", async ({ script }) => {
  const own = script("trap 'sleep 0.5; exit 6' TERM; echo up; while :; do sleep 0.02; done");
  await own.untilWritten("up");
  own.signal("SIGINT");
  await pause(5);
  own.signal("SIGINT");
  expect(await own.exited).toBe(6);
});

test("advertises draining on shutdown even without a balancer", async ({
  folder,
  peer,
  script,
}) => {
  const go = join(folder, "go");
  const other = await peer();
  const wait = `until test -e ${go}; do sleep 0.05; done`;
  const own = script(`trap '${wait}; exit 0' TERM; echo up; while :; do sleep 0.05; done`, {
    flags: [`-retry-join=${other.ip}`, "-stop-timeout=60s"],
  });
  await own.untilWritten("up");
  await eventually("it is seen", async () => (await other.statuses()).app === "alive");
  own.signal("SIGTERM");
  await eventually("it is seen draining", async () =>
    (await other.members()).some(({ tags }) => tags.state === "draining"),
  );
  writeFileSync(go, "");
  expect(await own.exited).toBe(0);
});

test("kills the process group when the application ignores the stop signal", async ({
  folder,
  script,
}) => {
  const file = join(folder, "pid");
  const own = script(`sh -c "${deaf}" & echo $! > ${file}; ${deaf}`, {
    flags: ["-stop-timeout=500ms"],
  });
  await own.untilWritten("deaf");
  await eventually("both run", () => own.stdout === "deaf\ndeaf\n");
  own.signal("SIGTERM");
  expect(await own.exited).toBe(137);
  expect(runs(Number(readFileSync(file, "utf8")))).toBe(false);
});

test("terminates leftover processes when the application exits", async ({ folder, script }) => {
  const file = join(folder, "pid");
  const own = script(`sleep 60 & echo $! > ${file}; exit 0`);
  expect(await own.exited).toBe(0);
  expect(runs(Number(readFileSync(file, "utf8")))).toBe(false);
});

test("forwards HUP, QUIT, USR1, USR2, ALRM and WINCH to the application", async ({ script }) => {
  const traps = ["HUP", "QUIT", "USR1", "USR2", "ALRM", "WINCH"].map(
    (name) => `trap 'echo ${name}' ${name};`,
  );
  const own = script(`${traps.join(" ")} echo up; while :; do sleep 0.05; done`);
  await own.untilWritten("up");
  for (const name of ["HUP", "QUIT", "USR1", "USR2", "ALRM", "WINCH"]) {
    own.signal(`SIG${name}` as NodeJS.Signals);
    await own.untilWritten(`${name}\n`);
  }
  expect(own.stdout).toBe("up\nHUP\nQUIT\nUSR1\nUSR2\nALRM\nWINCH\n");
  // SIGHUP also reloads the agent.
  expect(own.stderr).toContain("==> Reloading configuration...");
  expect(own.stderr).not.toContain("Metrics");
});

test("suggests -stop-signal when a forwarded signal terminates the application", async ({
  script,
}) => {
  const own = script("trap 'exit 0' QUIT; echo up; while :; do sleep 0.05; done");
  await own.untilWritten("up");
  own.signal("SIGQUIT");
  expect(await own.exited).toBe(0);
  expect(own.stderr).toContain("==> Warning: it ended after SIGQUIT");
  expect(own.stderr).toContain("give -stop-signal QUIT");
});

test("leaves gracefully on the configured stop signal and sends it to the application", async ({
  script,
}) => {
  const own = script("trap 'echo quit; exit 0' QUIT; echo up; while :; do sleep 0.05; done", {
    flags: ["-stop-signal=QUIT"],
  });
  await own.untilWritten("up");
  own.signal("SIGQUIT");
  expect(await own.exited).toBe(0);
  expect(own.stdout).toBe("up\nquit\n");
  expect(own.stderr).toContain("requesting graceful leave");
});

test("kills the application on a second SIGTERM", async ({ script }) => {
  const own = script(deaf);
  await own.untilWritten("deaf");
  own.signal("SIGTERM");
  await own.untilWritten("Gracefully shutting down");
  await pause(200);
  own.signal("SIGTERM");
  expect(await own.exited).toBe(137);
});

test("leaves gracefully when the application exits during the initial join", async ({
  peer,
  run,
}) => {
  const other = await peer();
  const own = run(["true"], { flags: [`-join=${other.ip}`] });
  expect(await own.exited).toBe(0);
  expect((await other.statuses()).app).toBe("left");
});

test("leaves without waiting for the join of an unresponsive seed when the application exits", async ({
  peer,
  script,
}) => {
  const silent = createServer(() => {});
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
  const { port } = silent.address() as AddressInfo;
  const other = await peer();
  const own = script("sleep 1; exit 4", {
    flags: ["-profile=lan", `-join=${other.ip}`, `-join=127.0.0.1:${port}`],
  });
  expect(await own.exited).toBe(4);
  // An agent that waited for the seed would log the timeout of that join.
  expect(own.stderr).not.toContain("i/o timeout");
  expect((await other.statuses()).app).toBe("left");
  silent.close();
});

test("stops the application when the initial join fails", async ({ script }) => {
  // The seed closes the connection once the application has printed its PID.
  const seed = createServer((caller) => own.untilWritten("I am ").then(() => caller.destroy()));
  await new Promise<void>((resolve) => seed.listen(0, "127.0.0.1", resolve));
  const own = script('echo I "am" $$; exec sleep 60', {
    flags: ["-profile=lan", `-join=127.0.0.1:${(seed.address() as AddressInfo).port}`],
  });
  expect(await own.exited).toBe(1);
  seed.close();
  expect(runs(Number(own.stdout.replace("I am ", "")))).toBe(false);
});

test("terminates the application when the agent is killed with SIGKILL", async ({
  folder,
  script,
}) => {
  const file = join(folder, "pid");
  const own = script(`echo $$ > ${file}; ${deaf}`);
  await own.untilWritten("deaf");
  own.signal("SIGKILL");
  await own.exited;
  const pid = Number(readFileSync(file, "utf8"));
  await eventually("the application is gone", () => !runs(pid));
});

test("terminates a starting application when the agent is killed, but not an earlier run's daemon", async ({
  folder,
  run,
}) => {
  const file = (name: string): string => join(folder, name);
  const pidIn = (name: string): number => Number(readFileSync(file(name), "utf8"));
  const app = `cd ${folder}
    if ! test -e daemon; then
      setsid sh -c 'echo $$ > daemon; exec sleep 60' > /dev/null 2>&1 &
      until test -s daemon; do sleep 0.02; done
      exit 1
    fi
    echo $$ > application; kill -KILL "$PPID"; ${deaf}`;
  const own = run(["sh", "-c", app], { flags: ["-restart=always"] });
  await own.exited;
  await eventually("the application is gone", () => !runs(pidIn("application")));
  expect(runs(pidIn("daemon"))).toBe(true);
  process.kill(pidIn("daemon"));
});
