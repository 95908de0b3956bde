import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { agentTest, runAgentToExit, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { type Agent, runCli } from "../../support/agent/agents.ts";
import { handlersDir } from "../../support/handlers/handler-sandbox.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

const poolFlags = [
  "-handler-pool=role=web",
  "-event-handler=*=test ! -e broken && echo $SERF_EVENT $(cut -f 1,4) >>runs",
];

function readRuns(directory: string): string[] {
  const path = join(directory, "runs");
  return existsSync(path) ? readFileSync(path, "utf8").trimEnd().split("\n") : [];
}

function waitForRun(directory: string, run: string): Promise<unknown> {
  return eventually(run, () => readRuns(directory).includes(run), {
    last: () => readRuns(directory),
  });
}

function run({ rpc }: Agent, ...args: readonly string[]) {
  return runCli("gossipd", args, { env: { SERF_RPC_ADDR: rpc } });
}

test("confirms a drain only after the handler has succeeded, and writes no file", async ({
  directory,
  expect,
  start,
}) => {
  const lb = await start(poolFlags, { name: "lb", cwd: directory });
  const web = await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1" });
  await waitForRun(directory, "member-join web1 role=web");
  await run(web, "tags", "-set", "note=two words");
  await waitForRun(directory, "member-update web1 note=two words,role=web");

  writeFileSync(join(directory, "broken"), "");
  expect((await run(web, "drain", "-timeout=2s")).code).toBe(1);
  await waitForOutput(lb, "sync failed");
  expect(await run(lb, "lb", "status")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("handler test failed for web1: exit status 1"),
  });

  rmSync(join(directory, "broken"));
  expect((await run(web, "drain", "-timeout=50s")).code).toBe(0);
  expect(readRuns(directory).slice(2)).toEqual(["member-leave web1 note=two words,role=web"]);
  expect(readdirSync(directory)).toEqual(["runs"]);
});

test("adds no line to piped lb status for a selected role without members", async ({
  expect,
  start,
}) => {
  const lb = await start(["-handler-pool=role in (canary|web)", "-event-handler=true"], {
    name: "lb",
  });
  await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1" });
  const fetchServices = async () =>
    JSON.parse((await run(lb, "lb", "status", "-format=json")).stdout).balancers[0].pools[0]
      ?.services;
  await expect
    .poll(fetchServices)
    .toMatchObject([{ state: "healthy" }, { label: "role=canary", state: "unused" }]);
  const { stdout } = await run(lb, "lb", "status");
  expect(stdout.match(/^ *traffic.*/gm)).toEqual([
    expect.stringMatching(/Pool \S+ has 1 server in rotation/),
  ]);
});

test("delivers a departure that it missed while it was down", async ({
  directory,
  expect,
  start,
}) => {
  const web1 = await start(["-tag=role=web"], { name: "web1" });
  // Members without a port tag may share an IP address.
  const options = { name: "web2", ip: web1.ip, port: 7947, rpcPort: 7374 };
  const web2 = await start(["-tag=role=web", `-join=${web1.gossip}`], options);
  const flags = [...poolFlags, "-handler-journal=journal", `-join=${web2.gossip}`];
  const lb = await start(flags, { name: "lb", cwd: directory });
  await waitForRun(directory, "member-join web1 role=web web2 role=web");
  await lb.stop();
  await run(web2, "tags", "-set", "role=api");
  await start(flags, { name: "lb", cwd: directory, ip: lb.ip });
  await waitForRun(directory, "member-join web1 role=web");
  expect(readRuns(directory).slice(1, -1)).toEqual(["member-leave web2 role=web"]);
});

