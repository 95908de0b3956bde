import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { runCommandLine } from "../../src/cli/main.js";
import { describeStaleness } from "../../src/lb/report/read-status.js";
import {
  type BalancerStatus,
  createBalancerCounters,
  type LbStatus,
  type ServerStatus,
} from "../../src/lb/report/status.js";
import { Bench } from "../rpc/bench.js";
import { member } from "../rpc/scripted-api.js";
import { balancerStatus } from "../support/balancer-status.js";
import { FakeScreen, FakeTerminal } from "./fake-terminal.js";
import { type Ran, run } from "./run-command.js";

const version = "0123456789ab";
const other = "ba9876543210";

/** Creates the status of a balancer that is in sync. */
function balancer(name: string, more: Partial<BalancerStatus> = {}): BalancerStatus {
  const since = "2026-01-01T12:00:00.000Z";
  const counters = { ...createBalancerCounters(), passes: 1 };
  const versions = { version, applied: version, written: version };
  return balancerStatus({
    name,
    ...versions,
    since,
    appliedAt: since,
    pools: [],
    counters,
    ...more,
  });
}

function statusOf(balancers: readonly BalancerStatus[], more: Partial<LbStatus> = {}): LbStatus {
  const renewedBy = new Date(Date.now() + 60_000).toISOString();
  const keeper = { pid: process.pid, renewedBy };
  return {
    at: new Date().toISOString(),
    keeper,
    self: "lb1",
    joined: true,
    virtualIp: null,
    balancers,
    ...more,
  };
}

