import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type RandomSource, randomIntBelow, SeededRandom } from "../../src/base/random.js";
import type { BalancerConfig, PoolConfig } from "../../src/lb/config/config.js";
import type { DesiredServer, LbMember } from "../../src/lb/model/state.js";
import { computeMaxSuspendedServers } from "../../src/lb/policy/admin-states.js";
import type { PolicyDecision } from "../../src/lb/policy/decision.js";
import {
  eligibleMembers,
  gracefulStepKinds,
  MembershipModel,
  type MembershipStep,
} from "./support/membership-model.js";
import {
  createView,
  edgeConfig,
  PolicyHarness,
  poolServers,
  readyNodes,
  settleConfig,
  tcpCheck,
  webPool,
} from "./support/policy.js";
import "../support/seed.js";
import { seeds } from "../support/seeds.js";

const clusterSize = 12;

/** Drives a policy with a simulated cluster and checks its invariants after every step. */
class PolicySimulation {
  readonly harness: PolicyHarness;
  readonly cluster = new MembershipModel(clusterSize);
  /** Whether services keep passing health checks after gossip reports their members as failed. */
  readonly servicesSurvive: boolean;
  #before: PolicyDecision | undefined;
  /** The kinds of step since the last decision outside the warm-up. */
  #since: MembershipStep["kind"][] = [];

  constructor(config: BalancerConfig, servicesSurvive: boolean) {
    this.harness = new PolicyHarness(config);
    this.servicesSurvive = servicesSurvive;
  }

  run(steps: readonly MembershipStep[]): void {
    for (const step of steps) this.step(step);
  }

  step(step: MembershipStep): void {
    this.cluster.apply(step);
    this.#since.push(step.kind);
    if (step.kind === "restart") this.harness.restart();
    else if (step.kind === "pass") this.#advance(step.millis);
    else this.#decide();
  }

  /** Heals the cluster and advances time until the policy has converged. */
  settle(): PolicyDecision {
    this.cluster.heal();
    this.#since.push("leave");
    this.#decide();
    this.#advance(settleConfig.settleTime);
    this.#advance(settleConfig.settleLimit);
    this.#advance(3_600_000);
    return this.#decide();
  }

