import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { getServerKey } from "../../../../../src/base/cluster/pool-handlers.ts";
import { openProxyDriver } from "../../../../../src/proxies/file-balancer.ts";
import { assignSlots } from "../../../../../src/proxies/haproxy/blocks/slots.ts";
import {
  buildNamedServerLines,
  parseServerLines,
  type ServerLine,
} from "../../../../../src/proxies/haproxy/config/server-lines.ts";
import {
  type DrainStartTimes,
  planRuntimeUpdates,
} from "../../../../../src/proxies/haproxy/runtime/runtime-plan.ts";
import type { PoolPlanInput } from "../../../../../src/proxies/haproxy/runtime/server-slots.ts";
import { readLbConfig } from "../../../../../src/rotation/config/config-file.ts";
import type { AdminState, DesiredServer } from "../../../../../src/rotation/model/desired-state.ts";
import {
  createFailedObservation,
  type LiveServer,
} from "../../../../../src/rotation/model/live-state.ts";
import { HaproxyModel } from "../../../../support/lb/haproxy-model.ts";
import { createMemoryStore, sampleDesiredState } from "../../../../support/lb/samples.ts";
import { parseDesiredServer } from "../../../../support/members.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";
import { sampleSize } from "../../../../support/seeds.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

/** Parses a live server such as `s01 10.0.0.1 ready 3 1` (name, IP, state, in use, idle). */
function liveServer(text: string): LiveServer {
  const [name = "", ip = "", state = "ready", inUse = "0", idle = "0"] = text.split(" ");
  return {
    ...{ pool: "web", name, node: undefined, ip, port: ip === "127.0.0.1" ? 1 : 80, weight: 100 },
    ...{ state: state as "ready", up: true, inUse: Number(inUse), idle: Number(idle) },
  };
}

interface Scenario {
  readonly members?: readonly string[];
  readonly lines?: readonly string[];
  readonly served?: readonly string[];
  readonly exclusive?: boolean;
  readonly drains?: DrainStartTimes;
  readonly now?: number;
}

function plan({
  members = [],
  lines = [],
  served = [],
  exclusive = false,
  drains,
  now = 0,
}: Scenario) {
  const pool: PoolPlanInput = {
    ...{
      pool: "web",
      backend: "be",
      lines: parseServerLines(lines),
      exclusive,
    },
    desired: { name: "web", servers: members.map(parseDesiredServer) },
  };
  return planRuntimeUpdates(now, [pool], served.map(liveServer), drains ?? new Map());
}

function commands(scenario: Scenario): readonly string[] {
  return plan(scenario).steps.flatMap((step) => step.commands);
}

const web1 = "server s01 10.0.0.1:80 weight 100 # web1";
const web2 = "server s02 10.0.0.2:80 weight 100 # web2";
const disabledWeb1 = "server s01 10.0.0.1:80 weight 100 disabled # web1";
const freeSlot1 = "server s01 127.0.0.1:1 disabled";