test.for([
  {
    tags: ["-tag=role=Web"],
    reason: "web1 has role=Web",
    note: "but web1 is not in any pool",
  },
  {
    tags: ["-tag=role=web", "-tag=state=up"],
    reason: "the tag state=up counts as maintenance",
    note: "but web1 is out: the tag state=up counts as maintenance",
  },
])(
  "explains a pool that is empty because its server has $tags",
  async ({ note, reason, tags }, { directory, expect, start }) => {
    const lb = await start(poolFlags, { name: "lb", cwd: directory });
    expect((await run(lb, "doctor")).code).toBe(0);
    const web = await start([`-join=${lb.ip}`, ...tags], { name: "web1" });
    expect(await run(lb, "wait", "-name=web1", "-lb-applied")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining(`1 load balancer in sync, ${note}`),
    });
    await waitForOutput(lb, "pool has no members");
    await waitForOutput(lb, reason);
    expect((await run(lb, "lb", "status")).stdout).toMatch(
      new RegExp(`empty +pool web: .*${reason}`),
    );
    expect(await run(lb, "doctor")).toMatchObject({
      code: 1,
      stdout: expect.stringContaining(reason),
    });

    await run(web, "tags", "-set", "role=web", "-set", "state=ready");
    const { stdout } = await run(lb, "wait", "-tag=state=ready", "-lb-applied");
    expect(stdout).toMatch(/in sync\n$/);
    expect((await run(lb, "lb", "status")).stdout).not.toContain("empty");
    // A rejected member does not fail the check while another one is serving.
    await start([`-join=${lb.ip}`, "-tag=role=web", "-tag=port=x"], { name: "web2" });
    await waitForOutput(lb, "member rejected from pool");
    // doctor asks web2 to connect back, which can time out while web2 is starting on a busy machine.
    const report = await eventually("web2 reaches the balancer", async () => {
      const result = await run(lb, "doctor");
      return !result.stdout.includes("is unreachable") && result;
    });
    expect(report).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("web2 was rejected"),
    });
  },
);

test("warns that only the last of several selectors is used", async ({ expect }) => {
  const flags = ["-handler-pool=role=api", ...poolFlags];
  expect((await runCli("gossipd", ["config", "check", ...flags])).stdout).toContain(
    "-handler-pool is repeated",
  );
});

test("keeps delivering after a reload that changes the -lb configuration", async ({
  directory,
  expect,
  start,
}) => {
  const configure = (name: string) => {
    const pools = [{ name: "db", members: "role=db", port: 5432 }];
    const balancers = [{ name, config: "proxy.conf", reload: ["true"], pools }];
    writeFileSync(join(directory, "lb.json"), JSON.stringify({ state_dir: "state", balancers }));
  };
  writeFileSync(join(directory, "proxy.conf"), "# gossipd begin db\n# gossipd end db\n");
  configure("first");
  const lb = await start([...poolFlags, "-lb=lb.json"], { name: "lb", cwd: directory });
  const web = await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1" });
  await waitForRun(directory, "member-join web1 role=web");
  configure("second");
  lb.signal("SIGHUP");
  await waitForOutput(lb, "load balancer configuration applied");
  expect((await run(web, "drain", "-timeout=50s")).code).toBe(0);
  expect(readRuns(directory)).toEqual(["member-join web1 role=web", "member-leave web1 role=web"]);
});

test("does not start with an invalid selector", async ({ expect }) => {
  const { code, lines } = await runAgentToExit("-handler-pool=role=");
  expect(code).toBe(1);
  expect(lines.join()).toContain('-handler-pool (handler_pool): invalid selector "role="');
});

test.for([
  { flags: [], warning: "takes member-join but not member-update" },
  { flags: ["-handler-pool=role=web"], warning: "no handler takes member-leave" },
])(
  "warns that a lone join handler with $flags misses an event",
  async ({ flags, warning }, { expect }) => {
    const handler = `-event-handler=member-join='${join(handlersDir, "member-join.sh")}'`;
    expect((await runCli("gossipd", ["config", "check", handler, ...flags])).stdout).toContain(
      warning,
    );
  },
);

