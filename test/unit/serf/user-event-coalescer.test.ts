import { expect, test, vi } from "vitest";
import { TimerQueue } from "../../../src/base/time/timers.ts";
import type { UserEvent } from "../../../src/serf/events.ts";
import { UserEventCoalescer } from "../../../src/serf/user-events.ts";
import { noBytes } from "../../support/cluster/swim-host.ts";

class Fixture {
  readonly events: UserEvent[] = [];
  readonly timers = new TimerQueue();
  readonly coalescer = new UserEventCoalescer(
    this.timers,
    { coalesce: 3_000, quiescent: 1_000 },
    (event) => this.events.push(event),
  );

  receive(name: string, ltime: number, text = ""): void {
    const payload = Uint8Array.from(Buffer.from(text));
    this.coalescer.handle(0, { kind: "user", name, ltime, payload, coalesce: true });
  }

  get emitted(): string[] {
    return this.events.map(
      ({ name, ltime, payload }) => `${name} ${ltime} ${Buffer.from(payload)}`,
    );
  }
}

test("emits, for each name, all events with the highest Lamport time", () => {
  const fixture = new Fixture();
  fixture.receive("deploy", 2, "old");
  fixture.receive("deploy", 5, "one");
  fixture.receive("restart", 1, "x");
  fixture.receive("deploy", 3, "late");
  fixture.receive("deploy", 5, "two");
  fixture.timers.runDue(999);
  expect(fixture.emitted).toEqual([]);
  fixture.timers.runDue(1_000);
  expect(fixture.emitted).toEqual(["deploy 5 one", "deploy 5 two", "restart 1 x"]);
});

test("does not carry coalesced user events over into the next coalescing period", () => {
  const fixture = new Fixture();
  fixture.receive("deploy", 5);
  fixture.coalescer.flush(0);
  fixture.receive("deploy", 4);
  fixture.coalescer.flush(0);
  expect(fixture.emitted).toEqual(["deploy 5 ", "deploy 4 "]);
});

test("flushes early when 4096 events are pending", () => {
  const fixture = new Fixture();
  for (let index = 0; index < 4_096; index += 1) fixture.receive(`n${index}`, 1);
  expect(fixture.events).toHaveLength(4_096);
});

test("flushes at 4,096 pending events, not counting replaced ones", () => {
  const emit = vi.fn();
  const coalescer = new UserEventCoalescer(
    new TimerQueue(),
    { coalesce: 3_000, quiescent: 1_000 },
    emit,
  );
  const send = (ltime: number): void =>
    coalescer.handle(0, { kind: "user", ltime, name: "a", payload: noBytes, coalesce: true });
  for (const round of [1, 2]) {
    for (const ltime of [0, 0, 1]) send(ltime);
    for (let count = 0; count < 4_095; count += 1) send(5);
    send(4);
    expect(emit).toHaveBeenCalledTimes((round - 1) * 4_096);
    send(5);
    expect(emit).toHaveBeenCalledTimes(round * 4_096);
  }
});
