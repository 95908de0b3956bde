import { once } from "node:events";
import { connect } from "node:http2";
import { createConnection } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import type { HaproxyLayout } from "../support/haproxy.ts";
import { HttpConnection } from "../support/http-connection.ts";
import { HaproxyScenario } from "./scenario.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

const withMaster = () => ({});
const withoutMaster = ({ pidFile }: HaproxyLayout) => ({
  master_socket: undefined,
  pid_file: pidFile,
});

/** Opens a keep-alive connection and completes one request on it. */
async function connectIdleClient({ haproxy }: HaproxyScenario) {
  const connection = new HttpConnection(haproxy.target);
  onTestFinished(() => connection.destroy());
  const send = () =>
    connection.send({ method: "POST", path: "/", host: "test", keepAlive: true }, 20_000);
  expect(await send()).toMatchObject({ kind: "answer", willClose: false });
  return { connection, send };
}

describe.for([
  ["with a master socket", withMaster],
  ["without a master socket", withoutMaster],
] as const)("old workers %s", ([, balancer]) => {
  testWithHaproxy("counts and closes the connections to a drained server", async () => {
    const scenario = await HaproxyScenario.start({ balancer });
    const { harness } = scenario;
    await harness.converge(scenario.desired("ready"));
    const held = await scenario.send("/held");
    await scenario.reloadExternally();
    const draining = scenario.desired("drain", "ready");
    await harness.applyChanges(draining);
    const server = await scenario.findServer("web1");
    expect(server.inUse).toBe(1);
    await harness.proxy.closeConnections(server);
    expect(await held.body).toBeUndefined();
    await harness.converge(draining);
  });

  testWithHaproxy("ignores a connection to another server", async () => {
    const scenario = await HaproxyScenario.start({ balancer });
    const { harness, webs } = scenario;
    await harness.converge(scenario.desired(undefined, "ready"));
    const held = await scenario.send("/held");
    await harness.converge(scenario.desired("ready", "ready"));
    await scenario.reloadExternally();
    await harness.converge(scenario.desired("drain", "ready"));
    expect(await scenario.findServer("web1")).toMatchObject({ state: "maint", inUse: 0 });
    await webs[1].release();
    expect(await held.body).toBe("..");
  });

  testWithHaproxy("waits for an idle client, and closes it at the deadline", async () => {
    const scenario = await HaproxyScenario.start({
      balancer,
      backend: ["option http-server-close"],
    });
    const { harness } = scenario;
    await harness.converge(scenario.desired("ready"));
    const client = await connectIdleClient(scenario);
    await scenario.reloadExternally();
    const draining = scenario.desired("drain", "ready");
    await harness.applyChanges(draining);
    expect(await scenario.findServer("web1")).toMatchObject({ state: "drain", inUse: 0 });
    // Without a master socket, a client counts as idle once it has been silent for a second.
    await sleep(1_100);
    const result = await harness.proxy.closeConnections(await scenario.findServer("web1"));
    expect(result).toEqual({ closed: 0 });
    expect(await client.send()).toMatchObject({ kind: "loss" });
    await harness.converge(draining);
    expect(await scenario.findServer("web1")).toMatchObject({ state: "maint" });
  });

  testWithHaproxy("closes and counts the server's request, but not a queued one", async () => {
    const backend = ["default-server maxconn 1", "timeout queue 1m", "option http-server-close"];
    const scenario = await HaproxyScenario.start({ balancer, backend });
    const { haproxy, harness, webs } = scenario;
    await harness.converge(scenario.desired("ready", "ready"));
    await Promise.all([scenario.send("/held"), scenario.send("/held")]);
    const queued = scenario.send();
    await timeUntil("the request is queued", async () =>
      (await haproxy.command("show stat")).includes("web,BACKEND,1,"),
    );
    await harness.applyChanges(scenario.desired("drain", "ready"));
    await scenario.reloadExternally();
    const result = await harness.proxy.closeConnections(await scenario.findServer("web1"));
    expect(result.closed).toBe(1);
    await webs[1].release();
    expect((await queued).server).toBe("web2");
  });

  testWithHaproxy.for([
    ["headers", "POST / HTTP/1.1\r\nHost: te", "st\r\nContent-Length: 0\r\n\r\n"],
    ["body", "POST / HTTP/1.1\r\nHost: test\r\nContent-Length: 2\r\n\r\nx", "x"],
  ])("closes an unused connection, but not one that is sending its %s", async ([, start, rest]) => {
    const backend = ["option http-buffer-request", "option http-server-close"];
    const scenario = await HaproxyScenario.start({ balancer, backend });
    const { harness, haproxy } = scenario;
    await harness.converge(scenario.desired("ready", "ready"));
    const [unused, sending] = [1, 2].map(() =>
      createConnection(haproxy.target).on("error", () => {}),
    );
    onTestFinished(() => void sending.destroy());
    unused.resume();
    sending.write(start);
    await timeUntil("HAProxy has accepted both", async () =>
      /,FRONTEND,,,2,/.test(await haproxy.command("show stat")),
    );
    await scenario.reloadExternally();
    await harness.applyChanges(scenario.desired("drain", "ready"));
    const result = await harness.proxy.closeConnections(await scenario.findServer("web1"));
    expect(result).toEqual({ closed: 0, warning: expect.stringContaining("timeout http-request") });
    await timeUntil("the unused connection is closed", () => unused.closed);
    sending.write(rest);
    expect(String(await once(sending, "data"))).toContain("200 OK");
  });

  testWithHaproxy("sees a buffered upload beside another HTTP/2 stream", async () => {
    const backend = ["option http-buffer-request", "option http-server-close"];
    const scenario = await HaproxyScenario.start({ balancer, backend });
    const { harness, haproxy } = scenario;
    await harness.converge(scenario.desired(undefined, "ready"));
    const session = connect(`http://${haproxy.target.host}:${haproxy.target.port}`);
    onTestFinished(() => session.destroy());
    const upload = session.request({ ":method": "POST", ":path": "/" });
    upload.on("error", () => {}).write("x");
    await once(session.request({ ":path": "/held" }), "response");
    await harness.converge(scenario.desired("ready", "ready"));
    await scenario.reloadExternally();
    await harness.applyChanges(scenario.desired("drain", "ready"));
    expect(await scenario.findServer("web1")).toMatchObject({ state: "drain", inUse: 0 });
  });

  testWithHaproxy("marks a server while an idle client uses a worker without any", async () => {
    const backend = ["http-request return status 200 if { path /local }"];
    const scenario = await HaproxyScenario.start({ balancer, backend });
    const { harness } = scenario;
    await harness.converge(scenario.desired());
    const connection = new HttpConnection(scenario.haproxy.target);
    onTestFinished(() => connection.destroy());
    await connection.send({ method: "GET", path: "/local", host: "test", keepAlive: true }, 20_000);
    await scenario.reloadExternally();
    await harness.applyChanges(scenario.desired("ready"));
    expect(await scenario.findServer("web1")).toMatchObject({ isMissingInOldWorkers: true });
    connection.destroy();
    await harness.converge(scenario.desired("ready"));
    expect((await scenario.findServer("web1")).isMissingInOldWorkers).toBeUndefined();
  });

  testWithHaproxy("closes sessions and idle clients when the primary changes", async () => {
    const scenario = await HaproxyScenario.start({ balancer, pool: { exclusive: true } });
    const { harness } = scenario;
    await harness.converge(scenario.desired("ready"));
    const held = await scenario.send("/held");
    const client = await connectIdleClient(scenario);
    await scenario.reloadExternally();
    await harness.applyChanges(scenario.desired("out", "ready"));
    expect(await held.body).toBeUndefined();
    expect(await client.send()).toMatchObject({ kind: "loss" });
  });
});

