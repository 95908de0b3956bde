import { expect, onTestFinished, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import {
  type AgentWatchOptions,
  type AgentWatchState,
  watchAgent,
} from "../../../../src/cli/live/watch-agent.ts";
import { RpcClient } from "../../../../src/rpc/client.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const hour = 3_600_000;

/** Starts a feed of the member count and records every state. */
function startFeed(fakeAgent: TestRpcServer, interval: number, waitForAgent = false) {
  const states: AgentWatchState<number>[] = [];
  const feed: AgentWatchOptions<number> = {
    connect: () => RpcClient.connect({ host: "127.0.0.1", port: fakeAgent.port, authKey: "" }),
    read: async (agent) => (await agent.members()).length,
    interval,
    waitForAgent,
    onState: (state) => states.push(state),
  };
  let stop = (): void => {};
  const stopped = new Promise<void>((resolve) => {
    stop = resolve;
  });
  onTestFinished(() => stop());
  return { stop, states, ran: watchAgent(feed, stopped) };
}

const values = (states: readonly AgentWatchState<number>[]) => states.map(({ value }) => value);

test("re-reads the agent's state immediately after a member event", async () => {
  const fakeAgent = await TestRpcServer.start();
  const { ran, states, stop } = startFeed(fakeAgent, hour);
  await eventually("the first read", () => states.length === 1);
  fakeAgent.api.memberList = [createMember("a")];
  fakeAgent.api.emit({ kind: "member", event: "member-join", members: fakeAgent.api.memberList });
  await eventually("the next read", () => states.length === 2);
  expect(values(states)).toEqual([0, 1]);
  stop();
  await ran;
});

test("polls at the interval when there are no events", async () => {
  const fakeAgent = await TestRpcServer.start();
  const { states } = startFeed(fakeAgent, 10);
  await eventually("the next read", () => states.length === 3);
  expect(new Set(values(states))).toEqual(new Set([0]));
});

test("keeps the last value while the agent is unreachable", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = [createMember("a")];
  const { states } = startFeed(fakeAgent, hour);
  await eventually("the first read", () => states.length === 1);
  await fakeAgent.server.close();
  await eventually("the feed to disconnect", () => states.at(-1)?.kind === "disconnected");
  expect(states.at(-1)).toMatchObject({ kind: "disconnected", value: 1 });
});

test("rejects when the first connection fails, unless waitForAgent is set", async () => {
  const fakeAgent = await TestRpcServer.start();
  await fakeAgent.server.close();
  await expect(startFeed(fakeAgent, hour).ran).rejects.toThrow(OperatorError);
  const waiting = startFeed(fakeAgent, hour, true);
  await eventually("the message on stderr", () => waiting.states.length > 1);
  waiting.stop();
  await waiting.ran;
});
