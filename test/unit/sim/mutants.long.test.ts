import { expect, test } from "vitest";
import type { Instant } from "../../../src/base/units.ts";
import type { SerfEvent, SerfOutput } from "../../../src/serf/events.ts";
import { Serf } from "../../../src/serf/serf.ts";
import type { SerfResourceCounts, SerfStats } from "../../../src/serf/stats.ts";
import type { SwimMember } from "../../../src/swim/members/member.ts";
import type { TrialPlan } from "../../support/trial/plan.ts";
import { runTrial } from "../../support/trial/trial.ts";

type SerfArgs = ConstructorParameters<typeof Serf>;

const node = { startAt: 0, snapshot: true, rejoins: false, introduced: true, rate: 1, offset: 0 };

/** A three-node plan with a few harmless steps. */
const plan: TrialPlan = {
  seed: 5,
  profile: "local",
  encrypted: true,
  conditions: {
    latency: 1,
    jitter: 1,
    tail: 0,
    loss: 0,
    duplication: 0,
    reordering: 0,
    reorderTime: 0,
  },
  settings: {
    eventBuffer: 16,
    coalescePeriod: 0,
    userCoalescePeriod: 0,
    reconnectTimeout: 1e8,
    tombstoneTimeout: 1e8,
  },
  nodes: [node, { ...node, startAt: 500 }, { ...node, startAt: 1_000 }],
  trouble: 40_000,
  steps: [
    { kind: "event", node: 0, name: "deploy", bytes: 9, coalesce: false, begin: 8_000, end: 8_000 },
    { kind: "rotation", node: 1, key: 1, begin: 9_000, end: 9_000 },
    { kind: "tags", node: 0, value: "web", begin: 10_000, end: 10_000 },
    { kind: "leave", node: 2, comeback: "same", begin: 30_000, end: 35_000 },
  ],
};

/** Returns a `Serf` subclass whose outputs are rewritten by `change`. */
function withOutputsChanged(change: (output: SerfOutput) => readonly SerfOutput[]): typeof Serf {
  return class extends Serf {
    override drain(): SerfOutput[] {
      return super.drain().flatMap(change);
    }
  };
}

/** Like {@link withOutputsChanged}, but rewrites only events. */
function withEventsChanged(change: (event: SerfEvent) => readonly SerfEvent[]): typeof Serf {
  return withOutputsChanged((output) =>
    output.kind === "event"
      ? change(output.event).map((event) => ({ kind: "event", event }))
      : [output],
  );
}

class DecreasingIncarnations extends Serf {
  override *swimMembers(): Iterable<SwimMember> {
    for (const member of super.swimMembers()) {
      const { aliveClaims } = this.swimCounters;
      yield { ...member, incarnation: Math.max(0, 9 - aliveClaims) };
    }
  }
}

class DecreasingClock extends Serf {
  override stats(): SerfStats {
    const stats = super.stats();
    return { ...stats, memberTime: stats.memberTime > 4 ? 3 : stats.memberTime };
  }
}

class LeakingTimers extends Serf {
  override resourceCounts(): SerfResourceCounts {
    return { ...super.resourceCounts(), timers: this.swimCounters.packetsReceived };
  }
}

class DeclaringSelfDead extends Serf {
  override *swimMembers(): Iterable<SwimMember> {
    for (const member of super.swimMembers()) {
      const isLocal = member.name === this.local.name;
      yield isLocal && this.stats().memberTime > 4 ? { ...member, state: "dead" } : member;
    }
  }
}

class NeverDrainingQueue extends Serf {
  override get queuedBroadcasts(): number {
    return Math.max(1, super.queuedBroadcasts);
  }
}

class NeverCompleting extends Serf {
  override setTags(now: Instant, tags: ReadonlyMap<string, string>): void {
    super.setTags(now, tags, () => {});
  }
}

class CompletingTwice extends Serf {
  override setTags(
    now: Instant,
    tags: ReadonlyMap<string, string>,
    done: (error: string | undefined) => void,
  ): void {
    super.setTags(now, tags, (error) => {
      done(error);
      done(error);
    });
  }
}

class SettingWrongTags extends Serf {
  override setTags(
    now: Instant,
    _tags: ReadonlyMap<string, string>,
    done: (error: string | undefined) => void,
  ): void {
    super.setTags(now, new Map([["tag", "db"]]), done);
  }
}

class Throwing extends Serf {
  override handleTimeout(now: Instant): void {
    if (this.stats().memberTime > 4) throw new TypeError("x is not a function");
    super.handleTimeout(now);
  }
}

/** Stops sending over UDP and TCP once its Lamport clock passes 4. */
class GoingSilent extends Serf {
  override drain(): SerfOutput[] {
    const outputs = super.drain();
    if (this.stats().memberTime <= 3) return outputs;
    return outputs.filter(({ kind }) => kind !== "packet" && kind !== "write");
  }
}

