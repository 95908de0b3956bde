import { describe, expect, test, vi } from "vitest";
import type { Address } from "../../../../src/base/cluster/address.ts";
import { SeededRandom } from "../../../../src/base/random.ts";
import { type Instant, minutes, seconds } from "../../../../src/base/units.ts";
import type { SeedJoinerOptions, SeedSource } from "../../../../src/serf/extensions/seed-joiner.ts";
import {
  computeSeedRetryDelay,
  SeedJoiner,
  type SeedRetryState,
} from "../../../../src/serf/extensions/seed-joiner.ts";
import { Membership } from "../../../../src/serf/membership.ts";
import { ClusterSimulator, type SimNode } from "../../../../src/sim/engine/cluster-simulator.ts";
import type { Swim } from "../../../../src/swim/swim.ts";
import { createTestSerfContext, runTimers } from "../../../support/cluster/serf-context.ts";
import { peerAddress } from "../../../support/cluster/serf-harness.ts";
import { createSwimPeer } from "../../../support/members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

const interval = seconds(30);

/**
 * A simulated world whose nodes are started by the test. Seed sources resolve to the nodes' current
 * addresses.
 */
class SeedFixture {
  readonly world = new ClusterSimulator({ seed: 1 });
  readonly log = new RecordedLog();
  /** Times at which a source was resolved. */
  readonly resolvedAt: Instant[] = [];
  readonly gaveUpAt: Instant[] = [];
  contacts = 0;

  createSource(...nodes: SimNode[]): SeedSource {
    const text = nodes.map(({ name }) => name).join();
    return {
      text,
      resolve: (now, done) => {
        this.resolvedAt.push(now);
        done(
          now,
          nodes.map(({ address }) => address),
        );
      },
    };
  }

  start(node: SimNode, options: Partial<SeedJoinerOptions>): void {
    const process = this.world.start(node);
    process.dispatch((at) =>
      process.serf.joinSeeds(at, {
        required: [],
        optional: [],
        replay: false,
        interval,
        maxRetries: 0,
        log: this.log,
        onContact: () => {
          this.contacts += 1;
        },
        onGiveUp: () => this.gaveUpAt.push(this.world.now),
        ...options,
      }),
    );
  }

  aliveMembers(node: SimNode): string[] {
    const members = node.process?.serf.members() ?? [];
    return members.filter(({ status }) => status === "alive").map(({ name }) => name);
  }
}

const silentSource: SeedSource = { text: "silent.example", resolve: () => {} };

test("retries an unreachable seed quickly at first, then backs off to the retry interval", () => {
  const bench = new SeedFixture();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(me, { required: [bench.createSource(seed)] });
  bench.world.run(minutes(30));
  const delays = bench.resolvedAt.slice(1).map((at, index) => at - (bench.resolvedAt[index] ?? 0));
  expect(bench.resolvedAt[0]).toBe(0);
  expect(Math.max(...delays.slice(0, 5))).toBeLessThanOrEqual(501);
  expect(Math.min(...delays.slice(-10))).toBeGreaterThanOrEqual(interval / 2);
  expect(Math.max(...delays)).toBeLessThanOrEqual(interval + 1);
  const warnings = bench.log.messagesAt("warn");
  expect(warnings[0]).toMatch(
    /^Join failed: Failed to join 10\.0\.0\.2:7946: .*refused, retrying in /,
  );
  expect(warnings.length).toBeLessThanOrEqual(60);
});

test("joins within a second of a late seed starting", () => {
  const bench = new SeedFixture();
  const seed = bench.world.add("seed");
  const web = bench.world.add("web");
  bench.start(web, { required: [bench.createSource(seed)] });
  bench.world.run(seconds(2));
  bench.start(seed, {});
  bench.world.run(seconds(1));
  expect(bench.aliveMembers(seed)).toEqual(["seed", "web"]);
  expect(bench.log.messagesAt("info").at(-1)).toBe("Join completed. Synced with 1 initial agents");
  expect(bench.log.messagesAt("info")).toContainEqual(expect.stringMatching(/^Join failed: /));
  expect(bench.log.messagesAt("warn")).toEqual([]);
});

test("reports failure once and stops retrying after maxRetries intervals", () => {
  const bench = new SeedFixture();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(me, { required: [bench.createSource(seed)], maxRetries: 2 });
  bench.world.run(minutes(10));
  expect(bench.gaveUpAt).toHaveLength(1);
  expect(bench.gaveUpAt[0]).toBeGreaterThanOrEqual(2 * interval);
  expect(bench.gaveUpAt[0]).toBeLessThan(2 * interval + seconds(1));
  expect(bench.log.messagesAt("error")).toEqual(["maximum retry join attempts made, exiting"]);
});

