import { describe, expect, test } from "vitest";
import { formatRefusal } from "../../../../src/base/cluster/remote-control.ts";
import type { Instant } from "../../../../src/base/units.ts";
import {
  announceDrainDeadline,
  type BalancerDrainAck,
  type BalancerDrainAckDeps,
  type DrainTargetState,
  waitForBalancerDrainAcks,
} from "../../../../src/rotation/cluster/balancer-acks.ts";

type State = "out" | "draining" | "serving" | "unknown";

/** Returns one response line, as a handler script would write it. */
const line = (balancer: string, state: State, inUse = 0, node = "web1"): string =>
  JSON.stringify({ balancer, node, state, inUse });

interface Scenario {
  /** Returns each member's `balancer` tag at the given time. */
  readonly members: (now: Instant) => Readonly<Record<string, string>>;
  /** Returns a member's response, or undefined if it does not respond. */
  readonly respond: (member: string, now: Instant) => string | undefined;
  /** Returns a member's response to `lb-order`, or undefined if the query is lost. */
  readonly order?: (payload: string, now: Instant) => string | undefined;
  readonly wanted?: DrainTargetState;
  readonly isStopping?: boolean;
  readonly keepsRequests?: boolean;
}

/** Runs the scenario to completion in virtual time. Each response takes 50 ms. */
async function runScenario({ members, respond, order, wanted = "out", ...options }: Scenario) {
  let now: Instant = 1_000;
  const queryTimes: Instant[] = [];
  const updates: string[] = [];
  const present = () => Object.entries(members(now - 1_000));
  const cluster: BalancerDrainAckDeps = {
    now: () => now,
    sleep: async (delay) => {
      now += delay;
    },
    balancers: () => present().map(([name, tag]) => ({ name, tags: new Map([["balancer", tag]]) })),
    query: async ({ awaited, name, payload, timeout }, onResponse) => {
      if (name === "lb-order") {
        if (order === undefined) throw new Error("this balancer does not support deadlines");
        const text = order(payload, now - 1_000);
        if (text !== undefined) onResponse({ from: "lb1", payload: Buffer.from(text) });
        return;
      }
      queryTimes.push(now - 1_000);
      const responses = present().map(([name]) => ({ name, text: respond(name, now - 1_000) }));
      const missing = responses.filter(
        ({ name, text }) => text === undefined && awaited.includes(name),
      );
      now += missing.length === 0 ? 50 : timeout;
      for (const { name, text } of responses) {
        if (text !== undefined) onResponse({ from: name, payload: Buffer.from(`${text}\n`) });
      }
    },
  };
  const wait = { node: "web1", target: wanted, timeout: 10_000, closeTimeout: 3_000, ...options };
  const acks = await waitForBalancerDrainAcks(wait, cluster, (state) =>
    updates.push(state.map(formatAck).join(" ")),
  );
  return {
    took: now - 1_000,
    asked: queryTimes,
    news: updates,
    answers: acks.map(formatAck),
    warnings: acks.map(({ warning }) => warning),
  };
}

const formatAck = ({ balancer, done, inUse, member, state }: BalancerDrainAck): string =>
  `${balancer}@${member}:${state}${inUse > 0 ? `(${inUse})` : ""}${done ? "!" : ""}`;

const singleBalancer = () => ({ lb1: "edge" });