/** Creates a directory with an lb.json and the given status file. */
function folderWith(status: unknown): string {
  const folder = mkdtempSync(join(tmpdir(), "gossipd-lb-status-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, "state"));
  writeFileSync(join(folder, "state", "status.json"), JSON.stringify(status));
  const pools = [{ members: "role=web" }];
  const config = { state_dir: "state", balancers: [{ config: "haproxy.cfg", pools }] };
  writeFileSync(join(folder, "lb.json"), JSON.stringify(config));
  return folder;
}

/** Runs `lb status` against the lb.json in `directory`. */
async function statusIn(folder: string, ...flags: readonly string[]): Promise<Ran> {
  const terminal = new FakeTerminal({ GOSSIPD_LB: join(folder, "lb.json") });
  const code = await runCommandLine(["lb", "status", ...flags], terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

const hold = {
  pool: "web",
  kind: "mass loss",
  nodes: ["web1"],
  reason: "3 of 4 failed",
  until: null,
} as const;

describe("lb status exit code", () => {
  test.for<[string, Partial<BalancerStatus>, number]>([
    ["0 in step", {}, 0],
    ["0 while requests are under way", { condition: "waiting", applied: null }, 0],
    ["0 while a round is under way", { condition: "working" }, 0],
    ["1 if the last round failed", { condition: "failed", ok: false, reason: "no" }, 1],
    ["1 if the proxy cannot be asked", { ok: false, reason: "no socket" }, 1],
    ["1 if something is held", { holds: [hold] }, 1],
    ["1 while it is paused", { condition: "paused" }, 1],
    ["1 before there is a view", { condition: "warming up" }, 1],
  ])("exits with %s", async ([, more, code]) => {
    const folder = folderWith(statusOf([balancer("edge"), balancer("api", more)]));
    expect(await statusIn(folder)).toMatchObject({ code, stderr: "" });
  });

  test("exits with 2 and reports a stale status when the managing process is gone", async () => {
    const keeper = { pid: 2 ** 22 + 1, renewedBy: new Date(Date.now() + 60_000).toISOString() };
    const at = new Date(Date.now() - 90_000).toISOString();
    const ran = await statusIn(folderWith(statusOf([balancer("edge")], { at, keeper })));
    expect(ran.code).toBe(2);
    expect(ran.stdout).toContain(
      `\nThis may not be so now: process ${2 ** 22 + 1} that kept it is gone; this is 1m30s old.\n`,
    );
  });

  test("exits according to the last run when no process manages the balancer", async () => {
    const ran = await statusIn(folderWith(statusOf([balancer("edge")], { keeper: null })));
    expect(ran.code).toBe(0);
    expect(ran.stdout).toContain(
      "\nNobody keeps this in step between passes; the last was 0s ago.\n",
    );
  });

  test.for([
    { status: "nonsense", fault: "it is none" },
    { status: null, fault: "it is none" },
    { status: { balancers: "edge" }, fault: "it is none" },
    { status: { format: 2 }, fault: "a later release of gossipd wrote it; ask with that" },
  ])("exits with 2 when the status file contains $status", async ({ status, fault }) => {
    const folder = folderWith(status);
    const file = join(folder, "state", "status.json");
    expect(await statusIn(folder)).toEqual({
      code: 2,
      stdout: "",
      stderr: `No status of a load balancer in ${file}: ${fault}\n`,
    });
  });

  test("exits with 2 when the status file is missing", async () => {
    const folder = folderWith({});
    rmSync(join(folder, "state", "status.json"));
    expect(await statusIn(folder)).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/no such file or directory\n$/),
    });
  });

  test("exits with 2 and lists every error when the configuration is invalid", async () => {
    const folder = folderWith({});
    writeFileSync(join(folder, "lb.json"), '{"balancers":[{"pools":[{"port":0}]}]}');
    const { code, stderr } = await statusIn(folder);
    expect(code).toBe(2);
    expect(stderr.trimEnd().split("\n").length).toBe(3);
  });
});

test.for([
  { pid: 1, renewedBy: "2026-01-01T12:00:30Z", runs: true, said: undefined },
  {
    pid: 1,
    renewedBy: "2026-01-01T12:00:10Z",
    runs: true,
    said: "process 1 runs, but has said nothing for 20s",
  },
  {
    pid: 1,
    renewedBy: "2026-01-01T12:00:30Z",
    runs: false,
    said: "process 1 that kept it is gone; this is 20s old",
  },
])(
  "staleness of a status from PID $pid, valid until $renewedBy, running: $runs, is: $said",
  ({ pid, renewedBy, runs, said }) => {
    const status = statusOf([], { at: "2026-01-01T12:00:00Z", keeper: { pid, renewedBy } });
    expect(describeStaleness(status, new Date("2026-01-01T12:00:20Z"), () => runs)).toBe(said);
  },
);

test("lb status -format=json prints the status file plus a stale field", async () => {
  const status = statusOf([balancer("edge")]);
  const { stdout } = await statusIn(folderWith(status), "-format=json");
  expect(JSON.parse(stdout)).toEqual({ ...status, stale: null });
});

describe("lb status server table", () => {
  const since = new Date(Date.now() - 600_000).toISOString();
  const server = (node: string, more: Partial<ServerStatus> = {}): ServerStatus => ({
    node,
    ip: "10.20.30.40",
    port: 8080,
    weight: 100,
    desired: { admission: "ready", cause: "alive" },
    inFile: true,
    served: { name: "s01", state: "ready", weight: 100, up: true, inUse: 3 },
    since,
    ...more,
  });
  const tableOf = async (
    servers: readonly ServerStatus[],
    display?: FakeScreen,
  ): Promise<string[]> => {
    const folder = folderWith(
      statusOf([balancer("edge", { pools: [{ name: "web", servers, free: 0 }] })]),
    );
    const terminal = new FakeTerminal({ GOSSIPD_LB: join(folder, "lb.json") });
    terminal.display = display;
    await runCommandLine(["lb", "status"], terminal);
    const lines = terminal.stdout.trimEnd().split("\n");
    return lines.slice(lines.indexOf("  pool web") + 1).map((line) => line.replace(/\S+$/, ""));
  };
  const name = "web-7d9f8b6c5d-x2k4q.production.eu-west-1.compute.internal";
  const draining = { admission: "drain", cause: "draining" } as const;

  test("shortens long names on a TTY and lists unhealthy servers first", async () => {
    const servers = [server(name), server("web2", { desired: draining })];
    expect(await tableOf(servers, new FakeScreen())).toEqual([
      "    SERVER          ADDRESS           WANTED            SERVED     IN USE  ",
      "    web2            10.20.30.40:8080  drain (draining)  ready s01       3  ",
      "    web-7d9…ternal  10.20.30.40:8080  ready (alive)     ready s01       3  ",
    ]);
  });

  test("prints full names when stdout is not a TTY", async () => {
    expect((await tableOf([server(name)])).at(-1)).toContain(`    ${name}  10.20.30.40:8080  `);
  });

  test("shows the WEIGHT and FILE columns when a server has non-default values", async () => {
    const [titles] = await tableOf([server("web1"), server("web2", { weight: 5, inFile: false })]);
    expect(titles).toMatch(/ADDRESS +WEIGHT +WANTED +FILE +SERVED/);
  });

  test("omits the live state columns when the proxy reports no server state", async () => {
    const [titles] = await tableOf([server("web1", { served: null })]);
    expect(titles?.trim().split(/ {2,}/)).toEqual(["SERVER", "ADDRESS", "WANTED"]);
  });
});

describe("status of the agent's own balancers", () => {
  async function agentWith(status: LbStatus): Promise<Bench> {
    const bench = await Bench.start();
    const file = join(folderWith(status), "state", "status.json");
    bench.api.sections = new Map([
      ["agent", new Map([["name", "lb1"]])],
      ["load_balancer", new Map([["status_file", file]])],
    ]);
    return bench;
  }

  test("lb status finds the status file through the agent", async () => {
    const bench = await agentWith(statusOf([balancer("edge")]));
    const { code, stdout } = await run(bench, "lb", "status");
    expect(code).toBe(0);
    expect(stdout).toMatch(/^.*edge/);
  });

  test("lb status rejects a status file that belongs to another agent", async () => {
    const bench = await agentWith(statusOf([balancer("edge")], { self: "lb2" }));
    expect(await run(bench, "lb", "status")).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/is of lb2, not of lb1/),
    });
  });

  test("lb status exits with 2 when the agent has no balancer", async () => {
    const bench = await Bench.start();
    const text = "The agent has no load balancer. Give -lb FILE for one that it does not run.\n";
    expect(await run(bench, "lb", "status")).toEqual({ code: 2, stdout: "", stderr: text });
  });

  test("members shows flap damping holds", async () => {
    const until = new Date(2026, 0, 1, 12, 0, 5).toISOString();
    const damped = [
      { node: "web1", penalty: 3.5, until },
      { node: "web2", penalty: 1, until: null },
    ];
    const bench = await agentWith(
      statusOf([balancer("edge", { damped }), balancer("api", { damped })]),
    );
    bench.api.known = [member("web1", { tags: { role: "web" } }), member("web2")];
    const { stdout } = await run(bench, "members");
    expect(stdout).toBe(
      "web1  127.0.0.1:7946  alive  role=web  held out of edge, api until 2026-01-01 12:00:05.000\n" +
        "web2  127.0.0.1:7946  alive\n",
    );
    const { members } = JSON.parse((await run(bench, "members", "-format=json")).stdout);
    expect(members[0].held).toEqual([
      { balancer: "edge", penalty: 3.5, until },
      { balancer: "api", penalty: 3.5, until },
    ]);
    expect(members[1]).not.toHaveProperty("held");
  });

  test("members omits holds when the status file belongs to another agent", async () => {
    const bench = await agentWith(statusOf([balancer("edge")], { self: "lb2" }));
    bench.api.known = [member("web1", { tags: { role: "web" } })];
    const { stdout } = await run(bench, "members");
    expect(stdout).toBe("web1  127.0.0.1:7946  alive  role=web\n");
  });
});

