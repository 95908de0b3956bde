import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { getResponseCapacityBytes } from "../../../../src/base/cluster/response-size.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import {
  handleLbQuery,
  parseDrainResponses,
  parseLbCommand,
  parseStatusResponses,
} from "../../../../src/rotation/cluster/queries.ts";
import type { LbCommand } from "../../../../src/rotation/host.ts";
import type { BalancerStatus, DrainResponse } from "../../../../src/rotation/report/status.ts";
import { encodeSerfMessage } from "../../../../src/wire/serf-codec.ts";
import { mutatedJson } from "../../../support/arbitraries.ts";

const bytes = (text: string): Buffer => Buffer.from(text);

/** Creates the status of a balancer that is in sync. */
function createStatus(name: string, overrides: Partial<BalancerStatus> = {}): BalancerStatus {
  return {
    name,
    version: "0123456789ab",
    applied: "0123456789ab",
    ok: true,
    condition: "in step",
    holds: [],
    pools: [],
    unserved: [],
    reason: null,
    ...overrides,
  } as BalancerStatus;
}

/** A fake load balancer that records the commands it receives. */
class FakeLoadBalancer {
  readonly commands: LbCommand[] = [];
  readonly drainResponses: DrainResponse[] = [];
  readonly statuses: readonly BalancerStatus[];

  constructor(...statuses: readonly BalancerStatus[]) {
    this.statuses = statuses;
  }

  drainStatus(node: string): readonly DrainResponse[] {
    return this.drainResponses.map((response) => ({ ...response, node }));
  }

  execute(command: LbCommand): string {
    if (command.kind === "forgive" && command.node === "nobody")
      throw new OperatorError("nobody is not damped");
    this.commands.push(command);
    return `done: ${command.kind}`;
  }

  status() {
    return {
      at: "",
      keeper: null,
      self: "lb1",
      joined: true,
      virtualIp: null,
      balancers: this.statuses,
    };
  }

  query(name: string, payload: string | Buffer): string | undefined {
    return handleLbQuery(this, name, Buffer.from(payload), 1_000, 1_000);
  }
}

test("responds to lb-drained with one line per balancer", () => {
  const balancers = new FakeLoadBalancer();
  balancers.drainResponses.push(
    { balancer: "edge", node: "", state: "out", verdict: "out", inUse: 0 },
    { balancer: "api", node: "", state: "serving", verdict: "serving", inUse: 3 },
  );
  expect(balancers.query("lb-drained", "web1\n")).toBe(
    '{"balancer":"api","node":"web1","state":"serving","verdict":"serving","inUse":3}\n' +
      '{"balancer":"edge","node":"web1","state":"out","verdict":"out","inUse":0}\n',
  );
});

test("lists balancers that are still draining first when the lb-drained response must be truncated", () => {
  const balancers = new FakeLoadBalancer();
  for (let count = 0; count < 30; count += 1) {
    const state = count === 29 ? "draining" : "out";
    balancers.drainResponses.push({
      balancer: `balancer-${count}`,
      node: "",
      state,
      verdict: state,
      inUse: 0,
    });
  }
  const response = balancers.query("lb-drained", "web1") ?? "";
  expect(Buffer.byteLength(response)).toBeLessThanOrEqual(1_000);
  expect(parseDrainResponses(bytes(response))[0]).toMatchObject({ balancer: "balancer-29" });
});

test("does not respond to an unknown query, or to any query when no balancer is configured", () => {
  expect(new FakeLoadBalancer().query("lb-drained", "web1")).toBeUndefined();
  expect(new FakeLoadBalancer().query("lb-status", "")).toBeUndefined();
  expect(new FakeLoadBalancer(createStatus("edge")).query("uptime", "")).toBeUndefined();
});

test("encodes and decodes an lb-status response, truncating long failure reasons", () => {
  const failed = createStatus("edge", { ok: false, applied: null, reason: "x".repeat(5_000) });
  const response = new FakeLoadBalancer(createStatus("api"), failed).query("lb-status", "") ?? "";
  expect(Buffer.byteLength(response)).toBeLessThanOrEqual(1_000);
  const [first, second] = parseStatusResponses(bytes(response));
  expect(first).toMatchObject({ balancer: "edge", ok: false, applied: null });
  expect(second).toEqual({
    balancer: "api",
    version: "0123456789ab",
    applied: "0123456789ab",
    ok: true,
    holds: 0,
    reason: null,
  });
});