describe("planRuntimeUpdates: server transitions", () => {
  test.for<[string, Scenario, readonly string[]]>([
    [
      "sets the address of a joining server before making it ready",
      { members: ["web1 10.0.0.1"], lines: [web1], served: ["s01 127.0.0.1 maint"] },
      ["set server be/s01 addr 10.0.0.1 port 80", "set server be/s01 state ready"],
    ],
    [
      "sets the absolute weight of a joining server",
      {
        members: ["web1 10.0.0.1"],
        lines: [web1.replace("100", "7")],
        served: ["s01 127.0.0.1 maint"],
      },
      [
        "set server be/s01 addr 10.0.0.1 port 80",
        "set server be/s01 weight 7",
        "set server be/s01 state ready",
      ],
    ],
    [
      "sends nothing for an unchanged server",
      { members: ["web1 10.0.0.1"], lines: [web1], served: ["s01 10.0.0.1"] },
      [],
    ],
    [
      "updates a changed weight",
      { members: ["web1 10.0.0.1 ready alive 0"], lines: [web1], served: ["s01 10.0.0.1"] },
      ["set server be/s01 weight 0"],
    ],
    [
      "makes a drained server ready again",
      { members: ["web1 10.0.0.1"], lines: [web1], served: ["s01 10.0.0.1 drain 4"] },
      ["set server be/s01 state ready"],
    ],
    [
      "restores a server from maintenance without resetting its address",
      { members: ["web1 10.0.0.1"], lines: [web1], served: ["s01 10.0.0.1 maint 0 1"] },
      ["set server be/s01 state ready"],
    ],
    [
      "drains a removed server",
      { lines: [disabledWeb1], served: ["s01 10.0.0.1 ready 3"] },
      ["set server be/s01 state drain"],
    ],
    [
      "moves a drained server to maintenance",
      { lines: [disabledWeb1], served: ["s01 10.0.0.1 drain 0 1"] },
      ["set server be/s01 state maint"],
    ],
    [
      "sends nothing for a removed server that is already in maintenance",
      { lines: [disabledWeb1], served: ["s01 10.0.0.1 maint"] },
      [],
    ],
    [
      "resets the address of a freed slot",
      { lines: [freeSlot1], served: ["s01 10.0.0.1 maint"] },
      ["set server be/s01 addr 127.0.0.1 port 1"],
    ],
    [
      "drains a server whose admin state is drain",
      {
        members: ["web1 10.0.0.1 drain draining"],
        lines: [disabledWeb1],
        served: ["s01 10.0.0.1"],
      },
      ["set server be/s01 state drain"],
    ],
    [
      "disables a server that is out and closes its sessions",
      {
        members: ["web1 10.0.0.1 out failed"],
        lines: [disabledWeb1],
        served: ["s01 10.0.0.1 ready 2"],
      },
      ["set server be/s01 state maint", "shutdown sessions server be/s01"],
    ],
    [
      "drains a slot before reassigning it",
      {
        members: ["web1 10.0.0.1", "web2 10.0.0.2"],
        lines: [web1, web2],
        served: ["s01 10.0.0.9 ready 1", "s02 10.0.0.2"],
      },
      ["set server be/s01 state drain"],
    ],
    [
      "drains a slot that is missing from the file",
      { members: ["web2 10.0.0.2"], lines: [web2], served: ["s01 10.0.0.1", "s02 10.0.0.2"] },
      ["set server be/s01 state drain"],
    ],
    [
      "ignores an unmanaged server",
      { members: ["web2 10.0.0.2"], lines: [web2], served: ["sorry 10.0.0.1", "s02 10.0.0.2"] },
      [],
    ],
  ])("%s", ([, scenario, expected]) => {
    expect(commands(scenario)).toEqual(expected);
    expect(plan(scenario).waits).toEqual([]);
  });
});

describe("planRuntimeUpdates: draining", () => {
  const draining = { lines: [disabledWeb1], served: ["s01 10.0.0.1 drain 3"] };

  test("waits for in-flight requests and rechecks after 20 ms", () => {
    const { steps, waits, recheckAfter } = plan(draining);
    expect(steps).toEqual([]);
    expect(waits).toEqual(["web/s01: 3 requests in flight"]);
    expect(recheckAfter).toBe(20);
  });

  test("backs off polling during a long drain and does not enforce the drain deadline itself", () => {
    const drains = plan(draining).drains;
    expect(plan({ ...draining, drains, now: 1_000 }).recheckAfter).toBe(50);
    expect(plan({ ...draining, drains, now: 9_000 }).recheckAfter).toBe(250);
    expect(commands({ ...draining, drains, now: 3_600_000 })).toEqual([]);
  });

  test("resets the drain timer when the server becomes ready again", () => {
    const { drains } = plan(draining);
    const again = { members: ["web1 10.0.0.1"], lines: [web1], served: ["s01 10.0.0.1"] };
    expect(plan({ ...again, drains, now: 9_000 }).drains.size).toBe(0);
  });

  test('repeats the "shutdown sessions" command once per second while sessions remain', () => {
    const out = { members: ["web1 10.0.0.1 out failed"], lines: [disabledWeb1] };
    const first = plan({ ...out, served: ["s01 10.0.0.1 ready 2"] });
    const stuck = { ...out, served: ["s01 10.0.0.1 maint 2"] };
    const second = plan({ ...stuck, drains: first.drains, now: 20 });
    expect(second.steps).toEqual([]);
    const third = plan({ ...stuck, drains: second.drains, now: 1_000 });
    expect(third.steps.map(({ description }) => description)).toEqual([
      "web/s01: close sessions (web1, 2 requests in flight)",
    ]);
    expect(plan({ ...stuck, drains: third.drains, now: 1_020 }).steps).toEqual([]);
    expect(plan({ ...stuck, drains: third.drains, now: 2_000 }).steps).toHaveLength(1);
  });
});