test("warns at start-up and in doctor if an alert takes the failures from the pool's script", async ({
  expect,
  start,
}) => {
  const lb = await start([
    "-handler-pool=role=web",
    "-event-handler=member-join,member-leave=cat",
    "-event-handler=member-failed=true",
  ]);
  const warning = '"cat" does not run when a server fails';
  expect(await run(lb, "doctor")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(warning),
  });
  expect(lb.combinedOutput).toContain(warning);
});

test("notes at start-up, in config check and in doctor that a leave script gets no failures", async ({
  expect,
  start,
}) => {
  const flags = [
    "-handler-pool=role=web",
    "-event-handler=member-join=sort",
    "-event-handler=member-leave=cat",
    "-event-handler=member-failed=true",
  ];
  const lb = await start(flags);
  const note =
    /"cat" does not run when a server fails, because another handler, "true".*"background:"/s;
  const result = { code: 0, stdout: expect.stringMatching(note) };
  expect(await run(lb, "doctor")).toMatchObject(result);
  const check = await runCli("gossipd", ["config", "check", "-bind=127.0.0.1", ...flags]);
  expect(check).toMatchObject(result);
  expect(check.stdout).toContain("The configuration is valid.");
  expect(lb.combinedOutput.match(/INFO.*leave handler does not run.*script=cat/g)).toHaveLength(1);
});

test("names a server without a port tag in lb status and doctor until it has one", async ({
  directory,
  expect,
  start,
}) => {
  const lb = await start(poolFlags, { name: "lb", cwd: directory });
  const web = await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1" });
  await run(lb, "wait", "-name=web1", "-lb-applied");
  expect(await run(lb, "lb", "status")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("warning   no port tag on web1:"),
  });
  expect(await run(lb, "doctor")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("no port tag on web1"),
  });
  await run(web, "tags", "-set", "port=7946");
  await waitForRun(directory, "member-join web1 port=7946,role=web");
  expect((await run(lb, "lb", "status")).stdout).not.toContain("warning");
});

test.for([
  { flags: [], warns: true },
  { flags: ["-snapshot=snapshot"], warns: false },
])(
  "with $flags, explains the consequences of a pause and an override",
  async ({ flags, warns }, { directory, expect, start }) => {
    const lb = await start([...poolFlags, ...flags], { name: "lb", cwd: directory });
    await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1" });
    expect((await run(lb, "wait", "-name=web1", "-serving")).code).toBe(0);
    const pause = await run(lb, "lb", "pause");
    expect(pause.code, pause.stdout).toBe(0);
    expect((await run(lb, "drain", "-timeout=2s", "web1")).stdout).toContain(
      "the balancer is paused",
    );
    await run(lb, "wait", "-tag=state=draining");
    const override = await run(lb, "lb", "override", "web1", "ready");
    expect(override.stdout).toContain("cancels the member's drain");
    for (const { stdout } of [pause, override])
      expect(/restart.*-snapshot/.test(stdout)).toBe(warns);
    expect((await run(lb, "lb", "resume")).stdout).not.toContain("warning");
  },
);

test("doctor only warns about a role that was drained, and fails for one that is not ready", async ({
  expect,
  start,
}) => {
  const lb = await start(["-handler-pool=role", "-event-handler=true"], { name: "lb" });
  const join = (role) => start([`-join=${lb.ip}`, `-tag=role=${role}`], { name: `${role}1` });
  const [api] = await Promise.all(["api", "web"].map(join));
  expect((await run(lb, "wait", "-members=2", "-serving")).code).toBe(0);
  const readFinding = async () => {
    const { stdout } = await run(lb, "doctor", "-format=json");
    return JSON.parse(stdout).findings.find(({ found }) => found.includes("service role=api"));
  };
  expect((await run(api, "drain", "-timeout=50s")).code).toBe(0);
  await expect.poll(readFinding).toMatchObject({ result: "warn" });
  await run(api, "tags", "-set=state=starting");
  await expect.poll(readFinding).toMatchObject({ result: "fail" });
});