test("encodes and decodes the optional fields of lb-drained and lb-status responses", () => {
  const details = { hasDeadline: true, closed: 2, emptied: ["web"], missing: true };
  const response = {
    balancer: "edge",
    node: "web1",
    state: "draining",
    verdict: "pending",
    reason: "not in rotation yet",
    inUse: 1,
    ...details,
  } as const;
  const balancers = new FakeLoadBalancer(createStatus("edge", { condition: "paused" }));
  balancers.drainResponses.push(response);
  expect(parseDrainResponses(bytes(balancers.query("lb-drained", "web1") ?? ""))).toEqual([
    response,
  ]);
  expect(parseStatusResponses(bytes(balancers.query("lb-status", "") ?? ""))).toMatchObject([
    { condition: "paused" },
  ]);
});

test.for([
  [{ state: "serving" }, "serving"],
  [{ state: "serving", missing: true }, "pending"],
  [{ state: "out", missing: true }, "pending"],
  [{ state: "out", verdict: "a future verdict" }, "out"],
  [{ state: "unknown", missing: true }, "unknown"],
] as const)("reads the lb-drained response %j of another release as %s", ([fields, verdict]) => {
  const line = JSON.stringify({ balancer: "edge", node: "web1", inUse: 0, ...fields });
  expect(parseDrainResponses(bytes(line))).toMatchObject([{ verdict }]);
});

test("keeps the verdicts of all balancers when their reasons do not fit in an lb-drained response", () => {
  const balancers = new FakeLoadBalancer();
  const rejected = {
    node: "",
    state: "out",
    inUse: 0,
    verdict: "rejected",
    missing: true,
  } as const;
  for (const balancer of ["a", "b", "c", "d"])
    balancers.drainResponses.push({ ...rejected, balancer, reason: "x".repeat(600) });
  expect(parseDrainResponses(bytes(balancers.query("lb-drained", "web1") ?? ""))).toMatchObject(
    Array(4).fill({ verdict: "rejected", missing: true }),
  );
});

test.for([
  [4, "prometheus (PID 812) is still connected to 10.0.0.2:8080"],
  [7, undefined],
])("shortens the cause of a failed drain before other fields of %i balancers", ([count, kept]) => {
  const balancers = new FakeLoadBalancer();
  const warning = `prometheus (PID 812) is still connected to 10.0.0.2:8080; ${"x".repeat(200)}`;
  const line = { node: "", state: "draining", inUse: 1, emptied: ["web"], warning };
  for (let index = 0; index < count; index++)
    balancers.drainResponses.push({ ...line, balancer: `edge${index}` });
  const responses = parseDrainResponses(bytes(balancers.query("lb-drained", "web1")));
  expect(responses.map((it) => [it.emptied, it.warning])).toEqual(
    Array(count).fill([["web"], kept]),
  );
});

test.for([2, 200])("lists all of %i missing members in an lb-status response, or none", (count) => {
  const nodes = Array.from({ length: count }, (_, index) => `web${index}`);
  const unserved = nodes.map(
    (node) => ({ pool: "web", node, verdict: "pending", reason: null }) as const,
  );
  const response = new FakeLoadBalancer(createStatus("edge", { unserved })).query("lb-status", "");
  const [line] = parseStatusResponses(bytes(response ?? ""));
  expect([line?.unserved, line?.missing]).toEqual([count, count === 2 ? nodes : undefined]);
});