describe("planRuntimeUpdates: step order", () => {
  const swap = {
    members: ["web2 10.0.0.2"],
    lines: [disabledWeb1, web2],
    served: ["s01 10.0.0.1 ready 1", "s02 127.0.0.1 maint"],
  };

  test("adds servers before removing others", () => {
    expect(plan(swap).steps.map(({ description }) => description)).toEqual([
      "web/s02: ready (web2, alive)",
      "web/s01: drain (web1, removed)",
    ]);
  });

  test("disables the old primary and shuts down its sessions before enabling the new one in an exclusive pool", () => {
    expect(commands({ ...swap, exclusive: true })).toEqual([
      "set server be/s01 state maint",
      "shutdown sessions server be/s01",
      "set server be/s02 addr 10.0.0.2 port 80",
      "set server be/s02 state ready",
    ]);
  });

  test.for([
    ["draining", "drain"],
    ["suspected", "drain"],
    ["failed", "out"],
  ])("removes a %s primary before enabling its successor", ([cause, admission]) => {
    const members = [`web1 10.0.0.1 ${admission} ${cause}`, "web2 10.0.0.2"];
    const { steps } = plan({ ...swap, members, exclusive: true });
    expect(steps.map(({ commands: [first] }) => first)).toEqual([
      "set server be/s01 state maint",
      "set server be/s02 addr 10.0.0.2 port 80",
    ]);
    // Both steps must be in the same batch, whether urgent or not.
    expect(new Set(steps.map(({ urgent }) => urgent)).size).toBe(1);
  });

  test("drains a primary gracefully when it has no successor", () => {
    const members = ["web1 10.0.0.1 drain draining"];
    expect(commands({ ...swap, members, exclusive: true, lines: [disabledWeb1] })).toEqual([
      "set server be/s01 state drain",
    ]);
  });

  test("marks the removal of a suspect server as urgent and puts it first", () => {
    const { steps } = plan({
      members: ["web1 10.0.0.1 drain suspected", "web2 10.0.0.2", "web3 10.0.0.3 ready alive 5"],
      lines: [disabledWeb1, web2, "server s03 10.0.0.3:80 weight 5 # web3"],
      served: ["s01 10.0.0.1 ready 1", "s02 10.0.0.2", "s03 10.0.0.3"],
    });
    expect(steps.map(({ description, urgent }) => `${urgent} ${description}`)).toEqual([
      "true web/s01: drain (web1, suspected)",
      "false web/s03: weight 5 (web3, alive)",
    ]);
  });

  test("prioritises enabling a new server when the pool's last server has failed", () => {
    const members = ["web1 10.0.0.1 out failed", "web2 10.0.0.2"];
    expect(
      plan({ ...swap, members }).steps.map(({ description, urgent }) => `${urgent} ${description}`),
    ).toEqual(["true web/s02: ready (web2, alive)", "true web/s01: out (web1, failed)"]);
  });
});

