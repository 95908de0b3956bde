import { expect, test } from "vitest";
import { SeededRandom } from "../../src/base/random.js";
import { type Instant, minutes, seconds } from "../../src/base/units.js";
import type { SeedJoinerOptions, SeedSource } from "../../src/serf/seed-joiner.js";
import { computeSeedRetryDelay, type SeedRetryState } from "../../src/serf/seed-joiner.js";
import { ClusterSimulator, type SimNode } from "../../src/sim/engine/cluster-simulator.js";
import { RecordedLog } from "../support/recorded-log.js";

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
