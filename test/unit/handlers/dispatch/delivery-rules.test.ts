import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatIp } from "../../../../src/base/cluster/address.ts";
import { createTestSerfContext, runTimers } from "../../../support/cluster/serf-context.ts";
import { userEvent } from "../../../support/handlers/handler-events.ts";
import { VirtualHub } from "../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../support/members.ts";
import { sampleSize } from "../../../support/seeds.ts";

/* Checks the rules under "Delivery" in docs/reference/handlers.md, from the coalescer to the scripts. */

const permanentHandlers = [
  "retry:member-join,member-update,user=add",
  "retry:member-leave,member-failed=remove",
  "retry:*=all",
];

/** Reloads add and remove these. `other` moves in and out of the group of `add` and `remove`. */
const otherHandlers = [
  [],
  ["*=other"],
  ["retry:member-join=other"],
  ["member-leave=third", "other"],
];

/** What a user's scripts maintain: members by name, a list of addresses, and a log of user events. */
class ScriptState {
  readonly members = new Map();
  readonly addresses = new Set();
  readonly messages = [];
  readonly repeatedJoins = [];

  apply(event) {
    if (event.kind === "user") this.messages.push(event.name);
    for (const { address, name, tags } of event.members ?? []) {
      const host = address.ip[3];
      if (event.kind === "member-join") {
        if (this.members.has(name)) this.repeatedJoins.push(name);
        this.addresses.add(host);
      }
      if (event.kind === "member-leave" || event.kind === "member-failed") {
        this.members.delete(name);
        this.addresses.delete(host);
      } else this.members.set(name, [host, tags.get("version")]);
    }
  }
}

class World {
  readonly expected = new ScriptState();
  readonly states = { pair: new ScriptState(), all: new ScriptState() };
  readonly site = new VirtualHub([]);
  readonly #alive = new Map();
  readonly #running = new Map();
  #version = 0;
  readonly #serf = createTestSerfContext({
    config: { coalescePeriod: 3_000, quiescentPeriod: 1_000 },
    emit: (event) => this.site.hub.dispatch(event),
  });

  constructor() {
    this.site.script = (_line, script, event, { attempt }) => {
      this.#running.set(script, { event, attempt });
      return { takes: Number.POSITIVE_INFINITY };
    };
  }

  /** Starts a member on a free host, or changes a running one. */
  churn(name, host, kind, cause) {
    const before = this.#alive.get(name);
    if (before === undefined && this.expected.addresses.has(host)) return;
    const ip = before === undefined ? `10.0.0.${host}` : formatIp(before.address.ip);
    const next = createMember(name, { ip, tags: { version: `${this.#version++}` } });
    let change = { kind: "member-join", member: next };
    if (before !== undefined && kind === "member-update") change = { kind, member: next, before };
    else if (before !== undefined)
      change = { kind, member: before, cause: kind === "member-failed" ? cause : undefined };
    if (change.member === next) this.#alive.set(name, next);
    else this.#alive.delete(name);
    this.expected.apply({ kind: change.kind, members: [change.member] });
    this.#serf.memberEvents.handle(this.site.now, change);
  }

  send() {
    const event = userEvent(`${this.#version++}`);
    this.expected.apply(event);
    this.site.hub.dispatch(event);
  }

  reload(others) {
    this.site.setHandlers([...others, ...permanentHandlers]);
  }

  async wait(time) {
    await this.site.advance(time);
    runTimers(this.#serf, this.site.now);
  }

  /** Ends the running scripts. A run fails before it changes anything, and at most three times. */
  async finish(shouldFail) {
    for (const [script, { attempt, event }] of [...this.#running]) {
      const isOk = !shouldFail || attempt > 3;
      if (isOk) this.states[["add", "remove"].includes(script) ? "pair" : script]?.apply(event);
      this.#running.delete(script);
      await this.site.finish(script, isOk ? "ok" : "failed");
    }
  }

  async settle() {
    do {
      await this.finish(false);
      await this.wait(60_000);
      await this.site.advance(0);
    } while (this.#running.size > 0);
  }
}

const action = (weight, name, ...args) => ({
  weight,
  arbitrary: fc.tuple(fc.constant(name), ...args),
});
const actions = fc.oneof(
  action(
    8,
    "churn",
    fc.constantFrom("a", "b", "c"),
    fc.integer({ min: 1, max: 3 }),
    fc.constantFrom("member-leave", "member-failed", "member-update"),
    fc.constantFrom("timeout", "crash"),
  ),
  action(5, "wait", fc.constantFrom(60, 1_000, 4_000)),
  action(2, "finish", fc.boolean()),
  action(1, "reload", fc.constantFrom(...otherHandlers)),
  action(1, "send"),
);

test("slow and failing scripts end up with the right members, addresses and user events despite reloads", async () => {
  const numRuns = sampleSize(1_000);
  let merged = 0;
  const property = fc.property(fc.array(actions, { maxLength: 80, size: "max" }), async (steps) => {
    const world = new World();
    for (const [name, ...args] of [["reload", []], ...steps, ["settle"]]) {
      await world[name](...args);
      await world.site.advance(0);
    }
    expect(world.states).toEqual({ pair: world.expected, all: world.expected });
    merged += world.site.hub.counters.merged;
  });
  await fc.assert(property, { numRuns });
  expect(merged).toBeGreaterThan(numRuns);
});