describe("planRuntimeUpdates: reloads", () => {
  const serving = { members: ["web1 10.0.0.1"], lines: [web1], served: ["s01 10.0.0.1"] };

  test("requires a reload for a server that has no slot in the running HAProxy, but still plans the other runtime updates", () => {
    const { reload, steps } = plan({
      members: ["web1 10.0.0.1", "web2 10.0.0.2"],
      lines: [web1, web2],
      served: ["s01 127.0.0.1 maint"],
    });
    expect(reload).toBe("web: the running HAProxy has no free slot for 1 server");
    expect(steps).toHaveLength(1);
  });

  test("requires a reload when the config file has spare slots that the running HAProxy lacks", () => {
    const { reload } = plan({ ...serving, lines: [web1, "server s02 127.0.0.1:1 disabled"] });
    expect(reload).toBe(
      "web: the running HAProxy process is missing 1 of the 2 slots defined in the config file",
    );
  });

  test("requires a reload when the only ready server must change its address", () => {
    const { reload, steps, waits } = plan({ ...serving, served: ["s01 10.0.0.9 ready 1"] });
    expect(reload).toBe("web: a reload is required because all ready servers are changing address");
    expect(steps).toEqual([]);
    expect(waits).toEqual(["web/s01: will drain once another server is ready"]);
  });

  test("does not drain the last server until the running HAProxy has a slot for its replacement", () => {
    const { steps, reload } = plan({
      members: ["web2 10.0.0.2"],
      lines: [disabledWeb1, web2],
      served: ["s01 10.0.0.1 ready 1"],
    });
    expect(steps).toEqual([]);
    expect(reload).toContain("no free slot");
  });

  test("requires no reload when the live state matches the desired state", () => {
    expect(plan(serving).reload).toBeUndefined();
  });
});

test("plans no changes for an unreachable proxy", async () => {
  const error = "runtime socket /run/s: not there";
  const balancers = [{ config: "haproxy.cfg", pools: [{ members: "role=web", port: 80 }] }];
  const file = join(tempDir({ "lb.json": JSON.stringify({ balancers }) }), "lb.json");
  const deps = { log: new RecordedLog(), now: () => 0, stateStore: createMemoryStore() };
  const proxies = await Promise.all(
    readLbConfig(file).balancers.map((config) => openProxyDriver(config, deps)),
  );
  const plans = proxies.map((proxy) =>
    proxy.plan(0, sampleDesiredState({ web1: "ready" }), "", createFailedObservation(error)),
  );
  expect(plans).toEqual([
    { steps: [], reload: undefined, waits: [error], recheckAfter: undefined },
  ]);
});

/**
 * A minimal reconciler that runs against the HAProxy model. It assigns slots, plans, applies the
 * steps and reloads if needed.
 */
class ModelReconciler {
  lines: readonly ServerLine[];
  readonly model: HaproxyModel;
  readonly gaps: string[] = [];
  readonly #exclusive: boolean;
  readonly #dynamic: boolean;
  #drains: DrainStartTimes = new Map();
  reloads = 0;

  constructor({ exclusive = false, dynamic = false } = {}) {
    this.#exclusive = exclusive;
    this.#dynamic = dynamic;
    this.lines = parseServerLines(["server s01 127.0.0.1:1 disabled"]);
    this.model = new HaproxyModel("be", this.lines);
  }

