import { describe, expect, test } from "vitest";
import type { Address } from "../../../../src/base/cluster/address.ts";
import type { SerfContext } from "../../../../src/serf/context.ts";
import { NameReclaimer } from "../../../../src/serf/extensions/name-reclaimer.ts";
import type {
  QueryListener,
  QueryManager,
  RunningQuery,
} from "../../../../src/serf/queries/query-manager.ts";
import type { NodeIdentityProbe } from "../../../../src/swim/extensions/address-change/name-probe.ts";
import type { LocalNameConflict } from "../../../../src/swim/host.ts";
import type { PreviousAddress } from "../../../../src/swim/local-state-broadcaster.ts";
import { encodeSerfMessage } from "../../../../src/wire/serf-codec.ts";
import { createTestSerfContext, runTimers } from "../../../support/cluster/serf-context.ts";
import { peerAddress } from "../../../support/cluster/serf-harness.ts";
import { noBytes, stockVersions } from "../../../support/cluster/swim-host.ts";
import { createSwimPeer } from "../../../support/members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

const [localAddress, oldAddress] = [peerAddress(1), peerAddress(9)];
type Votes = Record<string, Address | undefined>;

/**
 * Runs a reclaimer against scripted peers a and b, and records each step with its time. A probe takes
 * 200 ms. A query is answered at once, and times out after a second.
 */
class Script {
  readonly steps: string[] = [];
  readonly log = new RecordedLog();
  readonly ctx: SerfContext;
  /** The responses to successive queries. The last entry is repeated. */
  votes: Votes[] = [{ a: localAddress, b: localAddress }];
  isResponding: (address: Address, now: number) => boolean = () => false;
  readonly #reclaimer: NameReclaimer;

  constructor() {
    const local = { ...createSwimPeer("self"), address: localAddress };
    const peers = [createSwimPeer("a", { host: 2 }), createSwimPeer("b", { host: 3 })];
    const members = [local, ...peers, { ...createSwimPeer("gone"), state: "dead" }];
    const step = (name: string): void => void this.steps.push(`${this.ctx.localState.now} ${name}`);
    const self = {
      hiddenUntil: Number.NEGATIVE_INFINITY,
      announce: () => step("announce"),
      announceTo: (names: Iterable<string>) => {
        for (const name of names) step(`announce to ${name}`);
      },
      reassert: (incarnation: number) => {
        local.incarnation = Math.max(local.incarnation, incarnation + 1) + 1;
        step(`reassert ${local.incarnation}`);
      },
      releaseAddress: (name: string, { address }: PreviousAddress) =>
        step(`release .${address.ip[3]} to ${name}`),
      findPeers: (names: string[]) => peers.filter(({ name }) => names.includes(name)),
    };
    const probe: NodeIdentityProbe["probe"] = (now, _name, address, done) => {
      step(`probe .${address.ip[3]}`);
      this.ctx.timers.at(now + 200, (time) => done(time, this.isResponding(address, time)));
    };
    const pushPull = (_now: number, { ip }: Address): void => step(`push/pull .${ip[3]}`);
    const swim = {
      local,
      self,
      pushPull,
      nameProbe: { probe },
      members: { activeCount: 3, all: () => members },
    };
    const start: QueryManager["start"] = (now, _params, listener) => {
      step("query");
      return this.#answer(now, listener);
    };
    this.ctx = createTestSerfContext({ log: this.log, queries: { start }, swim: swim as never });
    this.#reclaimer = new NameReclaimer(this.ctx);
  }

