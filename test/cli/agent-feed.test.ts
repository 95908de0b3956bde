import { expect, onTestFinished, test } from "vitest";
import { OperatorError } from "../../src/base/errors.js";
import { type AgentFeed, type FeedState, followAgent } from "../../src/cli/live/agent-feed.js";
import { eventually } from "../../src/kit/waiting.js";
import { RpcClient } from "../../src/rpc/client.js";
import { Bench } from "../rpc/bench.js";
import { member } from "../rpc/scripted-api.js";

const hour = 3_600_000;

/** Starts a feed of the member count and records every state. */
function follow(bench: Bench, interval: number, isPatient = false) {
  const states: FeedState<number>[] = [];
  const feed: AgentFeed<number> = {
    connect: () => RpcClient.connect({ host: "127.0.0.1", port: bench.port, authKey: "" }),
    read: async (agent) => (await agent.members()).length,
    interval,
    waitForAgent: isPatient,
    onState: (state) => states.push(state),
  };
  let stop = (): void => {};
  const stopped = new Promise<void>((resolve) => {
    stop = resolve;
  });
  onTestFinished(() => stop());
  return { stop, states, ran: followAgent(feed, stopped) };
}

const values = (states: readonly FeedState<number>[]) => states.map(({ value }) => value);

test("reads immediately after a member event", async () => {
  const bench = await Bench.start();
  const { ran, states, stop } = follow(bench, hour);
  await eventually("it has read", () => states.length === 1);
  bench.api.known = [member("a")];
  bench.api.emit({ kind: "member", event: "member-join", members: bench.api.known });
  await eventually("it has read again", () => states.length === 2);
  expect(values(states)).toEqual([0, 1]);
  stop();
  await ran;
});

test("polls at the interval when there are no events", async () => {
  const bench = await Bench.start();
  const { states } = follow(bench, 10);
  await eventually("it has read again", () => states.length === 3);
  expect(new Set(values(states))).toEqual(new Set([0]));
});

test("keeps the last value while the agent is unreachable", async () => {
  const bench = await Bench.start();
  bench.api.known = [member("a")];
  const { states } = follow(bench, hour);
  await eventually("it has read", () => states.length === 1);
  await bench.server.close();
  await eventually("it is away", () => states.at(-1)?.kind === "away");
  expect(states.at(-1)).toMatchObject({ kind: "away", value: 1 });
});

test("rejects on the first connection failure unless waitForAgent is set", async () => {
  const bench = await Bench.start();
  await bench.server.close();
  await expect(follow(bench, hour).ran).rejects.toThrow(OperatorError);
  const patient = follow(bench, hour, true);
  await eventually("it says so", () => patient.states.length > 1);
  patient.stop();
  await patient.ran;
});