test("gives up on an unreachable required seed even if it joined an optional one", () => {
  const bench = new SeedFixture();
  const [me, seed, peer] = ["me", "seed", "other"].map((name) => bench.world.add(name));
  if (me === undefined || seed === undefined || peer === undefined) return expect.unreachable();
  bench.start(peer, {});
  const options = {
    required: [bench.createSource(seed)],
    optional: [bench.createSource(peer)],
    maxRetries: 1,
  };
  bench.start(me, options);
  bench.world.run(minutes(2));
  expect(bench.aliveMembers(me)).toEqual(["me", "other"]);
  expect(bench.gaveUpAt).toHaveLength(1);
});

test("joins other seeds while one seed source never resolves", () => {
  const bench = new SeedFixture();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(seed, {});
  bench.start(me, { required: [silentSource, bench.createSource(seed)] });
  bench.world.run(seconds(1));
  expect(bench.aliveMembers(me)).toEqual(["me", "seed"]);
});

test("logs an error from a seed source and retries that source", () => {
  const bench = new SeedFixture();
  const failing: SeedSource = {
    text: "x",
    resolve: (now, done) => {
      bench.resolvedAt.push(now);
      done(now, "lookup x: no such host");
    },
  };
  bench.start(bench.world.add("me"), { required: [failing] });
  bench.world.run(seconds(6));
  expect(bench.log.messagesAt("warn")).toEqual([
    expect.stringMatching(/^Join failed: lookup x: no such host, retrying in \d+ms$/),
  ]);
  expect(bench.resolvedAt.length).toBeGreaterThan(3);
});

test("keeps trying the other seeds after a successful join to the local node's own address", () => {
  const bench = new SeedFixture();
  const [me, peer] = [bench.world.add("me"), bench.world.add("other")];
  bench.start(me, { required: [bench.createSource(me, peer)] });
  bench.world.run(100);
  expect(bench.log.messagesAt("info").at(-1)).toBe("Join completed. Synced with 1 initial agents");
  expect(bench.contacts).toBe(1);
  bench.start(peer, {});
  bench.world.run(seconds(1));
  expect(bench.aliveMembers(me)).toEqual(["me", "other"]);
});

test("stops retrying after a leave", () => {
  const bench = new SeedFixture();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(me, { required: [bench.createSource(seed)], maxRetries: 1 });
  const { process } = me;
  if (process !== undefined) process.dispatch((at) => process.serf.leave(at, () => {}));
  const before = bench.resolvedAt.length;
  bench.world.run(minutes(5));
  expect(bench.resolvedAt).toHaveLength(before);
  expect(bench.gaveUpAt).toEqual([]);
});

/**
 * Returns the cluster-wide rate of join attempts when all members have been missing the same seed
 * for a long time.
 */
function attemptsPerSecond(clusterSize: number, changes: Partial<SeedRetryState> = {}): number {
  const random = new SeededRandom(1);
  const base = { missingFor: minutes(60), interval, clusterSize, isAlone: false, cost: 1 };
  let delays = 0;
  const samples = 5_000;
  for (let sample = 0; sample < samples; sample += 1) {
    delays += computeSeedRetryDelay({ ...base, ...changes, jitter: random.next() });
  }
  return (clusterSize * seconds(1)) / (delays / samples);
}

test("limits the total retry rate when thousands of members miss the same seed", () => {
  for (const clusterSize of [1_000, 3_000, 10_000]) {
    expect(attemptsPerSecond(clusterSize)).toBeLessThan(26);
    expect(attemptsPerSecond(clusterSize, { missingFor: 0 })).toBeLessThan(26);
    expect(attemptsPerSecond(clusterSize, { cost: 10 })).toBeLessThan(2.6);
  }
  expect(attemptsPerSecond(3, { missingFor: seconds(1) })).toBeGreaterThan(3);
});

test("still joins other seeds if one source resolves to 10,000 addresses", () => {
  const bench = new SeedFixture();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(seed, {});
  const unreachable = Array.from({ length: 10_000 }, (_, index) => ({
    ip: Uint8Array.of(10, 9, index >> 8, index & 0xff),
    port: 7946,
  }));
  const many: SeedSource = { text: "many.example", resolve: (now, done) => done(now, unreachable) };
  bench.start(me, { required: [many], optional: [bench.createSource(seed)] });
  bench.world.run(seconds(5));
  expect(bench.aliveMembers(me)).toEqual(["me", "seed"]);
});

