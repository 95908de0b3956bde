import { describe, expect, test } from "vitest";
import type { Suspect } from "../../src/wire/swim-messages.js";
import { aliveClaim, SwimBench } from "../support/swim-host.js";

/** Starts a node that knows `peerCount` members. */
function bench(others: number, isolation = true): SwimBench {
  const started = SwimBench.started({ isolation });
  for (let number = 2; number < 2 + others; number += 1) {
    started.receive("10.0.0.2:7946", aliveClaim(`m${number}`));
  }
  return started;
}

function suspects({ swim }: SwimBench): string[] {
  const found = [...swim.members.all()].filter(({ state }) => state === "suspect");
  return found.map(({ name }) => name).toSorted();
}

const suspect = (node: string, from: string, incarnation = 1): Suspect => ({
  kind: "suspect",
  node,
  incarnation,
  from,
});

/**
 * Returns the members named in gossiped suspect messages, excluding those sent with a ping to the
 * suspect itself.
 */
function told(bench: SwimBench): string[] {
  const packets = bench.takePackets().filter(({ messages }) => messages[0]?.kind !== "ping");
  const messages = packets.flatMap((packet) => packet.messages);
  return messages.flatMap((message) => (message.kind === "suspect" ? [message.node] : []));
}

describe("an isolated node", () => {
  test("does not gossip its suspicions and withdraws them on the first contact", () => {
    const alone = bench(9);
    alone.run(6_000);
    expect(suspects(alone)).not.toEqual([]);
    expect(told(alone)).toEqual([]);
    alone.receive("10.0.0.2:7946", aliveClaim("m2"));
    expect(suspects(alone)).toEqual([]);
    alone.run(30_000);
    expect(alone.delegate.events.filter((event) => event.startsWith("join"))).toHaveLength(9);
  });

  test("gossips and keeps its suspicions if the isolation check is disabled", () => {
    const alone = bench(9, false);
    alone.run(6_000);
    expect(told(alone)).not.toEqual([]);
    alone.receive("10.0.0.2:7946", aliveClaim("m2"));
    expect(suspects(alone)).not.toEqual([]);
  });

  test.for([1, 2, 3, 9])("still declares all %i peers dead while isolated", (others) => {
    const [one, other] = [true, false].map((isolation) => {
      const alone = bench(others, isolation);
      alone.run(180_000);
      return alone.delegate.events.filter((event) => event.startsWith("dead")).length;
    });
    expect(one).toBe(others);
    expect(one).toBe(other);
  });

  test.for([
    { others: 1, isolation: true },
    { others: 1, isolation: false },
    { others: 9, isolation: true },
    { others: 9, isolation: false },
  ])(
    "declares the first of $others peers dead at the maximum timeout (isolation: $isolation)",
    (row) => {
      const alone = bench(row.others, row.isolation);
      while (suspects(alone).length === 0) alone.run(100);
      const begun = alone.now;
      while (!alone.delegate.events.some((event) => event.startsWith("dead"))) alone.run(100);
      expect(Math.round((alone.now - begun) / 1_000)).toBe(row.others === 1 ? 4 : 24);
    },
  );

  test("extends a confirmed suspicion to the maximum timeout while isolated", () => {
    const times = [true, false].map((isolation) => {
      const listener = bench(9, isolation);
      for (const from of ["m3", "m4", "m5"]) listener.receive("10.0.0.3:7946", suspect("m2", from));
      while (!listener.delegate.events.includes("dead m2")) listener.run(100);
      return Math.round(listener.now / 1_000);
    });
    expect(times).toEqual([24, 4]);
  });
});

describe("a node that receives packets", () => {
  test("gossips its suspicions", () => {
    const listener = bench(9);
    const seen = new Set<string>();
    for (let second = 0; second < 8; second += 1) {
      listener.run(1_000);
      listener.receive("10.0.0.2:7946", aliveClaim("m2"));
      for (const name of told(listener)) seen.add(name);
    }
    expect(suspects(listener)).not.toEqual([]);
    expect([...seen].toSorted()).toEqual(suspects(listener));
  });

  test("keeps a private suspicion once a peer confirms it", () => {
    const listener = bench(9);
    listener.run(6_000);
    const [name = ""] = suspects(listener);
    listener.receive("10.0.0.9:7946", suspect(name, "m99"));
    expect(suspects(listener)).toEqual([name]);
    while (!listener.delegate.events.includes(`dead ${name}`)) {
      listener.run(500);
      listener.receive("10.0.0.9:7946", aliveClaim("m9"));
    }
  });
});
