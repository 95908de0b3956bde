import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { agentTest as test } from "../../support/agent/agent-fixture.ts";
import { eventually } from "../../support/harness/waiting.ts";

test("stays responsive during 5,000 events with a blocked handler and delivers the final state", async ({
  directory,
  start,
}) => {
  const readDelivered = () => {
    const path = join(directory, "told");
    return existsSync(path) ? readFileSync(path, "utf8") : "";
  };
  const script = [
    `cd '${directory}' || exit; echo >begun`,
    `until [ -e open ] || [ ! -d '${directory}' ]; do sleep 0.05; done`,
    '{ echo "event $SERF_EVENT $SERF_USER_EVENT"; cat; } >>told',
  ].join("; ");
  const a = await start(["-profile=local", "-tag=n=0", `-event-handler=*=${script}`]);
  await eventually("the handler runs", () => existsSync(join(directory, "begun")));
  const countJoinEvents = () => a.output.split("event: member-join").length - 1;
  const client = await RpcClient.connect({ host: a.ip, port: 7373, authKey: "" });
  let streamed = 0;
  await client.stream("user", () => {
    streamed += 1;
  });

  const b = await start(["-profile=local", `-join=${a.gossip}`], { name: "b" });
  // Joins are coalesced, so this one could otherwise become one event with that of c.
  await eventually("the join of b is queued", () => countJoinEvents() === 2);
  await client.setTags(new Map([["n", "1"]]), []);
  await eventually("the events are queued", () =>
    a.output.includes("Received event: member-update"),
  );
  const sent: Promise<void>[] = [];
  for (let count = 1; count <= 5_000; count += 1) {
    sent.push(client.userEvent(`e${count}`, Buffer.from("x"), false));
    if (count % 1_000 !== 0) continue;
    await client.setTags(new Map([["n", String(1 + count / 1_000)]]), []);
    expect((await client.members()).map(({ name }) => name).sort()).toEqual(["a", "b"]);
  }
  await Promise.all(sent);
  const c = await start(["-profile=local"], { name: "c" });
  expect(await c.cli(["join", a.gossip])).toMatchObject({ code: 0 });
  await eventually(
    "all members have joined",
    async () => Object.keys(await b.statuses()).join() === "a,b,c",
  );
  await eventually("the join of c is queued", () => countJoinEvents() === 3);
  await eventually("the event stream continues", () => streamed >= 500, { last: () => streamed });
  expect(readDelivered()).toBe("");

  writeFileSync(join(directory, "open"), "");
  await eventually("the user events are delivered", () => readDelivered().includes("event user"));
  const [before = ""] = readDelivered().split("event user");
  expect(before.split("\n")).toEqual([
    "event member-join ",
    `a\t${a.ip}\t\tn=0`,
    "event member-join ",
    `b\t${b.ip}\t\t`,
    `c\t${c.ip}\t\t`,
    "event member-update ",
    `a\t${a.ip}\t\tn=6`,
    "",
  ]);
  expect(a.output).toMatch(
    /WARN\] +agent: handler is falling behind; dropped events .*dropped=1\n/,
  );
  client.close();
});
