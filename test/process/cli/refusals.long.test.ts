import { agentTest, waitForOutput } from "../../support/agent/agent-fixture.ts";

const test = agentTest.concurrent;

test("leave refuses another member's name, and ignores other arguments", async ({
  expect,
  start,
}) => {
  const web2 = await start([], { name: "web2" });
  const lb = await start([`-join=${web2.ip}`], { name: "lb" });
  expect(await lb.cli(["leave", "web2"])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('Run "gossipd leave" on web2'),
  });
  expect((await lb.cli(["leave", "lb", "now"])).code).toBe(0);
});

test("ready fails for a stopping member, locally and from another member", async ({
  expect,
  start,
}) => {
  // This balancer never confirms the drain.
  const lb = await start(["-tag=balancer=edge"], { name: "lb" });
  const web = await start([`-join=${lb.ip}`, "-drain-timeout=5m"], { name: "web" });
  web.signal("SIGTERM");
  await waitForOutput(web, "waiting for load balancers");
  for (const agent of [web, lb]) {
    expect(await agent.cli(["ready", "-no-wait", "web"])).toMatchObject({
      code: 1,
      stdout: expect.stringContaining("is shutting down"),
    });
  }
});

test("keys -list prints the local keys if another member refuses", async ({ expect, start }) => {
  const key = "AQEBAQEBAQEBAQEBAQEBAQ==";
  const flags = [`-encrypt=${key}`, "-remote-control=none"];
  const a = await start(flags);
  const b = await start([...flags, `-join=${a.ip}`], { name: "b" });
  expect(await b.cli(["keys", "-list"])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(`${key}  [1/2]`),
  });
});