describe("lb status -all", () => {
  const line = (name: string, more: object = {}): string =>
    `${JSON.stringify({ balancer: name, version, applied: version, ok: true, holds: 0, reason: null, ...more })}\n`;

  /**
   * Starts a fake agent whose cluster has the given balancer members and their responses. Undefined
   * means no response.
   */
  async function cluster(answers: Record<string, string | undefined>): Promise<Bench> {
    const bench = await Bench.start();
    bench.api.known = [
      member("web1"),
      member("gone", { tags: { balancer: "edge" }, status: "failed" }),
      ...Object.keys(answers).map((name) => member(name, { tags: { balancer: "edge" } })),
    ];
    const replies = Object.entries(answers).flatMap(([from, text]) =>
      text === undefined ? [] : [{ kind: "response" as const, from, payload: Buffer.from(text) }],
    );
    const isWhole = replies.length === Object.keys(answers).length && replies.length > 0;
    // If all balancers respond, the command must return without waiting for the query to end.
    bench.api.replies = isWhole ? replies : [...replies, { kind: "done" }];
    return bench;
  }

  test("reports agreement when all balancers serve the same version", async () => {
    const bench = await cluster({ lb2: line("edge"), lb1: line("edge") });
    expect(await run(bench, "lb", "status", "-all")).toEqual({
      code: 0,
      stdout: `lb1  edge  wants ${version}  serves ${version}  ok
lb2  edge  wants ${version}  serves ${version}  ok
edge: agree, 2 of 2 on ${version}
`,
      stderr: "",
    });
  });

  test("compares versions only between balancers with the same version format", async () => {
    const later = (served: string): string =>
      line("edge", { v: 2, version: other, applied: served });
    const agreeing = await cluster({ lb1: line("edge"), lb2: later(other), lb3: later(other) });
    expect(await run(agreeing, "lb", "status", "-all")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("edge: agree, "),
    });
    const behind = await cluster({ lb1: line("edge"), lb2: later(version), lb3: later(other) });
    expect(await run(behind, "lb", "status", "-all")).toMatchObject({ code: 1 });
  });

  test("reports the virtual IP holder and exits with 1 when there are two", async () => {
    const address = (state: string): string =>
      `${JSON.stringify({ address: "192.0.2.10/24", holds: state === "holds", state, holder: "lb1" })}\n`;
    const right = await cluster({
      lb1: address("holds") + line("edge"),
      lb2: address("ready") + line("edge"),
    });
    expect(await run(right, "lb", "status", "-all")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("\n192.0.2.10/24: held by lb1, lb2 is ready\n"),
    });
    const both = address("holds") + line("edge");
    expect(
      await run(await cluster({ lb1: both, lb2: both }), "lb", "status", "-all"),
    ).toMatchObject({
      code: 1,
      stdout: expect.stringContaining("192.0.2.10/24: held by lb1 and lb2\n"),
    });
  });

  test("reports differing versions, failures, holds and unresponsive members", async () => {
    const bench = await cluster({
      lb1: line("edge") + line("api", { applied: null, ok: false, reason: "no\nsocket" }),
      lb2: line("edge", { version: other, applied: other, holds: 2 }),
      lb3: undefined,
    });
    expect(await run(bench, "lb", "status", "-all")).toEqual({
      code: 1,
      stdout: `lb1  edge  wants ${version}  serves ${version}  ok
lb1  api   wants ${version}  serves nothing       failed          no\\nsocket
lb2  edge  wants ${other}  serves ${other}  ok      2 held
lb3 did not answer
api: differ, 1 of 1 on none
edge: differ, 1 of 2 on ${version}, 1 of 2 on ${other}
`,
      stderr: "",
    });
  });

  test("prints balancers, unresponsive members and groups as JSON", async () => {
    const bench = await cluster({ lb1: line("edge"), lb2: undefined });
    const { code, stdout } = await run(bench, "lb", "status", "-all", "-format=json");
    expect(code).toBe(1);
    expect(JSON.parse(stdout)).toEqual({
      balancers: [
        {
          member: "lb1",
          balancer: "edge",
          version,
          applied: version,
          ok: true,
          holds: 0,
          reason: null,
        },
      ],
      silent: ["lb2"],
      groups: [{ balancer: "edge", members: 1, serving: { [version]: 1 }, agrees: true }],
      addresses: [],
    });
  });

  test("exits with 2 when no balancer responds", async () => {
    expect(await run(await cluster({}), "lb", "status", "-all")).toEqual({
      code: 2,
      stdout: "",
      stderr: "No balancer answered. Members that run one have the tag balancer.\n",
    });
  });
});