describe("waitForBalancerDrainAcks: draining", () => {
  test("returns immediately when there are no balancers", async () => {
    const result = await runScenario({ members: () => ({}), respond: () => undefined });
    expect(result).toEqual({ took: 0, asked: [], news: [], answers: [], warnings: [] });
  });

  test("polls with backoff until the in-flight requests have finished", async () => {
    const result = await runScenario({
      members: singleBalancer,
      respond: (_, now) => line("edge", now < 3_000 ? "draining" : "out", now < 3_000 ? 7 : 0),
    });
    expect(result.answers).toEqual(["edge@lb1:out!"]);
    expect(result.asked).toEqual([0, 200, 500, 950, 1_625, 2_625, 3_625]);
    expect(result.news).toEqual(["edge@lb1:draining(7)", "edge@lb1:out!"]);
  });

  test("stops at the timeout and reports the balancers that did not respond", async () => {
    const result = await runScenario({
      members: () => ({ lb1: "edge", lb2: "edge" }),
      respond: (member) => (member === "lb1" ? line("edge", "serving", 2) : undefined),
    });
    expect(result.took).toBe(10_000);
    expect(result.answers).toEqual(["edge@lb1:serving(2)", "edge@lb2:undefined"]);
  });

  test("waits for every balancer listed in a member's balancer tag and ignores responses for unlisted ones", async () => {
    const result = await runScenario({
      members: () => ({ lb1: "edge,inner" }),
      respond: (_, now) => {
        const responses = [line("edge", "out"), line("tried out", "serving")];
        return now < 1_000 ? responses.join("\n") : [...responses, line("inner", "out")].join("\n");
      },
    });
    expect(result.answers).toEqual(["edge@lb1:out!", "inner@lb1:out!"]);
    expect(result.took).toBeGreaterThan(1_000);
  });

  test("waits for every balancer that responds from a member if none matches the member's balancer tag", async () => {
    const response = (state: State) => `${line("haproxy", state)}\n${line("nginx", "out")}`;
    const { answers } = await runScenario({
      members: () => ({ lb1: "yes" }),
      respond: (_, now) => response(now < 1_000 ? "serving" : "out"),
    });
    expect(answers).toEqual(["haproxy@lb1:out!", "nginx@lb1:out!"]);
  });

  test("stops waiting for a balancer that leaves the cluster and starts waiting for one that joins", async () => {
    const result = await runScenario({
      members: (now) => (now < 1_000 ? { lb1: "edge" } : { lb2: "edge" }),
      respond: (member, now) => line("edge", member === "lb2" && now > 2_000 ? "out" : "serving"),
    });
    expect(result.answers).toEqual(["edge@lb2:out!"]);
  });

  test("does not accept an unreachable proxy as confirmation, but waits for it to recover", async () => {
    const { answers, took } = await runScenario({
      members: singleBalancer,
      respond: () => line("edge", "unknown"),
    });
    expect(answers).toEqual(["edge@lb1:unknown"]);
    expect(took).toBe(10_000);
    const recovering = await runScenario({
      members: singleBalancer,
      respond: (_, now) => line("edge", now < 1_500 ? "unknown" : now < 4_000 ? "serving" : "out"),
    });
    expect(recovering.answers).toEqual(["edge@lb1:out!"]);
  });

  test.for([
    ["empty payload", ""],
    ["invalid JSON", "out"],
    ["wrong node", line("edge", "out", 0, "web2")],
    ["unknown state", '{"balancer":"edge","node":"web1","state":"gone"}'],
    ["not an object", "[]\nnull\n1"],
  ])("ignores an invalid response (%s)", async ([, text]) => {
    const result = await runScenario({ members: singleBalancer, respond: () => text });
    expect(result.answers).toEqual(["edge@lb1:undefined"]);
  });

  test("ignores responses from members that run no balancer", async () => {
    const result = await runScenario({
      members: () => ({ lb1: "edge", db: "", "db,2": "," }),
      respond: (member) => (member === "lb1" ? line("edge", "serving") : line("edge", "out")),
    });
    expect(result.answers).toEqual(["edge@lb1:serving"]);
  });
});

const lineWith = (state: State, fields: object): string =>
  JSON.stringify({ ...JSON.parse(line("edge", state)), ...fields });