test.for([
  { changes: {}, delay: 750 },
  { changes: { missingFor: 0, jitter: 0 }, delay: 250 },
  { changes: { missingFor: minutes(60) }, delay: 22_500 },
  { changes: { clusterSize: 100, cost: 0 }, delay: 4_000 },
  { changes: { clusterSize: 100, cost: 11 }, delay: 44_000 },
  { changes: { clusterSize: 100, cost: 11, isAlone: true }, delay: 30_000 },
])("waits $delay ms between rounds for $changes", ({ changes, delay }) => {
  const state = {
    missingFor: 10_000,
    interval,
    clusterSize: 2,
    isAlone: false,
    cost: 1,
    jitter: 0.5,
  };
  expect(computeSeedRetryDelay({ ...state, ...changes })).toBe(delay);
});

describe("seed rounds", () => {
  const source = (...hosts: number[]): SeedSource => ({
    text: "seeds",
    resolve: (now, done) => done(now, hosts.map(peerAddress)),
  });

  /** Starts a joiner at 1,000 ms with a jitter of 0.5. The test completes its joins. */
  function startJoiner(options: Partial<SeedJoinerOptions>) {
    const joins: { at: Instant; finish: (succeeded: boolean) => void }[] = [];
    const log = new RecordedLog();
    const listeners = { onContact: vi.fn(), onGiveUp: vi.fn() };
    const join: Swim["join"] = (at, [address], done) => {
      const failures = [{ address: address as Address, reason: "refused" }];
      joins.push({
        at,
        finish: (succeeded) =>
          done(succeeded ? { contacted: 1, failures: [] } : { contacted: 0, failures }),
      });
    };
    const ctx = createTestSerfContext({
      random: { next: () => 0.5 },
      swim: { join },
      broadcasts: { add() {} },
    });
    const membership = new Membership(ctx);
    Object.assign(ctx, { membership });
    membership.handleJoin(0, createSwimPeer("self", { host: 200 }));
    const joiner = new SeedJoiner(
      {
        required: [],
        optional: [],
        replay: false,
        interval,
        maxRetries: 0,
        log,
        ...listeners,
        ...options,
      },
      ctx,
    );
    ctx.localState.seeds = joiner;
    runTimers(ctx, 1_000);
    joiner.start(1_000);
    /** Completes each new join at once until `end`, and returns the times at which they started. */
    const settleUntil = (end: Instant, succeeded = false): Instant[] => {
      const times: Instant[] = [];
      for (;;) {
        const next = joins.shift();
        if (next !== undefined) times.push(next.at);
        if (next !== undefined) next.finish(succeeded);
        else if (ctx.localState.now < end)
          runTimers(ctx, Math.min(end, ctx.timers.deadline() ?? end));
        else return times;
      }
    };
    return { ctx, joins, log, membership, settleUntil, ...listeners };
  }

  test("start a join every 250 ms while none completes, at most eight per round and one per address", () => {
    const { ctx, joins } = startJoiner({ optional: [source(1, 2, 3, 4, 5, 6, 7, 8, 9)] });
    runTimers(ctx, 1_499);
    expect(joins.map(({ at }) => at)).toEqual([1_000, 1_250]);
    runTimers(ctx, 60_000);
    expect(joins).toHaveLength(9);
    expect(
      startJoiner({ optional: [source(1, 2, 3, 4, 5, 6, 7, 8, 9)] }).settleUntil(1_375),
    ).toEqual([...new Array(8).fill(1_000), ...new Array(8).fill(1_375)]);
  });

  test("do not resolve a source again while it is being resolved", () => {
    const resolve = vi.fn();
    startJoiner({ optional: [{ text: "slow", resolve }] }).settleUntil(10_000);
    expect(resolve).toHaveBeenCalledOnce();
  });

  test("are less frequent if a seed answers without becoming a member", () => {
    const { log, onContact, settleUntil } = startJoiner({ optional: [source(1)] });
    expect(settleUntil(1_900, true)).toEqual([1_000, 1_440, 1_880]);
    expect([onContact.mock.calls.length, log.lines]).toEqual([3, []]);
  });

  test("log the first join, skip an active seed, and resume at once when it fails", () => {
    const { ctx, joins, log, membership, settleUntil } = startJoiner({
      required: [source(1)],
      maxRetries: 1,
    });
    membership.handleJoin(1_000, createSwimPeer("seed"));
    joins.shift()?.finish(true);
    membership.handleLeaveIntent(
      1_000,
      { kind: "leave", node: "seed", ltime: 9, prune: false },
      true,
    );
    expect(settleUntil(600_000)).toEqual([]);
    expect(log.messagesAt("info")).toEqual([
      "Joining cluster...(replay: false)",
      "joining: [seeds] replay: false",
      "joined a seed",
      "Join completed. Synced with 1 initial agents",
    ]);
    membership.handleLeave(600_000, createSwimPeer("seed"), "leave");
    const times = settleUntil(601_000);
    expect(times).toEqual([600_000, 600_375, 600_750]);
    expect(log.lines).toHaveLength(4);
    ctx.localState.state = "leaving";
    expect(settleUntil(700_000)).toEqual([]);
  });

  test.for([
    { failed: 6, delay: 400 },
    { failed: 2_000, delay: 800 },
  ])("are $delay ms apart among 4 active and $failed failed members", ({ delay, failed }) => {
    const { membership, settleUntil } = startJoiner({ optional: [source(9)] });
    for (let index = 0; index < 3 + failed; index += 1) {
      const peer = createSwimPeer(`task${index}`);
      membership.handleJoin(1_000, peer);
      if (index < failed) membership.handleLeave(1_000, peer, "timeout");
    }
    expect(settleUntil(1_000 + delay)).toEqual([1_000, 1_000 + delay]);
  });

  test("log failures once as information, then as a warning once per interval", () => {
    const { log, settleUntil } = startJoiner({ required: [source(1)] });
    settleUntil(5_999);
    expect(log.messagesAt("info").slice(2)).toEqual([
      "Join failed: Failed to join 10.0.1.1:7946: refused, retrying in 375ms",
    ]);
    expect(log.messagesAt("warn")).toEqual([]);
    settleUntil(36_000);
    expect(log.messagesAt("warn")).toHaveLength(1);
    settleUntil(40_000);
    expect(log.messagesAt("warn")).toHaveLength(2);
  });

  test("give up at the retry limit, but not while a join is in flight", () => {
    const { ctx, joins, onGiveUp } = startJoiner({
      required: [source(1)],
      maxRetries: 2,
      interval: 1_000,
    });
    runTimers(ctx, 3_100);
    expect(onGiveUp).not.toHaveBeenCalled();
    joins.shift()?.finish(false);
    runTimers(ctx, 3_250);
    expect(onGiveUp).toHaveBeenCalledOnce();
  });
});