  #advance(millis: number): void {
    const end = this.harness.now + millis;
    for (let iteration = 0; ; iteration += 1) {
      expect(iteration, "decisions about nothing").toBeLessThan(200);
      const { deadline } = this.#decide();
      const next = Math.min(end, deadline ?? end);
      this.#expectNothingBefore(next, deadline === next);
      this.harness.now = next;
      if (next === end) break;
    }
    this.#decide();
  }

  /** Asserts that the desired state does not change before the policy's deadline. */
  #expectNothingBefore(instant: number, exclusive: boolean): void {
    const last = exclusive ? instant - 1 : instant;
    if (last <= this.harness.now) return;
    const { desired } = this.harness.decide();
    this.harness.now = last;
    expect(JSON.stringify(this.harness.decide().desired)).toBe(JSON.stringify(desired));
  }

  #decide(): PolicyDecision {
    this.#updateHealthChecks();
    const { members, isolated } = this.cluster;
    const health = { isolated, awareness: 0 };
    const decision = this.harness.setMembers(members, { health });
    const bytes = JSON.stringify(decision.desired);
    expect(JSON.stringify(this.harness.decide().desired), "decided again").toBe(bytes);
    const reversed = this.harness.setMembers([...members].reverse(), { health });
    expect(JSON.stringify(reversed.desired), "in another order").toBe(bytes);
    this.harness.view = createView(members, { health });
    this.#check(decision);
    if (decision.desired.frozen) return decision;
    this.#before = decision;
    this.#since = [];
    return decision;
  }

  #updateHealthChecks(): void {
    this.harness.checkResults.clear();
    for (const { ip, status, tags } of this.cluster.members) {
      const isHealthy = status === "alive" || (status === "failed" && this.servicesSurvive);
      const address = `${ip}:${tags.get("port") ?? "80"}`;
      // If two members share an address, a healthy one determines the result.
      if (isHealthy || !this.harness.checkResults.has(address)) {
        this.harness.checkResults.set(address, isHealthy ? "yes" : "no");
      }
    }
  }

  #check(decision: PolicyDecision): void {
    const servers = poolServers(decision);
    const summary = JSON.stringify(
      servers.map((server) => [server.node, server.admission, server.cause]),
    );
    const endpoints = servers.map(({ ip, port }) => `${ip} ${port}`);
    expect(new Set(endpoints).size, `an address twice: ${summary}`).toBe(endpoints.length);
    const keys = servers.map(({ node, ip, port }) => `${node} ${ip} ${port}`);
    expect(keys).toEqual([...keys].sort());
    expect(servers.filter((server) => !isValidServer(server))).toEqual([]);
    this.#expectNotEmptied(decision, summary);
    if (decision.desired.frozen) return;
    this.#expectEligibleServed(servers, summary);
    this.#expectSuspectLimit(servers, summary);
  }

  /** Asserts that failures, suspicion, invalid tags, restarts and time never empty a pool. */
  #expectNotEmptied(decision: PolicyDecision, summary: string): void {
    if (this.#before === undefined || readyNodes(this.#before).length === 0) return;
    if (this.#since.some((kind) => gracefulStepKinds.has(kind))) return;
    // A member that returns or takes over a served address may immediately ask to be out of
    // rotation.
    const served = poolServers(this.#before).filter(({ admission }) => admission === "ready");
    const servedKeys = new Set(served.flatMap(({ node, ip, port }) => [node, `${ip}:${port}`]));
    const out = this.cluster.members.filter(wantsOut);
    if (
      out.some(
        ({ ip, name, tags }) =>
          servedKeys.has(name) || servedKeys.has(`${ip}:${tags.get("port") ?? 80}`),
      )
    ) {
      return;
    }
    expect(
      readyNodes(decision).length,
      `emptied by ${this.#since.join()}: ${summary}`,
    ).toBeGreaterThan(0);
  }

  /** Asserts that exactly the eligible members are served, unless a known cause applies. */
  #expectEligibleServed(servers: readonly DesiredServer[], summary: string): void {
    const allowed = new Set(eligibleMembers(this.cluster.members));
    const causes = new Map<string, string[]>();
    for (const { node, admission, cause } of servers) {
      causes.set(node, [...(causes.get(node) ?? []), `${admission} ${cause}`]);
      if (admission !== "ready" || allowed.has(node)) continue;
      expect(["held", "disputed"], `${node} is served: ${summary}`).toContain(cause);
    }
    const reasons = [
      "ready alive",
      "ready suspected",
      "drain suspected",
      "drain damped",
      "drain pending",
    ];
    for (const node of allowed) {
      const nodeCauses = causes.get(node) ?? [];
      expect(
        nodeCauses.filter((label) => reasons.includes(label)).length,
        `${node} is not served: ${summary}`,
      ).toBe(1);
    }
  }

  #expectSuspectLimit(servers: readonly DesiredServer[], summary: string): void {
    const pool = this.harness.config.pools[0] ?? webPool;
    const suspected = servers.filter(({ cause }) => cause === "suspected").length;
    const inRotation = servers.filter(
      ({ admission, cause }) => admission === "ready" || cause === "suspected",
    );
    const limit = computeMaxSuspendedServers(inRotation.length, pool.maxSuspects);
    expect(suspected, `suspected: ${summary}`).toBeLessThanOrEqual(limit);
  }
}

function isAlive({ status }: LbMember): boolean {
  return status === "alive";
}

function wantsOut({ status, tags }: LbMember): boolean {
  const state = tags.get("state") ?? "ready";
  const out = state !== "ready" || tags.get("weight") === "0" || tags.get("role") !== "web";
  return status === "alive" && out;
}

function isValidServer({ ip, node, port, tags, weight }: DesiredServer): boolean {
  return (
    /^web\d+$/.test(node) &&
    /^10\.\d+\.\d+\.\d+$/.test(ip) &&
    Number.isInteger(port) &&
    port > 0 &&
    port < 65_536 &&
    Number.isInteger(weight) &&
    weight >= 0 &&
    weight <= 256 &&
    [...tags].every((pair) => /^[\w.-]+=[^\s"'`#;\\{}$]*$/.test(pair.join("=")))
  );
}

const tagValues: readonly (readonly [string, readonly string[]])[] = [
  ["state", ["", "ready", "draining", "maint", "starting", "$(x)"]],
  ["role", ["web", "web", "db"]],
  ["port", ["", "81", "0", "8o", "80\nserver evil 10.6.6.6:80"]],
  ["weight", ["", "0", "7", "257", '"']],
  ["note", ["", "fine", "{{ x }}", "x".repeat(10_000)]],
];

const configs: readonly Partial<
  PoolConfig & { readonly damped: boolean; readonly share: number }
>[] = [
  { damped: true },
  { damped: false, share: 0.25 },
  { damped: true, probe: tcpCheck, onSuspect: "weight" },
  { damped: false, probe: tcpCheck, maxSuspects: 1, share: 0.9 },
  { damped: true, onSuspect: "none", share: 0 },
];

function createConfig(index: number): BalancerConfig {
  const { damped, share, ...pool } = configs[index % configs.length] ?? {};
  return {
    ...edgeConfig,
    pools: [{ ...webPool, ...pool }],
    guard: { ...edgeConfig.guard, keepShare: share ?? edgeConfig.guard.keepShare },
    damping: damped === false ? undefined : edgeConfig.damping,
  };
}

const anyMember = fc.nat(clusterSize - 1);
const anyStep: fc.Arbitrary<MembershipStep> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant("join" as const), who: anyMember }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("leave" as const), who: anyMember }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant("crash" as const), who: anyMember }) },
  fc.record({
    kind: fc.constant("crash-many" as const),
    who: anyMember,
    count: fc.nat(clusterSize),
  }),
  fc.record({ kind: fc.constant("return-all" as const) }),
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("suspect" as const), who: anyMember }) },
  fc.record({ kind: fc.constant("refute" as const), who: anyMember }),
  fc.record({ kind: fc.constant("move" as const), who: anyMember, to: fc.nat(6) }),
  {
    weight: 2,
    arbitrary: fc
      .tuple(anyMember, fc.constantFrom(...tagValues))
      .chain(([index, [tag, values]]) =>
        fc
          .constantFrom(...values)
          .map((value): MembershipStep => ({ kind: "tag", who: index, tag, value })),
      ),
  },
  fc.record({ kind: fc.constant("reap" as const), who: anyMember }),
  fc.record({ kind: fc.constant("alone" as const), is: fc.boolean() }),
  fc.record({ kind: fc.constant("restart" as const) }),
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant("pass" as const),
      millis: fc.constantFrom(1, 50, 700, 1_000, 9_000, 61_000, 700_000),
    }),
  },
);

