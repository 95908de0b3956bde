import { expect, test } from "vitest";
import { SeededRandom } from "../../src/base/random.js";
import { type Instant, minutes, seconds } from "../../src/base/units.js";
import type { SeedOptions, SeedSource } from "../../src/serf/seeds.js";
import { type SeedRetryState, seedRetryDelay } from "../../src/serf/seeds.js";
import { World, type WorldNode } from "../../src/sim/engine/world.js";
import { RecordedLog } from "../support/recorded-log.js";

const interval = seconds(30);

/**
 * A simulated world whose nodes are started by the test. Seed sources resolve to the nodes' current
 * addresses.
 */
class Bench {
  readonly world = new World({ seed: 1 });
  readonly log = new RecordedLog();
  /** Times at which a source was resolved. */
  readonly asked: Instant[] = [];
  readonly gaveUp: Instant[] = [];
  contacts = 0;

  sourceOf(...nodes: WorldNode[]): SeedSource {
    const text = nodes.map(({ name }) => name).join();
    return {
      text,
      resolve: (now, done) => {
        this.asked.push(now);
        done(
          now,
          nodes.map(({ address }) => address),
        );
      },
    };
  }

  start(node: WorldNode, plan: Partial<SeedOptions>): void {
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
        onGiveUp: () => this.gaveUp.push(this.world.now),
        ...plan,
      }),
    );
  }

  sees(node: WorldNode): string[] {
    const members = node.process?.serf.members() ?? [];
    return members.filter(({ status }) => status === "alive").map(({ name }) => name);
  }
}

const silentSource: SeedSource = { text: "silent.example", resolve: () => {} };

test("retries an unreachable seed immediately, then backs off to once per interval", () => {
  const bench = new Bench();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(me, { required: [bench.sourceOf(seed)] });
  bench.world.run(minutes(30));
  const pauses = bench.asked.slice(1).map((at, index) => at - (bench.asked[index] ?? 0));
  expect(bench.asked[0]).toBe(0);
  expect(Math.max(...pauses.slice(0, 5))).toBeLessThanOrEqual(501);
  expect(Math.min(...pauses.slice(-10))).toBeGreaterThanOrEqual(interval / 2);
  expect(Math.max(...pauses)).toBeLessThanOrEqual(interval + 1);
  const told = bench.log.at("warn");
  expect(told[0]).toMatch(/^Join failed: Failed to join 10\.0\.0\.2:7946: .*refused, retrying in /);
  expect(told.length).toBeLessThanOrEqual(60);
});

test("joins within a second of a late seed starting", () => {
  const bench = new Bench();
  const seed = bench.world.add("seed");
  const web = bench.world.add("web");
  bench.start(web, { required: [bench.sourceOf(seed)] });
  bench.world.run(seconds(2));
  bench.start(seed, {});
  bench.world.run(seconds(1));
  expect(bench.sees(seed)).toEqual(["seed", "web"]);
  expect(bench.log.at("info").at(-1)).toBe("Join completed. Synced with 1 initial agents");
});

test("gives up once after maxRetries intervals", () => {
  const bench = new Bench();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(me, { required: [bench.sourceOf(seed)], maxRetries: 2 });
  bench.world.run(minutes(10));
  expect(bench.gaveUp).toHaveLength(1);
  expect(bench.gaveUp[0]).toBeGreaterThanOrEqual(2 * interval);
  expect(bench.gaveUp[0]).toBeLessThan(2 * interval + seconds(1));
  expect(bench.log.at("error")).toEqual(["maximum retry join attempts made, exiting"]);
});

test("gives up if only optional seeds are reachable", () => {
  const bench = new Bench();
  const [me, seed, other] = ["me", "seed", "other"].map((name) => bench.world.add(name));
  if (me === undefined || seed === undefined || other === undefined) return expect.unreachable();
  bench.start(other, {});
  const plan = {
    required: [bench.sourceOf(seed)],
    optional: [bench.sourceOf(other)],
    maxRetries: 1,
  };
  bench.start(me, plan);
  bench.world.run(minutes(2));
  expect(bench.sees(me)).toEqual(["me", "other"]);
  expect(bench.gaveUp).toHaveLength(1);
});