describe("lb-order", () => {
  test("converts the time left in a drain command to a local deadline", () => {
    const command = parseLbCommand('{"kind":"drain","node":"web1","for":"5950ms"}', 1_000);
    expect(command).toEqual({ kind: "drain", node: "web1", deadline: 6_950 });
    expect(() => parseLbCommand('{"kind":"drain","node":"web1"}', 0)).toThrow("for is missing");
  });

  test.for<[string, LbCommand]>([
    ['{"kind":"pause"}', { kind: "pause" }],
    ['{"kind":"resume","balancer":"edge"}', { kind: "resume", balancer: "edge" }],
    ['{"kind":"accept"}', { kind: "accept" }],
    ['{"kind":"accept","pool":"web"}', { kind: "accept", pool: "web" }],
    ['{"kind":"forgive","node":"web1"}', { kind: "forgive", node: "web1" }],
    [
      '{"kind":"override","node":"web1","admission":"out"}',
      { kind: "override", node: "web1", admission: "out" },
    ],
    [
      '{"kind":"override","node":"web1","admission":"none","for":"1m"}',
      { kind: "override", node: "web1", admission: "none", until: 61_000 },
    ],
  ])("parses the balancer command %s", ([text, command]) => {
    expect(parseLbCommand(text, 1_000)).toEqual(command);
  });

  test.for([
    { text: "", error: "the command must be a JSON object" },
    { text: "[]", error: "the command must be a JSON object" },
    {
      text: '{"kind":"destroy"}',
      error:
        "invalid kind (expected one of: accept, apply, drain, forgive, override, pause, prefer, resume)",
    },
    { text: '{"kind":"forgive"}', error: "node is missing (expected a non-empty string)" },
    { text: '{"kind":"forgive","node":1}', error: "node must be a non-empty string" },
    {
      text: '{"kind":"override","node":"a","admission":"gone"}',
      error: "admission must be ready, drain, out or none",
    },
    {
      text: '{"kind":"override","node":"a","admission":"out","for":"soon"}',
      error: 'time: invalid duration "soon"',
    },
  ])("rejects the balancer command $text with the error $error", ({ text, error }) => {
    expect(() => parseLbCommand(text, 0)).toThrow(new OperatorError(error));
  });

  test("executes a command only on the named balancer and returns the result", () => {
    const balancers = new FakeLoadBalancer(createStatus("edge"));
    expect(balancers.query("lb-order", '{"kind":"pause"}')).toBe("done: pause");
    expect(balancers.query("lb-order", '{"kind":"pause","balancer":"other"}')).toBeUndefined();
    expect(balancers.query("lb-order", '{"kind":"forgive","node":"nobody"}')).toBe(
      "error: nobody is not damped",
    );
    expect(balancers.commands).toEqual([{ kind: "pause" }]);
  });
});

test("handles arbitrary payloads without throwing or exceeding the response limit", async () => {
  const balancers = new FakeLoadBalancer(createStatus("edge"));
  balancers.drainResponses.push({
    balancer: "edge",
    node: "",
    state: "out",
    verdict: "out",
    inUse: 0,
  });
  const commands = [
    { kind: "accept", pool: "web" },
    { kind: "drain", node: "web1", for: "5s" },
    { kind: "override", node: "web1", admission: "drain", for: "5s" },
  ];
  const responses = [balancers.query("lb-drained", "web1"), balancers.query("lb-status", "")];
  const nearlyValid = mutatedJson(...commands, ...responses.map((text) => JSON.parse(text ?? "")));
  const payload = fc.oneof(
    fc.uint8Array({ maxLength: 200 }).map((raw) => Buffer.from(raw)),
    nearlyValid.map((value) => bytes(JSON.stringify(value))),
  );
  const parsed = { drains: 0, statuses: 0 };
  await fc.assert(
    fc.property(payload, (raw) => {
      for (const name of ["lb-drained", "lb-status", "lb-order"])
        expect(Buffer.byteLength(balancers.query(name, raw) ?? "")).toBeLessThanOrEqual(1_000);
      parsed.drains += parseDrainResponses(raw).length;
      parsed.statuses += parseStatusResponses(raw).length;
    }),
    { numRuns: 500 },
  );
  expect(new Set(balancers.commands.map(({ kind }) => kind)).size).toBe(commands.length);
  expect(Math.min(parsed.drains, parsed.statuses)).toBeGreaterThan(0);
});

test("every response fits in the size limit with its envelope, for any names and reasons", async () => {
  const name = fc.integer({ min: 1, max: 128 }).map((length) => "n".repeat(length));
  const text = fc
    .tuple(fc.constantFrom("a", "é", "語", '"', "\u001b"), fc.integer({ min: 1, max: 1_200 }))
    .map(([character, count]) => character.repeat(count));
  const limits = fc.constantFrom(600, 1_024);
  await fc.assert(
    fc.property(
      name,
      fc.array(name, { minLength: 1, maxLength: 30 }),
      text,
      limits,
      (from, nodes, reason, limit) => {
        const unserved = nodes.map((node) => ({ node }));
        const balancers = new FakeLoadBalancer(createStatus("edge", { reason, unserved }));
        balancers.drainResponses.push({ balancer: "edge", state: "out", reason, warning: reason });
        balancers.execute = () => reason;
        const capacity = getResponseCapacityBytes(from, limit);
        const requests = {
          "lb-status": "",
          "lb-drained": nodes[0],
          "lb-order": '{"kind":"pause"}',
        };
        for (const [query, request] of Object.entries(requests)) {
          const payload = bytes(handleLbQuery(balancers, query, bytes(request), 0, capacity));
          const envelope = {
            kind: "query-response",
            ltime: 2 ** 52,
            id: 2 ** 32 - 1,
            flags: 0,
            from,
          };
          expect(encodeSerfMessage({ ...envelope, payload }).length).toBeLessThanOrEqual(limit);
        }
      },
    ),
  );
});