function randomStep(random: RandomSource): MembershipStep {
  const memberIndex = randomIntBelow(random, clusterSize);
  const roll = randomIntBelow(random, 100);
  if (roll < 24) return { kind: "join", who: memberIndex };
  if (roll < 32) return { kind: "leave", who: memberIndex };
  if (roll < 48) return { kind: "crash", who: memberIndex };
  if (roll < 51)
    return { kind: "crash-many", who: memberIndex, count: randomIntBelow(random, clusterSize) };
  if (roll < 54) return { kind: "return-all" };
  if (roll < 60) return { kind: "suspect", who: memberIndex };
  if (roll < 63) return { kind: "refute", who: memberIndex };
  if (roll < 67) return { kind: "move", who: memberIndex, to: randomIntBelow(random, 7) };
  if (roll < 79) {
    const [tag, values] = tagValues[randomIntBelow(random, tagValues.length)] ?? ["note", [""]];
    return {
      kind: "tag",
      who: memberIndex,
      tag,
      value: values[randomIntBelow(random, values.length)] ?? "",
    };
  }
  if (roll < 82) return { kind: "reap", who: memberIndex };
  if (roll < 84) return { kind: "alone", is: roll === 82 };
  if (roll < 86) return { kind: "restart" };
  const times = [1, 50, 700, 1_000, 9_000, 61_000, 700_000];
  return { kind: "pass", millis: times[randomIntBelow(random, times.length)] ?? 1 };
}

function expectSettled(history: PolicySimulation): void {
  const decision = history.settle();
  const expected = eligibleMembers(history.cluster.members);
  expect(decision.desired.frozen).toBe(false);
  const alive = new Set(history.cluster.members.filter(isAlive).map(({ name }) => name));
  const held = poolServers(decision).filter(({ cause }) => cause === "held");
  // Only alive members with invalid tags, or the last server, may still be held.
  if (expected.length > 0) for (const { node } of held) expect(alive).toContain(node);
  history.harness.execute({ kind: "accept" });
  expect(readyNodes(history.harness.decide())).toEqual(expected);
}

describe("Policy under random membership changes", () => {
  test("keeps its invariants and converges to the eligible members", () => {
    fc.assert(
      fc.property(
        fc.array(anyStep, { maxLength: 60 }),
        fc.nat(configs.length - 1),
        fc.boolean(),
        (steps, config, servicesSurvive) => {
          const history = new PolicySimulation(createConfig(config), servicesSurvive);
          history.run(steps);
          expectSettled(history);
        },
      ),
      { numRuns: 100 },
    );
  });

  const regressionSeeds = [
    101, // A leave and failures in the same view were evaluated differently on the second decision.
    164, // Of two dead members at one address, the wrong one was held.
    181, // A starting member took an address from a ready one.
  ];
  test.for([...seeds(8), ...regressionSeeds])(
    "matches the reference model after 500 steps (SEED=%i)",
    (seed) => {
      const random = new SeededRandom(seed);
      const history = new PolicySimulation(createConfig(seed), seed % 2 === 0);
      for (let step = 0; step < 500; step += 1) history.step(randomStep(random));
      expectSettled(history);
    },
  );
});