test.for([
  { flag: "-join", isAddress: true, end: "permanent", name: "stranger", isJoined: false },
  { flag: "-join", isAddress: true, end: "permanent", name: "seed", isJoined: true },
  { flag: "-join", isAddress: true, end: "restart", name: "stranger", isJoined: true },
  { flag: "-join", isAddress: true, end: "crash", name: "stranger", isJoined: true },
  { flag: "-join", isAddress: false, end: "permanent", name: "stranger", isJoined: true },
  { flag: "-retry-join", isAddress: true, end: "permanent", name: "stranger", isJoined: true },
] as const)(
  "joins $name at the address of a $flag seed (IP address: $isAddress, end: $end): $isJoined",
  ({ end, flag, isAddress, isJoined, name }) => {
    const bench = new SeedFixture();
    const [web, seed] = [bench.world.add("web"), bench.world.add("seed")];
    // An agent without seeds or a snapshot asks its peers to reconnect after a restart.
    const process = bench.world.start(seed, { config: { requestsReconnect: true } });
    const sources = [{ ...bench.createSource(seed), isAddress }];
    bench.start(web, flag === "-join" ? { optional: sources } : { required: sources });
    bench.world.run(seconds(5));
    expect(bench.aliveMembers(web)).toEqual(["seed", "web"]);
    if (end !== "crash") process.dispatch((at) => process.serf.leave(at, () => {}, end));
    bench.world.run(seconds(5));
    bench.world.crash(seed);
    bench.world.run(minutes(1));
    const successor = name === "seed" ? seed : bench.world.add(name, seed.address);
    bench.world.start(successor);
    bench.world.run(minutes(2));
    expect(bench.aliveMembers(successor).includes("web")).toBe(isJoined);
  },
);