  /** Reports that a peer has the local name at the old address, and runs until `end`. */
  conflict(end: number, changes: Partial<LocalNameConflict> = {}): string[] {
    const record = { address: oldAddress, incarnation: 5, meta: noBytes, versions: stockVersions };
    this.#reclaimer.handleConflict(this.ctx.localState.now, {
      ...record,
      state: "alive",
      source: "gossip",
      ...changes,
    });
    return this.run(end);
  }

  run(end: number): string[] {
    runTimers(this.ctx, end);
    return this.steps.splice(0);
  }

  #answer(now: number, listener: QueryListener): RunningQuery {
    let isRunning = true;
    const end = (time: number): void => {
      if (!isRunning) return;
      isRunning = false;
      listener.handleDone(time);
    };
    const votes = (this.votes.length > 1 ? this.votes.shift() : this.votes[0]) ?? {};
    this.ctx.timers.at(now, () => {
      for (const [from, address] of Object.entries(votes)) {
        const versions = {
          protocolMin: 1,
          protocolMax: 5,
          protocolCur: 2,
          delegateMin: 2,
          delegateMax: 5,
          delegateCur: 5,
        };
        const member = address && {
          name: "self",
          ...address,
          tags: new Map(),
          status: 1,
          ...versions,
        };
        if (isRunning)
          listener.handleResponse(
            now,
            from,
            encodeSerfMessage({ kind: "conflict-response", member }),
          );
      }
    });
    this.ctx.timers.at(now + 1_000, end);
    return { deadline: now + 1_000, end };
  }
}

const only = (kind: string, steps: string[]): string[] =>
  steps.filter((step) => step.includes(kind));

describe("an old address that does not respond", () => {
  test("is given up once every member lists the new one, and not probed again for five seconds", () => {
    const script = new Script();
    expect(script.conflict(100, { source: "join" })).toEqual([
      "0 announce",
      "0 probe .9",
      "100 announce",
    ]);
    expect(script.conflict(5_599)).toEqual(["200 reassert 7", "200 announce", "600 query"]);
    expect(script.log.messagesAt("info")).toHaveLength(3);
    expect(script.conflict(5_600, { incarnation: 9 })).toEqual([]);
    expect(script.conflict(5_600, { incarnation: 6 })).toEqual([]);
    expect(script.conflict(5_600, { incarnation: 9 })).toEqual(["5600 probe .9"]);
  });

  test.for<{ votes: Votes; times: number[] }>([
    { votes: { a: localAddress }, times: [600, 2_000, 5_000, 11_000, 22_000] },
    { votes: { a: undefined, b: localAddress }, times: [600, 1_000, 3_000, 8_000, 18_000] },
  ])("is queried for at $times ms while a member is silent or unaware", ({ times, votes }) => {
    const script = new Script();
    script.votes = [votes];
    const steps = script.conflict(60_000);
    expect(only("query", steps)).toEqual(times.map((time) => `${time} query`));
    expect(only("announce to a", steps)).toHaveLength(votes.a === undefined ? 5 : 0);
    expect(script.log.messagesAt("warn")).toHaveLength(1);
    expect(script.conflict(60_000, { incarnation: 9 })).toEqual(["60000 probe .9"]);
  });

  test("is released to a member that still lists it, a coalescing period before the next announcement", () => {
    const script = new Script();
    script.votes.unshift({ a: oldAddress, b: localAddress });
    expect(script.conflict(60_000).slice(3)).toEqual([
      "600 query",
      "600 probe .9",
      "1000 release .9 to a",
      "1200 release .9 to a",
      "4400 reassert 8",
      "4400 announce to a",
      "4600 announce to a",
      "4800 query",
    ]);
    expect(script.ctx.swim.self.hiddenUntil).toBe(4_400);
  });

  test("is also released to members that did not answer, after a push/pull from the second query on", () => {
    const script = new Script();
    script.votes.unshift({ a: oldAddress }, { a: peerAddress(8), b: oldAddress });
    expect(script.conflict(1_400).slice(4)).toEqual([
      "1200 probe .9",
      "1400 release .9 to a",
      "1400 release .9 to b",
    ]);
    script.conflict(5_199, { incarnation: 8 });
    expect(script.run(5_600)).toEqual([
      "5200 query",
      "5200 push/pull .2",
      "5200 push/pull .3",
      "5200 probe .8",
      "5200 probe .9",
      "5400 reassert 10",
      "5600 release .8 to a",
      "5600 release .9 to b",
    ]);
  });

  test.for([100, 300, 700])(
    "is neither queried for nor released after a leave at %i ms",
    (time) => {
      const script = new Script();
      script.votes = [{ a: oldAddress, b: oldAddress }];
      script.conflict(time);
      script.ctx.localState.state = "leaving";
      expect(script.conflict(60_000, { state: "left" })).toEqual([]);
    },
  );
});

