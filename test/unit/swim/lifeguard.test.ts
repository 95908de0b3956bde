import { describe, expect, test } from "vitest";
import { defaultLifeguardOptions, type LifeguardOptions } from "../../../src/swim/config.ts";
import { makeAliveMessage, SwimHarness } from "../../support/cluster/swim-host.ts";

/** Starts a node that knows `peerCount` members, with some Lifeguard components disabled. */
function setup(peerCount: number, overrides: Partial<LifeguardOptions>): SwimHarness {
  const lifeguard = { ...defaultLifeguardOptions, ...overrides };
  const started = SwimHarness.started({ lifeguard });
  for (let number = 2; number < 2 + peerCount; number += 1) {
    started.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  started.takePackets();
  return started;
}

/** Returns the time until m2 is declared dead after one unconfirmed accusation. */
function measureSuspicionTimeout(overrides: Partial<LifeguardOptions>): number {
  const accuser = setup(8, overrides);
  accuser.receive("10.0.0.3:7946", {
    kind: "suspect",
    node: "m2",
    incarnation: 1,
    from: "m3",
  });
  while (!accuser.delegate.events.includes("dead m2")) accuser.run(100);
  return accuser.now;
}

describe("LHA-Suspicion", () => {
  test.for([
    { parts: {}, time: 24_000 },
    { parts: { suspicion: false }, time: 4_000 },
  ])(
    "expires an unconfirmed suspicion after $time ms with Lifeguard options $parts",
    ({ parts: overrides, time }) => {
      expect(measureSuspicionTimeout(overrides)).toBe(time);
    },
  );
});

describe("LHA-Probe", () => {
  test.for([
    { parts: {}, degraded: 3 },
    { parts: { probe: false }, degraded: 0 },
  ])(
    "counts $degraded degraded probes when no peer responds, with Lifeguard options $parts",
    ({ parts: overrides, degraded }) => {
      const prober = setup(20, overrides);
      prober.run(20_000);
      expect(prober.swim.healthScore).toBe(7);
      expect(prober.swim.counters.probesDegraded).toBe(degraded);
    },
  );

  test.for([
    { parts: {}, nack: true },
    { parts: { probe: false }, nack: false },
  ])(
    "sends ping-reqs with nack=$nack with Lifeguard options $parts",
    ({ parts: overrides, nack }) => {
      const [request] = setup(6, overrides).runUntilSent("indirect-ping").messages;
      expect(request).toMatchObject({ nack });
    },
  );
});

describe("Buddy System", () => {
  test.for([
    { parts: {}, kinds: ["ping", "suspect"] },
    { parts: { buddy: false }, kinds: ["ping"] },
  ])(
    "sends $kinds when probing a suspect with Lifeguard options $parts",
    ({ parts: overrides, kinds }) => {
      const prober = setup(1, overrides);
      const suspected = prober.runUntilSent("ping");
      expect(suspected.messages[0]).toMatchObject({ node: "m2" });
      // Let the broadcast queue drain before the next ping.
      prober.run(2_500);
      prober.takePackets();
      const ping = prober.runUntilSent("ping");
      expect(ping.messages.map(({ kind }) => kind)).toEqual(kinds);
    },
  );
});