describe("waitForBalancerDrainAcks: deadlines", () => {
  test("resends the drain deadline until the balancer accepts it, and again after the balancer restarts", async () => {
    const orders: unknown[] = [];
    let acceptedAt: Instant | undefined;
    await runScenario({
      members: singleBalancer,
      respond: (_, now) => {
        const isLost = acceptedAt === undefined || (acceptedAt < 3_000 && now > 3_000);
        return now > 6_000 ? line("edge", "out") : lineWith("draining", { hasDeadline: !isLost });
      },
      order: (payload, now) => {
        orders.push(JSON.parse(payload));
        if (orders.length > 1) acceptedAt = now;
        return acceptedAt === undefined ? undefined : "edge: drain deadline set";
      },
    });
    expect(orders).toEqual(
      ["9950ms", "9750ms", "6325ms"].map((left) => ({ kind: "drain", node: "web1", for: left })),
    );
  });

  test.for([
    { state: "draining", fields: { hasDeadline: true }, outAt: 10_500, answer: "out!" },
    { state: "draining", fields: { hasDeadline: true }, outAt: 13_500, answer: "draining" },
    { state: "serving", fields: { hasDeadline: true }, outAt: 10_500, answer: "serving" },
    { state: "draining", fields: {}, outAt: 10_500, answer: "draining" },
  ] as const)(
    "returns $answer for a balancer that reports $state with $fields until $outAt ms",
    async ({ state, fields, outAt, answer }) => {
      const { answers } = await runScenario({
        members: singleBalancer,
        respond: (_, now) => (now < outAt ? lineWith(state, fields) : line("edge", "out")),
        order: () => "edge: drain deadline set",
      });
      expect(answers).toEqual([`edge@lb1:${answer}`]);
    },
  );

  test.for([
    { balancer: "handlers", isStopping: true, inUse: 1, endsAt: 10_000 },
    { balancer: "handlers", isStopping: true, inUse: 0, endsAt: 13_000 },
    { balancer: "handlers", isStopping: false, inUse: 1, endsAt: 13_000 },
    { balancer: "edge", isStopping: true, inUse: 1, endsAt: 13_000 },
  ])(
    "waits until $endsAt ms for $balancer with $inUse requests, and gets its warning (stopping: $isStopping)",
    async ({ balancer, endsAt, inUse, isStopping }) => {
      const warning = "prometheus (PID 812) is still connected";
      const { took, warnings } = await runScenario({
        isStopping,
        members: () => ({ lb1: balancer }),
        respond: (_, now) =>
          lineWith("draining", {
            balancer,
            inUse,
            hasDeadline: true,
            ...(now > 10_100 && { warning }),
          }),
        order: () => "drain deadline set",
      });
      expect(took).toBeGreaterThanOrEqual(endsAt);
      expect(took).toBeLessThan(endsAt + 500);
      expect(warnings).toEqual([warning]);
    },
  );

  test("asks the balancer to keep the requests, and does not wait for it to close them", async () => {
    const orders: unknown[] = [];
    const { took } = await runScenario({
      isStopping: true,
      keepsRequests: true,
      members: singleBalancer,
      respond: () => lineWith("draining", { inUse: 1, hasDeadline: orders.length > 0 }),
      order: (payload) => {
        orders.push(JSON.parse(payload));
        return "edge: drain deadline set";
      },
    });
    expect(orders).toEqual([{ kind: "drain", node: "web1", for: "9950ms", keepsRequests: true }]);
    expect(took).toBe(10_000);
  });
});

describe("waitForBalancerDrainAcks: returning to rotation", () => {
  test.for(["out", "serving"] as const)(
    "keeps waiting for a slow balancer that reports %s while the node is missing from a pool",
    async (state) => {
      const { answers, took } = await runScenario({
        members: () => ({ lb1: "edge", lb2: "edge" }),
        respond: (member, now) =>
          member === "lb2" && now < 6_000
            ? lineWith(state, { missing: true })
            : line("edge", "serving"),
        wanted: "serving",
      });
      expect(answers).toEqual(["edge@lb1:serving!", "edge@lb2:serving!"]);
      expect(took).toBeGreaterThan(6_000);
    },
  );

  test("waits until the balancer reports the node as serving", async () => {
    const { answers } = await runScenario({
      members: singleBalancer,
      respond: (_, now) => line("edge", now < 1_000 ? "out" : "serving"),
      wanted: "serving",
    });
    expect(answers).toEqual(["edge@lb1:serving!"]);
  });

  test("stops waiting after two seconds for a balancer that keeps the node out of rotation if another balancer routes to it", async () => {
    const { answers, took } = await runScenario({
      members: () => ({ lb1: "edge", lb2: "other" }),
      respond: (member) => (member === "lb1" ? line("edge", "serving") : line("other", "out")),
      wanted: "serving",
    });
    expect(answers).toEqual(["edge@lb1:serving!", "other@lb2:out!"]);
    expect(took).toBeGreaterThanOrEqual(2_000);
    expect(took).toBeLessThan(4_000);
  });

  test('returns the "out" state when no balancer puts the node back in rotation', async () => {
    const { answers } = await runScenario({
      members: singleBalancer,
      respond: () => line("edge", "out"),
      wanted: "serving",
    });
    expect(answers).toEqual(["edge@lb1:out"]);
  });
});

test("announceDrainDeadline repeats the same deadline for 3 s, then names the member that refuses it", async () => {
  let now: Instant = 0;
  const timesLeft: string[] = [];
  const cluster: BalancerDrainAckDeps = {
    now: () => now,
    sleep: async (delay) => {
      now += delay;
    },
    balancers: () => ["lb1", "lb2"].map((name) => ({ name, tags: new Map() })),
    query: async ({ payload }, onResponse) => {
      timesLeft.push(JSON.parse(payload).for);
      onResponse({ from: "lb1", payload: Buffer.from("edge: drain deadline set") });
      onResponse({ from: "lb2", payload: Buffer.from(`error: ${formatRefusal("lb2", "lb")}\n`) });
    },
  };
  expect(await announceDrainDeadline({ node: "web1", timeout: 60_000 }, cluster)).toEqual(["lb2"]);
  expect([timesLeft[0], timesLeft.at(-1)]).toEqual(["60000ms", "57000ms"]);
});