  /** Runs one reconciliation. Returns true if nothing was left to do. */
  reconcile(servers: readonly DesiredServer[]): boolean {
    const desired = { name: "web", servers };
    const before = this.model.observed("web", this.lines);
    const assigned = this.#dynamic
      ? buildNamedServerLines(servers, { options: "check", withIds: true, existing: this.lines })
      : assignSlots({
          ...{ pool: desired, lines: this.lines, served: before, slots: 2, options: "" },
          ...{ canShrink: false, cooldown: 0 },
        });
    const same = JSON.stringify(assigned) === JSON.stringify(this.lines);
    this.lines = assigned;
    const observed = this.model.observed("web", assigned);
    const { steps, reload, waits, drains } = planRuntimeUpdates(
      this.model.now,
      [
        {
          ...{ pool: "web", backend: "be", lines: assigned, desired },
          ...{ exclusive: this.#exclusive },
          mode: this.#dynamic ? "dynamic" : "slots",
        },
      ],
      observed,
      this.#drains,
    );
    this.#drains = drains;
    const usableBefore = this.model.usable().length;
    this.model.usableCounts.length = 0;
    this.model.run(steps.flatMap((step) => step.commands));
    const usableAfter = this.model.usable().length;
    const forced = steps.some((step) =>
      step.commands.some((command) => command.startsWith("shutdown")),
    );
    const wanted = servers.some(({ admission, weight }) => admission === "ready" && weight > 0);
    const mustStayAvailable = usableBefore > 0 && (usableAfter > 0 || (wanted && !forced));
    if (mustStayAvailable && !this.#exclusive && this.model.usableCounts.includes(0)) {
      this.gaps.push(steps.map(({ description }) => description).join(", "));
    }
    if (this.#exclusive && this.model.usableCounts.some((count) => count > 1))
      this.gaps.push("two at once");
    if (reload !== undefined) {
      this.model.load(assigned);
      this.reloads += 1;
    }
    return same && steps.length === 0 && waits.length === 0 && reload === undefined;
  }
}

const anyMembers = fc.uniqueArray(
  fc.record({
    node: fc.constantFrom("a", "b", "c", "d", "e", "f"),
    last: fc.integer({ min: 1, max: 3 }),
    admission: fc.constantFrom<AdminState>("ready", "ready", "ready", "drain", "out"),
    weight: fc.constantFrom("100", "100", "5", "0"),
  }),
  { selector: ({ node, last }) => `${node} ${last}` },
);

type ModelEvent =
  | { readonly kind: "members"; readonly servers: readonly DesiredServer[] }
  | { readonly kind: "begin" | "end"; readonly choice: number }
  | { readonly kind: "round"; readonly after: number };

const anyEvent: fc.Arbitrary<ModelEvent> = fc.oneof(
  {
    weight: 1,
    arbitrary: anyMembers.map((members): ModelEvent => {
      const servers = members.map(({ node, last, admission, weight }) =>
        parseDesiredServer(
          `${node} 10.0.${node.charCodeAt(0)}.${last} ${admission} alive ${weight}`,
        ),
      );
      return { kind: "members", servers };
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constantFrom("begin" as const, "end" as const),
      choice: fc.nat(9),
    }),
  },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant("round" as const), after: fc.nat(400) }) },
);

/**
 * Replays `events`, then checks that the model converges. `onlyOne` keeps at most one server ready,
 * as the policy does for an exclusive pool.
 */
function runUntilConverged(
  balancer: ModelReconciler,
  events: readonly ModelEvent[],
  onlyOne: boolean,
): void {
  let servers: readonly DesiredServer[] = [];
  for (const event of events) {
    if (event.kind === "members") servers = onlyOne ? withOneReady(event.servers) : event.servers;
    else if (event.kind === "round") {
      balancer.model.now += event.after;
      balancer.reconcile(servers);
    } else balancer.model[event.kind](event.choice);
  }
  // No more events occur and the remaining requests finish one by one.
  let iterations = 0;
  while (!balancer.reconcile(servers)) {
    balancer.model.now += 250;
    balancer.model.end(0);
    iterations += 1;
    expect(iterations).toBeLessThan(30 + events.length);
  }
  const { model, lines } = balancer;
  const ready = model.observed("web", lines).filter(({ state }) => state === "ready");
  expect(ready.map(getServerKey).sort()).toEqual(
    servers
      .filter(({ admission }) => admission === "ready")
      .map(getServerKey)
      .sort(),
  );
  for (const { name, ip, port, disabled } of lines) {
    const state = disabled ? "maint" : "ready";
    expect(model.servers.get(name)).toMatchObject({ ip, port, state });
  }
}

function withOneReady(servers: readonly DesiredServer[]): readonly DesiredServer[] {
  const first = servers.find(({ admission }) => admission === "ready");
  return servers.map((server) =>
    server.admission !== "ready" || server === first ? server : { ...server, admission: "drain" },
  );
}

test("converges under random changes without causing an outage or changing the address of a slot in use", async () => {
  await fc.assert(
    fc.property(fc.array(anyEvent, { maxLength: 60 }), (events) => {
      const balancer = new ModelReconciler();
      runUntilConverged(balancer, events, false);
      expect(balancer.model.violations).toEqual([]);
      expect(balancer.gaps).toEqual([]);
    }),
    { numRuns: sampleSize(300) },
  );
});

