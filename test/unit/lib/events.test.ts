import { expect, onTestFinished, test } from "vitest";
import {
  type Agent,
  type ClusterEvent,
  type EventName,
  type MemberEvent,
  OperatorError,
  type QueryEvent,
  type UserEvent,
} from "../../../src/lib/index.ts";
import { ListenerRegistry } from "../../../src/lib/listener-registry.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { eventually } from "../../support/harness/waiting.ts";

const createUserEvent = (name: string): UserEvent => ({
  type: "user",
  name,
  payload: new Uint8Array(),
  ltime: 1,
  coalesce: false,
});

/** Returns a registry that is no longer buffering events. */
function createFlushedRegistry(): ListenerRegistry {
  const listeners = new ListenerRegistry();
  listeners.flush();
  return listeners;
}

/** Collects the GossipdWarning process warnings emitted during the current test. */
function captureWarnings(): readonly Error[] {
  const caught: Error[] = [];
  const onWarning = (warning: Error): void => {
    if (warning.name === "GossipdWarning") caught.push(warning);
  };
  process.on("warning", onWarning);
  onTestFinished(() => void process.off("warning", onWarning));
  return caught;
}

test.for<{ name: EventName; expected: readonly string[] }>([
  { name: "*", expected: ["member-join", "user:a", "user:a,b", "query:a"] },
  { name: "member-join", expected: ["member-join"] },
  { name: "member-leave", expected: [] },
  { name: "user", expected: ["user:a", "user:a,b"] },
  { name: "user:a", expected: ["user:a"] },
  { name: "user:a,b", expected: ["user:a,b"] },
  { name: "query:a", expected: ["query:a"] },
])("a listener subscribed to $name receives the events $expected", ({ name, expected }) => {
  const listeners = createFlushedRegistry();
  const received: string[] = [];
  listeners.add(name, (event: ClusterEvent) => {
    received.push("name" in event ? `${event.type}:${event.name}` : event.type);
  });
  const join: MemberEvent = { type: "member-join", members: [] };
  const query: QueryEvent = { ...createUserEvent("a"), type: "query", respond: async () => {} };
  for (const event of [join, createUserEvent("a"), createUserEvent("a,b"), query])
    listeners.emit(event);
  expect(received).toEqual(expected);
});

test("does not deliver an event to listeners that are added or removed during its dispatch", () => {
  const listeners = createFlushedRegistry();
  const received: string[] = [];
  let removeOther = (): void => {};
  const remove = listeners.add("*", () => {
    received.push("one");
    removeOther();
    listeners.add("*", () => received.push("three"));
    remove();
  });
  removeOther = listeners.add("*", () => received.push("two"));
  listeners.emit(createUserEvent("a"));
  expect(received).toEqual(["one"]);
  listeners.emit(createUserEvent("b"));
  expect(received).toEqual(["one", "three"]);
});

test("drops the oldest event when more than 1,024 events are buffered before delivery starts", () => {
  const listeners = new ListenerRegistry();
  const received: string[] = [];
  listeners.add("user", ({ name }) => received.push(name));
  for (let count = 0; count <= 1_024; count += 1) listeners.emit(createUserEvent(String(count)));
  expect(received).toEqual([]);
  listeners.flush();
  expect(received).toHaveLength(1_024);
  expect(received[0]).toBe("1");
});

test("emits a process warning for a failing listener and still calls the others", async () => {
  const warnings = captureWarnings();
  const listeners = createFlushedRegistry();
  const received: string[] = [];
  listeners.add("user:a", () => {
    throw new Error("at once");
  });
  listeners.add("user", async () => {
    throw new Error("later");
  });
  listeners.add("*", () => received.push("heard"));
  listeners.emit(createUserEvent("a"));
  expect(received).toEqual(["heard"]);
  await eventually("both warnings are emitted", () => warnings.length === 2);
  expect(warnings.map(({ message }) => message).sort()).toEqual([
    "listener for user failed: later",
    "listener for user:a failed: at once",
  ]);
  expect(warnings[0]).toMatchObject({ code: "GOSSIPD_LISTENER", detail: expect.any(String) });
});

test.for(["member-jion", "user:", "", "member-join,member-leave"])(
  "on() rejects the invalid event name %j",
  async (name) => {
    const agent = await startEmbeddedAgent();
    expect(() => agent.on(name as EventName, () => {})).toThrow(
      new OperatorError(`unknown event ${JSON.stringify(name)}`, {
        code: "GOSSIPD_ERR_INVALID_ARGUMENT",
      }),
    );
  },
);

/** Returns an array that collects every future event of `agent`. */
function recordEvents(agent: Agent): ClusterEvent[] {
  const events: ClusterEvent[] = [];
  agent.on("*", (event) => events.push(event));
  return events;
}

test("emits member-join, user and member-failed events as they occur", async () => {
  const first = await startEmbeddedAgent({ name: "one" });
  const events = recordEvents(first);
  first.on("member-join", () => {
    throw new Error("a listener's fault");
  });
  const warnings = captureWarnings();
  const second = await startEmbeddedAgent({ name: "two", join: [getGossipAddress(first)] });
  const isJoinOfSecond = (event: ClusterEvent): boolean =>
    event.type === "member-join" && event.members.some(({ name }) => name === "two");
  await eventually("the join event is delivered", () => events.some(isJoinOfSecond), {
    last: () => events,
  });
  expect(warnings.length).toBeGreaterThan(0);
  await second.userEvent("deploy", Uint8Array.of(1, 2), { coalesce: false });
  await eventually("the user event is delivered", () => events.some(({ type }) => type === "user"));
  expect(events.find(({ type }) => type === "user")).toMatchObject({
    name: "deploy",
    payload: Uint8Array.of(1, 2),
    coalesce: false,
  });
  await second.stop();
  expect(await second.closed).toBe("stopped");
  await eventually("the second member has failed", () =>
    events.some(({ type }) => type === "member-failed"),
  );
});

test("rejects a user event that exceeds the size limit", async () => {
  const agent = await startEmbeddedAgent();
  await expect(agent.userEvent("x", "y".repeat(600))).rejects.toThrow(
    new OperatorError("user event exceeds configured limit of 512 bytes before encoding", {
      code: "GOSSIPD_ERR_TOO_LARGE",
    }),
  );
});
