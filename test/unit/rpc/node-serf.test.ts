import { once } from "node:events";
import { connect, type Done, type NodeSerf } from "node-serf";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

async function connectClient(port: number): Promise<NodeSerf> {
  const serf = await new Promise<NodeSerf>((resolve, reject) => {
    const connection = connect({ port, host: "127.0.0.1" }, (error) =>
      error ? reject(error) : resolve(connection),
    );
  });
  onTestFinished(() => void serf.destroy());
  return serf;
}

async function send(
  serf: NodeSerf,
  command: string,
  { hasBody = false, body }: { hasBody?: boolean; body?: object } = {},
): Promise<unknown> {
  return await new Promise((resolve, reject) => {
    const done: Done = (error, result) => (error ? reject(error) : resolve(result));
    if (body === undefined) serf.send(command, hasBody, done);
    else serf.send(command, hasBody, body, done);
  });
}

test("node-serf can list members, join, set tags, send events and leave", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.memberList = [
    createMember("a", { tags: { role: "web" } }),
    createMember("b", { status: "failed" }),
  ];
  fixture.api.statsSections = new Map([["agent", new Map([["name", "a"]])]]);
  fixture.api.joinResult = { contacted: 1, error: "" };
  const serf = await connectClient(fixture.port);
  expect(await send(serf, "members", { hasBody: true })).toMatchObject({
    Members: [
      { Name: "a", Port: 7946, Status: "alive", Tags: { role: "web" } },
      { Name: "b", Status: "failed" },
    ],
  });
  const filter = { Tags: { role: "web" }, Status: "alive", Name: "a" };
  expect(await send(serf, "members-filtered", { hasBody: true, body: filter })).toMatchObject({
    Members: [{ Name: "a" }],
  });
  const join = { Existing: ["127.0.0.1:7947"], Replay: false };
  expect(await send(serf, "join", { hasBody: true, body: join })).toEqual({ Num: 1 });
  expect(await send(serf, "stats", { hasBody: true })).toEqual({ agent: { name: "a" } });
  await send(serf, "event", { body: { Name: "foo", Payload: "text", Coalesce: true } });
  await send(serf, "tags", { body: { Tags: { k: "v" } } });
  await send(serf, "force-leave", { body: { Node: "b" } });
  serf.leave();
  await once(serf, "close");
  expect(fixture.leaveCount).toBe(1);
  expect(fixture.api.calls.slice(1)).toEqual([
    "join 127.0.0.1:7947 false",
    "userEvent foo 74657874 true",
    'setTags [["k","v"]] []',
    "forceLeave b false",
    "leave",
  ]);
});

test("node-serf can stream events and logs and stop a stream", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.backlog = ["2020/01/01 00:00:00 [INFO] agent: hello"];
  const serf = await connectClient(fixture.port);
  const seen: unknown[] = [];
  const stream = serf.stream({ Type: "user:foo" }, () => {
    const payload = Buffer.from("p");
    fixture.api.emit({ kind: "user", ltime: 4, name: "foo", payload, coalesce: false });
  });
  stream.on("data", (record: unknown) => seen.push(record));
  await eventually("the event", () => seen.length === 1);
  expect(seen).toMatchObject([{ Event: "user", LTime: 4, Name: "foo", Coalesce: false }]);
  const monitor = serf.monitor({ LogLevel: "DEBUG" });
  const [line] = (await once(monitor, "data")) as [unknown];
  expect(line).toEqual({ Log: "2020/01/01 00:00:00 [INFO] agent: hello" });
  await new Promise<void>((resolve, reject) => {
    stream.stop((error) => (error ? reject(error) : resolve()));
  });
  await eventually("the stream to end", () => fixture.api.subscriptions === 1);
});