test("converges in an exclusive pool without ever having two ready servers", async () => {
  await fc.assert(
    fc.property(fc.array(anyEvent, { maxLength: 60 }), (events) => {
      const balancer = new ModelReconciler({ exclusive: true });
      runUntilConverged(balancer, events, true);
      expect(balancer.model.violations).toEqual([]);
      expect(balancer.gaps).toEqual([]);
    }),
    { numRuns: sampleSize(200) },
  );
});

test("converges in dynamic mode without reloading and never deletes a server that has connections", async () => {
  await fc.assert(
    fc.property(fc.array(anyEvent, { maxLength: 60 }), fc.boolean(), (events, exclusive) => {
      const balancer = new ModelReconciler({ exclusive, dynamic: true });
      runUntilConverged(balancer, events, exclusive);
      expect(balancer.model.violations).toEqual([]);
      expect(balancer.gaps).toEqual([]);
      expect(balancer.reloads).toBe(0);
      expect([...balancer.model.servers.keys()].sort()).toEqual(
        balancer.lines.map(({ name }) => name).sort(),
      );
    }),
    { numRuns: sampleSize(300) },
  );
});

describe("planRuntimeUpdates: dynamic servers", () => {
  const line = "server web1-00aa 10.0.0.1:80 id 7 weight 5 check fall 3 # web1";

  function dynamicPlan(scenario: Scenario, defaults = "") {
    const { members = [], lines = [], served = [] } = scenario;
    const pool: PoolPlanInput = {
      ...{ pool: "web", backend: "be", lines: parseServerLines(lines), exclusive: false },
      mode: "dynamic",
      serverDefaults: defaults,
      desired: { name: "web", servers: members.map(parseDesiredServer) },
    };
    return planRuntimeUpdates(0, [pool], served.map(liveServer), scenario.drains ?? new Map());
  }

  test("adds a server with its default options and enables checks before making it ready", () => {
    const joining = { members: ["web1 10.0.0.1 ready alive 5"], lines: [line] };
    const { steps } = dynamicPlan(joining, "inter 1s fall 2 weight 100");
    expect(steps.flatMap((step) => step.commands)).toEqual([
      "add server be/web1-00aa 10.0.0.1:80 id 7 inter 1s fall 2 weight 100 check fall 3 weight 5 pool-purge-delay 5s pool-max-conn -1",
      "enable health be/web1-00aa",
      "set server be/web1-00aa state ready",
    ]);
  });

  test("requires a reload for server options that cannot be passed in a runtime command", () => {
    const joining = { members: ["web1 10.0.0.1 ready alive 5"], lines: [line] };
    for (const defaults of ["check-sni a;b", 'check-sni "a b"']) {
      const { steps, reload } = dynamicPlan(joining, defaults);
      expect(steps).toEqual([]);
      expect(reload).toBe("web: server web1-00aa cannot be added through the runtime API");
    }
  });

  test.for([
    [
      "drains a ready server first",
      "web1-00aa 10.0.0.1 ready 0",
      ["set server be/web1-00aa state drain"],
    ],
    [
      "moves a drained server to maintenance",
      "web1-00aa 10.0.0.1 drain 0",
      ["set server be/web1-00aa state maint"],
    ],
    ["deletes a server in maintenance", "web1-00aa 10.0.0.1 maint 0", ["del server be/web1-00aa"]],
    ["waits for in-flight requests", "web1-00aa 10.0.0.1 maint 1", []],
    [
      "closes idle connections first",
      "web1-00aa 10.0.0.1 maint 0 2",
      ["set server be/web1-00aa state drain", "set server be/web1-00aa state maint"],
    ],
    ["ignores a server with an unmanaged name", "sorry 10.0.0.1 ready 0", []],
  ] as const)("plans the removal of a dynamic server (%s)", ([, served, expected]) => {
    const { steps } = dynamicPlan({ served: [served] });
    expect(steps.flatMap((step) => step.commands)).toEqual(expected);
  });
});
