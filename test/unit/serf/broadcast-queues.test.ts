import { expect, test } from "vitest";
import { BroadcastQueues } from "../../../src/serf/broadcast-queues.ts";
import { SerfCounters } from "../../../src/serf/counters.ts";
import type { MemberTable } from "../../../src/swim/members/member-table.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { createTestSerfContext } from "../../support/cluster/serf-context.ts";
import { RecordedLog } from "../../support/recorded-log.ts";

class Fixture {
  readonly log = new RecordedLog();
  readonly counters = new SerfCounters();
  readonly broadcasts: BroadcastQueues;

  constructor(clusterSize = 1, keyring?: Keyring) {
    const { counters, log } = this;
    const membership = { size: clusterSize };
    const swim = { members: { activeCount: 1 } as MemberTable, notifyBroadcast() {} };
    const config = { keyring };
    this.broadcasts = new BroadcastQueues(
      createTestSerfContext({ config, counters, log, membership, swim }),
    );
  }

  take(budget: number): number[] {
    return this.broadcasts.take(3, budget).map((message) => message[0] as number);
  }
}

const message = (mark: number, length = 10): Uint8Array => new Uint8Array(length).fill(mark);

test("fills a packet's byte budget with intents first, then queries, then user events", () => {
  const { broadcasts, take } = bindFixture(new Fixture());
  broadcasts.add("event", message(3));
  broadcasts.add("query", message(2));
  broadcasts.add("intent", message(1));
  expect(take(39)).toEqual([1, 2, 3]);
  expect(take(38)).toEqual([1, 2]);
  expect(take(12)).toEqual([]);
});

test.for([
  { population: 9, copies: 4 },
  { population: 10, copies: 8 },
])(
  "transmits a broadcast $copies times in a cluster of $population nodes",
  ({ population: clusterSize, copies }) => {
    const { broadcasts, take } = bindFixture(new Fixture(clusterSize));
    let finished = 0;
    broadcasts.add("intent", message(1), () => {
      finished += 1;
    });
    for (let transmit = 0; transmit < copies; transmit += 1) {
      expect(finished).toBe(0);
      expect(take(100)).toEqual([1]);
    }
    expect(finished).toBe(1);
    expect(take(100)).toEqual([]);
  },
);

test.for([
  { encrypted: false, longest: 1_395 },
  { encrypted: true, longest: 1_366 },
])(
  "with encryption=$encrypted, queues a message of up to $longest bytes and drops a larger one",
  ({ encrypted, longest }) => {
    const keyring = encrypted ? new Keyring([new Uint8Array(16)]) : undefined;
    const { broadcasts, counters } = new Fixture(1, keyring);
    let finished = 0;
    broadcasts.add("event", message(1, longest));
    broadcasts.add("event", message(1, longest + 1), () => {
      finished += 1;
    });
    expect(broadcasts.depth("event")).toBe(1);
    expect(counters.unsendable).toBe(1);
    expect(finished).toBe(1);
  },
);

test.for([
  { depth: 127, warned: [], kept: 127 },
  { depth: 128, warned: ["Intent queue depth: 128"], kept: 128 },
  { depth: 4_096, warned: ["Intent queue depth: 4096"], kept: 4_096 },
  {
    depth: 4_097,
    warned: [
      "Intent queue depth: 4097",
      "Intent queue depth (4097) exceeds limit (4096), dropping messages!",
    ],
    kept: 4_096,
  },
])(
  "the periodic depth check keeps $kept of $depth queued broadcasts",
  ({ depth, warned, kept }) => {
    const { broadcasts, log } = new Fixture();
    for (let index = 0; index < depth; index += 1) broadcasts.add("intent", message(1));
    broadcasts.checkDepth();
    expect(log.messagesAt("warn")).toEqual(warned);
    expect(broadcasts.depth("intent")).toBe(kept);
  },
);

test("caps a broadcast queue at twice maxQueueDepth between periodic depth checks", () => {
  const { broadcasts } = new Fixture();
  for (let index = 0; index < 10_000; index += 1) broadcasts.add("event", message(1));
  expect(broadcasts.depth("event")).toBe(8_192);
});

function bindFixture(fixture: Fixture) {
  const { broadcasts } = fixture;
  return { broadcasts, take: (budget: number) => fixture.take(budget) };
}

test.for([
  { kind: "intent", transmissions: 4 },
  { kind: "query", transmissions: 4 },
  { kind: "event", transmissions: 5 },
] as const)(
  "keeps one $kind pending for $transmissions transmissions",
  ({ kind, transmissions }) => {
    const { broadcasts } = new Fixture();
    broadcasts.add(kind, message(1));
    for (let count = 0; count < transmissions; count += 1) {
      expect([broadcasts.hasPending, broadcasts.pendingBytes]).toEqual([true, 13]);
      broadcasts.take(3, 100);
    }
    expect([broadcasts.hasPending, broadcasts.pendingBytes]).toEqual([false, 0]);
  },
);