test("joins other seeds while one source never resolves", () => {
  const bench = new Bench();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(seed, {});
  bench.start(me, { required: [silentSource, bench.sourceOf(seed)] });
  bench.world.run(seconds(1));
  expect(bench.sees(me)).toEqual(["me", "seed"]);
});

test("logs a failing source and retries it", () => {
  const bench = new Bench();
  const failing: SeedSource = {
    text: "x",
    resolve: (now, done) => {
      bench.asked.push(now);
      done(now, "lookup x: no such host");
    },
  };
  bench.start(bench.world.add("me"), { required: [failing] });
  bench.world.run(seconds(2));
  expect(bench.log.at("warn")).toEqual([
    expect.stringMatching(/^Join failed: lookup x: no such host, retrying in \d+ms$/),
  ]);
  expect(bench.asked.length).toBeGreaterThan(3);
});

test("counts a self-join as success but keeps trying the other seeds", () => {
  const bench = new Bench();
  const [me, other] = [bench.world.add("me"), bench.world.add("other")];
  bench.start(me, { required: [bench.sourceOf(me, other)] });
  bench.world.run(100);
  expect(bench.log.at("info").at(-1)).toBe("Join completed. Synced with 1 initial agents");
  expect(bench.contacts).toBe(1);
  bench.start(other, {});
  bench.world.run(seconds(1));
  expect(bench.sees(me)).toEqual(["me", "other"]);
});

test("stops retrying after a leave", () => {
  const bench = new Bench();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(me, { required: [bench.sourceOf(seed)], maxRetries: 1 });
  const { process } = me;
  if (process !== undefined) process.dispatch((at) => process.serf.leave(at, () => {}));
  const before = bench.asked.length;
  bench.world.run(minutes(5));
  expect(bench.asked).toHaveLength(before);
  expect(bench.gaveUp).toEqual([]);
});

/**
 * Returns the cluster-wide rate of join attempts when all members have been missing the same seed
 * for a long time.
 */
function callsPerSecond(searching: number, changes: Partial<SeedRetryState> = {}): number {
  const random = new SeededRandom(1);
  const base = {
    missingFor: minutes(60),
    interval,
    clusterSize: searching,
    isAlone: false,
    cost: 1,
  };
  let pauses = 0;
  const draws = 5_000;
  for (let draw = 0; draw < draws; draw += 1) {
    pauses += seedRetryDelay({ ...base, ...changes, jitter: random.next() });
  }
  return (searching * seconds(1)) / (pauses / draws);
}

test("limits the total retry rate when thousands of members miss the same seed", () => {
  for (const searching of [1_000, 3_000, 10_000]) {
    expect(callsPerSecond(searching)).toBeLessThan(26);
    expect(callsPerSecond(searching, { missingFor: 0 })).toBeLessThan(26);
    expect(callsPerSecond(searching, { cost: 10 })).toBeLessThan(2.6);
  }
  expect(callsPerSecond(3, { missingFor: seconds(1) })).toBeGreaterThan(3);
});

test("still joins other seeds if one source resolves to 10,000 addresses", () => {
  const bench = new Bench();
  const [me, seed] = [bench.world.add("me"), bench.world.add("seed")];
  bench.start(seed, {});
  const nobody = Array.from({ length: 10_000 }, (_, index) => ({
    ip: Uint8Array.of(10, 9, index >> 8, index & 0xff),
    port: 7946,
  }));
  const many: SeedSource = { text: "many.example", resolve: (now, done) => done(now, nobody) };
  bench.start(me, { required: [many], optional: [bench.sourceOf(seed)] });
  bench.world.run(seconds(5));
  expect(bench.sees(me)).toEqual(["me", "seed"]);
});