test("answers records of its own leave at most once per gossip interval, and not while hidden", () => {
  const script = new Script();
  const steps = [0, 50, 100, 500].flatMap((end) => script.conflict(end, { state: "left" }));
  expect(steps).toEqual(["0 announce", "200 announce"]);
  script.ctx.swim.self.hiddenUntil = 900;
  expect(script.conflict(900, { state: "left" })).toEqual([]);
  expect(script.conflict(900, { state: "left" })).toEqual(["900 announce"]);
});

describe("an old address that responds", () => {
  function contest(votes: Votes, respondsUntil = Infinity): Script {
    const script = new Script();
    script.votes = [votes];
    script.isResponding = (_, now) => now < respondsUntil;
    return script;
  }

  test("is watched ten times after a won vote, and not contested again for a minute", () => {
    const script = contest({ a: localAddress, b: localAddress });
    const steps = script.conflict(60_199);
    expect(steps.slice(0, 4)).toEqual([
      "0 probe .9",
      "200 query",
      "4200 probe .9",
      "7400 probe .9",
    ]);
    expect(steps).toHaveLength(12);
    expect(script.ctx.counters.conflicts).toBe(1);
    expect(script.conflict(60_200)).toEqual([]);
    expect(script.conflict(60_200)).toEqual(["60200 probe .9"]);
  });

  test("is told of a won vote if a member voted for it, and loses the name when it falls silent", () => {
    const script = contest({ a: localAddress, b: localAddress, c: oldAddress }, 4_000);
    expect(script.conflict(4_400).slice(2)).toEqual([
      "1200 push/pull .9",
      "4200 probe .9",
      "4400 reassert 7",
      "4400 announce",
    ]);
  });

  test.for([
    { respondsUntil: Infinity, stopped: true },
    { respondsUntil: 1_000, stopped: false },
  ])(
    "stops the node after a lost vote: $stopped, if it responds until $respondsUntil ms",
    ({ respondsUntil, stopped }) => {
      const script = contest({ a: oldAddress, b: oldAddress }, respondsUntil);
      expect(only("reassert", script.conflict(1_400))).toHaveLength(stopped ? 0 : 1);
      expect(script.ctx.isActive()).toBe(!stopped);
      expect(script.ctx.localState.outbox).toMatchObject(stopped ? [{ kind: "stop" }] : []);
      expect(script.log.messagesAt("warn")).toHaveLength(stopped ? 1 : 0);
    },
  );

  test("is voted on again five seconds after a tie, during which other conflicts wait", () => {
    const script = contest({ a: localAddress, b: oldAddress });
    script.conflict(1_200);
    expect(script.conflict(7_400, { address: peerAddress(8) })).toEqual([
      "6200 probe .9",
      "6400 query",
      "7400 push/pull .9",
    ]);
  });

  test("is voted on instead of released if it starts to respond", () => {
    const script = contest({ a: peerAddress(8), b: oldAddress });
    script.isResponding = (_, now) => now > 200;
    expect(script.conflict(1_500).slice(4)).toEqual(["600 probe .8", "600 probe .9", "800 query"]);
    expect(script.log.messagesAt("error")).toEqual([
      expect.stringContaining("and at 10.0.1.8:7946"),
    ]);
  });
});
