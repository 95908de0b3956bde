import { expect } from "vitest";
import type { EventHistoryEntry } from "../../../src/observe/event-history.ts";
import { RpcClient } from "../../../src/rpc/client.ts";
import { agentTest, joinLocalAgents } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { eventually, pause } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

const connectClient = (agent: Agent): Promise<RpcClient> =>
  RpcClient.connect({ host: agent.ip, port: 7_373, authKey: "" });

test('the "self" and "members" introspection methods return the agent\'s status and member details', async ({
  start,
}) => {
  const first = await start();
  const second = await start([`-join=${first.ip}`, "-tag=role=web"], { name: "b" });
  const client = await connectClient(second);
  await eventually("it is settled", async () => (await client.ask("self", {})).settled);
  expect(await client.ask("self", {})).toMatchObject({
    name: "b",
    address: `${second.ip}:${gossipPort}`,
    joined: true,
    encrypted: false,
    health: 0,
    isolated: false,
    members: { alive: 2, leaving: 0, left: 0, failed: 0, suspected: 0 },
    balancers: [],
    handlers: 0,
    profile: "lan",
  });
  const { members } = await client.ask("members", { name: "a|b" });
  expect(members).toMatchObject([
    { name: "a", address: `${first.ip}:${gossipPort}`, status: "alive", suspectedBy: [] },
    { name: "b", tags: { role: "web" } },
  ]);
  await expect(client.ask("members", { name: "(" })).rejects.toThrow("Failed to compile regex");
  client.close();
});

test("when an agent is paused, it records a stall and its peer records a suspicion", async ({
  start,
}) => {
  const first = await start(["-profile=local"]);
  const second = await start(["-profile=local"], { name: "b" });
  await joinLocalAgents(second, first);
  // A third member is needed. With only two, the remaining agent would consider itself isolated.
  const third = await start(["-profile=local"], { name: "c" });
  await joinLocalAgents(third, first);
  const [clientA, clientB] = await Promise.all([connectClient(first), connectClient(second)]);
  const entries = async (): Promise<readonly EventHistoryEntry[]> =>
    (await clientB.ask("chronicle", { node: "b" })).entries;
  await eventually(
    "all three members are alive",
    async () => (await clientA.ask("self", {})).members.alive === 3,
  );
  second.signal("SIGSTOP");
  await eventually("a suspects b", async () => {
    const { members } = await clientA.ask("members", { name: "b" });
    // A suspicion learned through push/pull is attributed to this agent, so also wait for a lost
    // probe.
    const { entries: seen } = await clientA.ask("chronicle", { node: "b" });
    const isLost = seen.some(({ deed }) => deed.kind === "probe" && deed.outcome === "lost");
    return isLost && members[0]?.suspectedBy.includes("a") === true;
  });
  // The lost probe may have started before the pause. A stall is measured from the agent's next timer,
  // which can be a whole probe interval away.
  await pause(1_500);
  second.signal("SIGCONT");
  // A busy machine can cause further stalls.
  await eventually("b has recorded its pause", async () =>
    (await entries()).some(
      ({ deed }) => deed.kind === "stalled" && deed.node === "b" && deed.how === "paused",
    ),
  );
  const { entries: seen } = await clientA.ask("chronicle", { node: "b" });
  const kinds = seen.map(({ deed }) => deed.kind);
  expect(kinds).toEqual(expect.arrayContaining(["appeared", "suspected", "probe"]));
  clientA.close();
  clientB.close();
});

test("an isolated agent reports settled=false and does not list its unreachable peer as suspect", async ({
  start,
}) => {
  const first = await start(["-profile=local"]);
  const second = await start(["-profile=local"], { name: "b" });
  await joinLocalAgents(second, first);
  const client = await connectClient(first);
  await eventually("they are settled", async () => {
    const { members, settled } = await client.ask("self", {});
    return settled && members.alive === 2;
  });
  second.signal("SIGSTOP");
  await eventually("it is in doubt", async () => !(await client.ask("self", {})).settled);
  expect((await client.ask("self", {})).members).toMatchObject({ alive: 2, suspected: 0 });
  client.close();
});