test.for<{ label: string; serf: (...args: SerfArgs) => Serf; rule: string; text: string | RegExp }>(
  [
    {
      label: "emits an event twice",
      serf: (...args) =>
        new (withEventsChanged((event) => (event.kind === "user" ? [event, event] : [event])))(
          ...args,
        ),
      rule: "events come at most once",
      text: /was told deploy twice/,
    },
    {
      label: "emits an incomplete event",
      serf: (config, host) =>
        config.name === "n2"
          ? new (withEventsChanged((event) => (event.kind === "user" ? [] : [event])))(config, host)
          : new Serf(config, host),
      rule: "all agree in the end",
      text: "n2 was not told deploy",
    },
    {
      label: "emits a member event twice",
      serf: (...args) => new (withEventsChanged((event) => [event, event]))(...args),
      rule: "what is told of members makes sense",
      text: /was told member-join of n1, which was here/,
    },
    {
      label: "decreases an incarnation",
      serf: (...args) => new DecreasingIncarnations(...args),
      rule: "incarnations never fall",
      text: /held n1 alive at \d, now alive at \d/,
    },
    {
      label: "turns its clock back",
      serf: (...args) => new DecreasingClock(...args),
      rule: "Lamport clocks only grow",
      text: /became 3/,
    },
    {
      label: "leaks timers",
      serf: (...args) => new LeakingTimers(...args),
      rule: "bounds hold",
      text: /of at most 136 timers/,
    },
    {
      label: "marks itself as dead",
      serf: (...args) => new DeclaringSelfDead(...args),
      rule: "nobody gives itself up",
      text: /holds itself for dead/,
    },
    {
      label: "sends packets that are too long",
      serf: (...args) =>
        new (withOutputsChanged((output) =>
          output.kind === "packet" ? [{ ...output, payload: new Uint8Array(1_406) }] : [output],
        ))(...args),
      rule: "packets keep their budget",
      text: /sent 1406 bytes/,
    },
    {
      label: "never drains its broadcast queue",
      serf: (...args) => new NeverDrainingQueue(...args),
      rule: "all agree in the end",
      text: /still has 1 messages to gossip/,
    },
    {
      label: "never completes a command",
      serf: (...args) => new NeverCompleting(...args),
      rule: "all agree in the end",
      text: "tags of n1 has not ended",
    },
    {
      label: "completes a command twice",
      serf: (...args) => new CompletingTwice(...args),
      rule: "commands end once",
      text: "tags of n1 ended twice",
    },
    {
      label: "applies the wrong tags",
      serf: (...args) => new SettingWrongTags(...args),
      rule: "all agree in the end",
      text: /holds n1 to have tag tag=db, it is web/,
    },
    {
      label: "stops without a name conflict",
      serf: (...args) =>
        new (withOutputsChanged((output) =>
          output.kind === "event" && output.event.kind === "user"
            ? [output, { kind: "stop", reason: "the name is in use" }]
            : [output],
        ))(...args),
      rule: "nobody loses a name without a rival",
      text: /the name is in use/,
    },
    {
      label: "does not persist its keys",
      serf: (config, host) => new Serf(config, { ...host, saveKeyring: (_keys, done) => done() }),
      rule: "all agree in the end",
      text: /has the keys k1, on its disk are k0/,
    },
    {
      label: "throws",
      serf: (...args) => new Throwing(...args),
      rule: "nothing throws",
      text: /x is not a function/,
    },
    {
      label: "stops sending",
      serf: (config, host) =>
        config.name === "n1" ? new GoingSilent(config, host) : new Serf(config, host),
      rule: "joins succeed when all is well",
      text: "n3 reached nobody",
    },
  ],
)("the invariant checks catch a mutant that $label", ({ serf, rule, text }) => {
  const { failure } = runTrial(plan, serf);
  expect(failure?.rule).toBe(rule);
  expect(failure?.message).toMatch(text);
});

test("the invariant checks catch a mutant that reports healthy members as failed", () => {
  const at = 190_000;
  const faultFreePlan: TrialPlan = {
    ...plan,
    trouble: 200_000,
    steps: [
      { kind: "event", node: 0, name: "deploy", bytes: 9, coalesce: false, begin: at, end: at },
    ],
  };
  class ReportingFalseFailures extends Serf {
    override drain(): SerfOutput[] {
      const outputs = super.drain();
      if (!outputs.some((output) => output.kind === "event" && output.event.kind === "user")) {
        return outputs;
      }
      const members = this.members().filter(({ name }) => name !== this.local.name);
      return [{ kind: "event", event: { kind: "member-failed", members } }, ...outputs];
    }
  }
  const { failure } = runTrial(faultFreePlan, (...args) => new ReportingFalseFailures(...args));
  expect(failure?.rule).toBe("nobody fails in a calm");
  expect(failure?.message).toMatch("n1 takes n2 for failed");
});

test("the unmodified implementation passes the fault plan that is used to catch mutants", () => {
  expect(runTrial(plan).failure).toBeUndefined();
});
