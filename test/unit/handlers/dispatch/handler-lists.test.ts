import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { SeededRandom } from "../../../../src/base/random.ts";
import { minutes, seconds } from "../../../../src/base/units.ts";
import { timingProfiles } from "../../../../src/swim/config.ts";
import { SerfHarness } from "../../../support/cluster/serf-harness.ts";
import { serverListFilters } from "../../../support/handlers/model-script.ts";
import { SlowScript } from "../../../support/handlers/slow-script.ts";
import { sampleSize } from "../../../support/seeds.ts";

/** An action on a member, followed by a pause. */
interface Step {
  readonly name: string;
  readonly action: "come" | "kill" | "leave" | "tag" | "declare left" | "stay" | "prune" | "wait";
  readonly host: number;
  readonly tag: string;
  readonly pause: number;
}

const steps = fc.array(
  fc.record<Step>({
    name: fc.constantFrom("a", "b", "c"),
    action: fc.constantFrom(
      ...(["come", "come", "come", "kill", "kill", "leave", "tag"] as const),
      ...(["declare left", "stay", "prune", "wait"] as const),
    ),
    host: fc.integer({ min: 1, max: 9 }),
    tag: fc.constantFrom("x", "y"),
    pause: fc.oneof(fc.constant(0), fc.nat(1_500), fc.nat(5_000)),
  }),
  { maxLength: 40 },
);

/**
 * One Serf node with simulated peers that exist only as injected packets. Probing is disabled, so
 * their state changes only through the steps.
 */
class MembershipScenario {
  readonly lone = new SerfHarness({
    timing: { ...timingProfiles.lan, probeInterval: minutes(100_000) },
    reapInterval: seconds(5),
    reconnectTimeout: seconds(40),
    tombstoneTimeout: seconds(20),
  });
  readonly #lastAlive = new Map<string, { readonly host: number; readonly tag: string }>();
  #incarnation = 1;
  #ltime = 1;

  play({ host, name, tag, action }: Step): void {
    const { lone } = this;
    const leave = (prune: boolean): void => {
      this.#ltime += 1;
      lone.receiveSerf({ kind: "leave", ltime: this.#ltime, node: name, prune });
    };
    const gone = { incarnation: this.#incarnation };
    switch (action) {
      // If the member is still alive, this simulates a restart before its failure was detected. The
      // node probes the old address and gets no ack.
      case "come":
        this.#sendAlive(name, host, tag);
        return;
      case "tag":
        this.#sendAlive(name, this.#lastAlive.get(name)?.host ?? host, tag);
        return;
      case "kill":
        lone.receiveDead(name, gone);
        return;
      case "leave":
        leave(false);
        lone.receiveDead(name, { ...gone, from: name });
        return;
      case "declare left":
        leave(false);
        return;
      case "prune":
        leave(true);
        return;
      case "stay":
        this.#ltime += 1;
        lone.receiveSerf({ kind: "join", ltime: this.#ltime, node: name });
        return;
      case "wait":
        lone.run(seconds(50));
    }
  }

  #sendAlive(name: string, host: number, tag: string): void {
    this.#incarnation += 1;
    this.#lastAlive.set(name, { host, tag });
    this.lone.receiveAlive(name, host, {
      incarnation: this.#incarnation,
      tags: { role: "web", tag },
    });
  }
}

describe("member list built from handler events", () => {
  test.for([
    { how: "fast", maxDuration: 1, failurePercent: 0 },
    { how: "slow", maxDuration: 20_000, failurePercent: 0 },
    { how: "slow and occasionally failing", maxDuration: 5_000, failurePercent: 20 },
  ])("converges to the actual member list when the script is $how", async (pace) => {
    const numRuns = sampleSize(200);
    let merged = 0;
    await fc.assert(
      fc.property(steps, fc.nat(), async (sequence, seed) => {
        const history = new MembershipScenario();
        const { node, serf } = history.lone;
        const scripts = serverListFilters.map(
          (filter, index) =>
            new SlowScript({ ...pace, filter, random: new SeededRandom(seed, index) }),
        );
        const advance = async (): Promise<void> => {
          const events = node.events.splice(0);
          for (const script of scripts) script.enqueue(events);
          for (const script of scripts) await script.runUntil(history.lone.cluster.now);
        };
        for (const step of sequence) {
          history.play(step);
          history.lone.run(step.pause);
          await advance();
        }
        history.lone.run(seconds(10));
        await advance();
        for (const slow of scripts) {
          await slow.finish();
          merged += slow.merged;
          const { violations, filter, lists } = slow.script;
          const expected = slow.script.expectedList(serf.members());
          expect({ filter, lists, faults: violations }).toEqual({
            filter,
            lists: { byName: expected, byLine: expected },
            faults: [],
          });
        }
      }),
      { numRuns },
    );
    if (pace.maxDuration > 1) expect(merged).toBeGreaterThan(numRuns / 2);
  });
});