testWithHaproxy(
  "closes one server's sessions in an old worker and keeps those of another",
  async () => {
    const scenario = await HaproxyScenario.start();
    const { harness, webs } = scenario;
    await harness.converge(scenario.desired("ready", "ready"));
    const held = [await scenario.send("/held"), await scenario.send("/held")];
    held.sort((a, b) => a.server.localeCompare(b.server));
    await scenario.reloadExternally();
    await harness.applyChanges(scenario.desired("drain", "ready"));
    await harness.proxy.closeConnections(await scenario.findServer("web1"));
    await webs[1].release();
    expect(await Promise.all(held.map(({ body }) => body))).toEqual([undefined, ".."]);
  },
);

testWithHaproxy("fails a drain while an old worker has a request queued for the pool", async () => {
  const backend = ["default-server maxconn 1", "timeout queue 1m", "option http-server-close"];
  const scenario = await HaproxyScenario.start({ backend });
  const { haproxy, harness } = scenario;
  await harness.converge(scenario.desired("ready", "ready"));
  await Promise.all([scenario.send("/held"), scenario.send("/held")]);
  for (let count = 0; count < 9; count += 1) scenario.send("/held").catch(() => {});
  await timeUntil("the requests are queued", async () =>
    (await haproxy.command("show stat")).includes("web,BACKEND,9,"),
  );
  await scenario.reloadExternally();
  await harness.applyChanges(scenario.desired("drain", "ready"));
  const result = await harness.proxy.closeConnections(await scenario.findServer("web1"));
  expect(result.failure).toContain("old HAProxy worker");
});

describe("reload mode", () => {
  testWithHaproxy("takes a leaving server out of rotation in the outgoing worker", async () => {
    const scenario = await HaproxyScenario.start({
      balancer: () => ({ mode: "reload" }),
      backend: ["balance first"],
    });
    await scenario.harness.converge(scenario.desired("ready", "ready"));
    const client = await connectIdleClient(scenario);
    await scenario.harness.converge(scenario.desired("drain", "ready"));
    expect(await client.send()).toMatchObject({ server: "web2" });
  });

  testWithHaproxy.for([
    ["a stats socket", (text: string) => text],
    ["no socket at all", (text: string) => text.replace(/ +stats socket.*\n/, "")],
  ] as const)("lists a removed server that only an old worker has, with %s", async ([, edit]) => {
    const scenario = await HaproxyScenario.start({
      balancer: (layout) => ({ ...withoutMaster(layout), mode: "reload" }),
    });
    const { harness } = scenario;
    harness.write(edit(harness.configText));
    await harness.converge(scenario.desired("ready"));
    const held = await scenario.send("/held");
    await harness.applyChanges(scenario.desired(undefined, "ready"));
    const server = await scenario.findServer("web1");
    expect(server).toMatchObject({ state: "drain", inUse: 1 });
    await harness.proxy.closeConnections(server);
    expect(await held.body).toBeUndefined();
    await timeUntil("the server is no longer listed", async () =>
      (await harness.observe()).servers.every(({ node }) => node !== "web1"),
    );
  });
});
