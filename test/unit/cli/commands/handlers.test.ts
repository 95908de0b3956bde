import { expect, test } from "vitest";
import { formatHandlerStates } from "../../../../src/cli/handlers/format.ts";
import { formatTimestamp } from "../../../../src/cli/output.ts";
import type {
  HandlerRerunResult,
  HandlerRun,
  HandlerStatus,
} from "../../../../src/observe/handler-run.ts";
import { runCliCommand } from "../../../support/cli/run-command.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const at = "2030-01-01T00:00:00.000Z";
const now = Date.parse(at) + 61_000;

function createRun(overrides: Partial<HandlerRun> = {}): HandlerRun {
  return {
    id: 7,
    script: "/etc/a.sh -x",
    filters: ["retry:member-join"],
    event: "member-join",
    nodes: ["w 1", "w2", "w3", "w4"],
    count: 5,
    startedAt: at,
    tookMillis: 120,
    attempt: 1,
    cause: "event",
    result: "ok",
    failure: null,
    exitStatus: 0,
    output: "",
    ...overrides,
  };
}

function createHandlerState(overrides: Partial<HandlerStatus> = {}): HandlerStatus {
  return {
    script: "/etc/a.sh -x",
    filters: ["retry:member-join", "member-leave"],
    kind: "event",
    retries: true,
    running: null,
    waiting: 0,
    resting: null,
    counts: { runs: 3, failures: 1, timeouts: 0, retries: 1, givenUp: 0 },
    times: { sumMillis: 120, buckets: [] },
    lastRun: createRun(),
    lastSuccessAt: at,
    seen: null,
    ...overrides,
  };
}

test("the handlers command prints each handler's activity, last run and the members from its delivered events", () => {
  const failed = createRun({ result: "failed", failure: "exit status 3", exitStatus: 3 });
  const states = [
    createHandlerState({ seen: { present: 2, gone: ["x"], unknown: [] } }),
    createHandlerState({
      script: "b\u001b[2J",
      retries: false,
      running: createRun({ id: 9, result: "running", tookMillis: null }),
      waiting: 4,
      lastRun: failed,
      lastSuccessAt: null,
    }),
    createHandlerState({
      lastRun: null,
      resting: { attempt: 3, until: new Date(now + 2_000).toISOString() },
    }),
  ];
  expect(formatHandlerStates({ handlers: states, journal: "/var/j" }, now)).toBe(`\
retry:member-join,member-leave=b\\x1b[2J
  status        handling member-join w\\x201,w2,w3 and 2 more (run 9, started 1m1s ago); 4 queued
  last run      7: member-join w\\x201,w2,w3 and 2 more: failed (exit status 3) in 120ms, 1m1s ago
  last success  none
  runs          3, 1 failed, 1 retried
  on failure    continue with the next event

retry:member-join,member-leave=/etc/a.sh -x
  status      idle
  last run    7: member-join w\\x201,w2,w3 and 2 more: ok in 120ms, 1m1s ago
  runs        3, 1 failed, 1 retried
  on failure  retry
  members     2 known; not notified of departure: x

retry:member-join,member-leave=/etc/a.sh -x
  status      retrying in 2s (attempt 3)
  runs        3, 1 failed, 1 retried
  on failure  retry

Journal: /var/j
`);
});

test.for([
  { result: "ok", code: 0 },
  { result: "failed", code: 1 },
  { result: "interrupted", code: 1 },
] as const)(
  "handlers exits with $code when the last run's result is $result",
  async ({ code, result }) => {
    const fakeAgent = await TestRpcServer.start();
    const handlers = [createHandlerState({ lastRun: createRun({ result }) })];
    fakeAgent.api.topics = new Map([["handlers", { handlers, journal: null }]]);
    const outcome = await runCliCommand(fakeAgent, "handlers", "-format", "json");
    expect(outcome.code).toBe(code);
    expect(JSON.parse(outcome.stdout)).toMatchObject({ handlers });
  },
);

test("handlers log sends the filters and prints one row per run", async () => {
  const fakeAgent = await TestRpcServer.start();
  const runs = [
    createRun({ output: "one\nrow 2\u0007\n" }),
    createRun({
      id: 12,
      attempt: 2,
      cause: "retry",
      count: 0,
      nodes: [],
      event: "user:deploy",
      result: "failed",
      failure: "exit status 1",
    }),
  ];
  fakeAgent.api.topics = new Map([["handlers-log", { runs }]]);
  const flags = ["-script", "a", "-node", "n", "-failed", "-since", "5m", "-limit", "9", "-output"];
  const outcome = await runCliCommand(fakeAgent, "handlers", "log", ...flags);
  const expectedRequest = {
    script: "a",
    node: "n",
    within: 300_000,
    limit: 9,
    results: ["failed", "timed out", "stopped", "interrupted"],
  };
  expect(fakeAgent.api.calls).toEqual([`ask handlers-log ${JSON.stringify(expectedRequest)}`]);
  const stdout = outcome.stdout.replaceAll(
    new RegExp(formatTimestamp(at, Date.now()), "g"),
    "TIME",
  );
  expect({ ...outcome, stdout }).toEqual({
    code: 0,
    stderr: "",
    stdout: `\
7   TIME  ok                      120ms  -      member-join w\\x201,w2,w3 and 2 more  /etc/a.sh -x
    | one
    | row 2\\x07
12  TIME  failed (exit status 1)  120ms  try 2  user:deploy                          /etc/a.sh -x
`,
  });
});

test.for([
  { args: ["12"], request: { id: 12, wait: 30_000 }, run: createRun({ id: 13 }), code: 0 },
  {
    args: ["a b"],
    request: { script: "a b", wait: 30_000 },
    run: createRun({ result: "failed" }),
    code: 1,
  },
  { args: ["-wait", "0s"], request: { wait: 0 }, run: null, code: 2 },
] as const)(
  "handlers rerun $args sends the request and derives its exit code from the run's result",
  async ({ args, code, request, run }) => {
    const fakeAgent = await TestRpcServer.start();
    const response: HandlerRerunResult = {
      script: "a b",
      event: "member-join",
      nodes: ["x"],
      count: 1,
      leftOut: ["y"],
      run,
    };
    fakeAgent.api.topics = new Map([["handlers-rerun", response]]);
    const outcome = await runCliCommand(fakeAgent, "handlers", "rerun", ...args);
    expect(fakeAgent.api.calls).toEqual([`ask handlers-rerun ${JSON.stringify(request)}`]);
    expect(outcome.code).toBe(code);
    expect(outcome.stdout).toContain("Reran 'a b' for member-join x\nSkipped members whose");
  },
);

test("handlers distinguishes a Serf agent from an agent without handlers", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.topics = undefined;
  const outcome = await runCliCommand(fakeAgent, "handlers");
  expect(outcome.code).toBe(1);
  expect(outcome.stdout).toContain("it is Serf");
  fakeAgent.api.topics = new Map([["handlers", { handlers: [], journal: null }]]);
  expect(await runCliCommand(fakeAgent, "handlers")).toMatchObject({
    code: 0,
    stdout: "This agent has no event handlers.\n",
  });
});
