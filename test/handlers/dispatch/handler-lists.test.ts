import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { SeededRandom } from "../../../src/base/random.js";
import { minutes, seconds } from "../../../src/base/units.js";
import { profiles } from "../../../src/swim/config.js";
import { LoneSerf } from "../../support/lone-serf.js";
import { usefulFilters } from "../../support/model-script.js";
import { SlowScript } from "../../support/slow-script.js";
import "../../support/seed.js";

/** An action on a member, followed by a pause. */
interface Step {
  readonly name: string;
  readonly what: "come" | "kill" | "leave" | "tag" | "declare left" | "stay" | "prune" | "wait";
  readonly host: number;
  readonly tag: string;
  readonly pause: number;
}

const steps = fc.array(
  fc.record<Step>({
    name: fc.constantFrom("a", "b", "c"),
    what: fc.constantFrom(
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
class History {
  readonly lone = new LoneSerf({
    timing: { ...profiles.lan, probeInterval: minutes(100_000) },
    reapInterval: seconds(5),
    reconnectTimeout: seconds(40),
    tombstoneTimeout: seconds(20),
  });
  readonly #looks = new Map<string, { readonly host: number; readonly tag: string }>();
  #incarnation = 1;
  #ltime = 1;

  play({ host, name, tag, what }: Step): void {
    const { lone } = this;
    const leave = (prune: boolean): void => {
      this.#ltime += 1;
      lone.hear({ kind: "leave", ltime: this.#ltime, node: name, prune });
    };
    const gone = { incarnation: this.#incarnation };
    switch (what) {
      // If the member is still alive, this simulates a restart before its failure was detected. The
      // node probes the old address and gets no ack.
      case "come":
        this.#claim(name, host, tag);
        return;
      case "tag":
        this.#claim(name, this.#looks.get(name)?.host ?? host, tag);
        return;
      case "kill":
        lone.lose(name, gone);
        return;
      case "leave":
        leave(false);
        lone.lose(name, { ...gone, from: name });
        return;
      case "declare left":
        leave(false);
        return;
      case "prune":
        leave(true);
        return;
      case "stay":
        this.#ltime += 1;
        lone.hear({ kind: "join", ltime: this.#ltime, node: name });
        return;
      case "wait":
        lone.run(seconds(50));
    }
  }

  #claim(name: string, host: number, tag: string): void {
    this.#incarnation += 1;
    this.#looks.set(name, { host, tag });
    this.lone.meet(name, host, { incarnation: this.#incarnation, tags: { role: "web", tag } });
  }
}

describe("member list built from handler events", () => {
  test.for([
    { how: "quick", longest: 1, failures: 0 },
    { how: "slow", longest: 20_000, failures: 0 },
    { how: "slow, and fails at times", longest: 5_000, failures: 20 },
  ])("converges to the actual member list when the script is $how", async (pace) => {
    let merged = 0;
    await fc.assert(
      fc.asyncProperty(steps, fc.nat(), async (sequence, seed) => {
        const history = new History();
        const { node, serf } = history.lone;
        const scripts = usefulFilters.map(
          (filter, index) =>
            new SlowScript({ ...pace, filter, random: new SeededRandom(seed, index) }),
        );
        const advance = async (): Promise<void> => {
          const events = node.events.splice(0);
          for (const script of scripts) script.hear(events);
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
          const { faults, filter, list } = slow.script;
          const right = slow.script.listOf(serf.members());
          expect({ filter, list, faults }).toEqual({ filter, list: right, faults: [] });
        }
      }),
      { numRuns: 200 },
    );
    if (pace.longest > 1) expect(merged).toBeGreaterThan(100);
  });
});
