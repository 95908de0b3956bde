import type { Socket } from "node:dgram";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { connect } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { DnsServer } from "../../../../../src/agent/net/sockets/dns-server.ts";
import { DnsNameIndex } from "../../../../../src/dns/name-index.ts";
import { queryTcp, queryUdp, splitAddress } from "../../../../support/dns/client.ts";
import { db1, encodeQuery, web1, web2 } from "../../../../support/dns/query-helpers.ts";
import { eventually } from "../../../../support/harness/waiting.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";
import { occupyUdpPorts } from "../../../../support/system/udp-conflicts.ts";

const domain = "gossipd";
const naming = { domain, datacenter: "dc1", services: new Map() };
const directory = new DnsNameIndex(naming, { self: "web1", members: [web1, web2, db1] });

/** Starts a DNS server on an ephemeral port with a manual clock. */
async function startServer(known = true) {
  const log = new RecordedLog();
  const timers = new Set<() => void>();
  const state = { isKnown: known, now: 5_000 };
  const server = new DnsServer({
    log,
    now: () => state.now,
    schedule: (_delay, run) => {
      timers.add(run);
      return () => timers.delete(run);
    },
    zone: () => {
      const random = { next: Math.random };
      return { domain, ttl: 0, random, directory: state.isKnown ? directory : undefined };
    },
    allows: () => true,
  });
  onTestFinished(() => server.close());
  const address = await server.listen({ host: "127.0.0.1", port: 0 });
  return { address, log, server, state, timers };
}

test("serves UDP and TCP on one port and answers pipelined TCP queries", async () => {
  const { address, server } = await startServer();
  expect((await queryUdp(address, "A web.gossipd")).answers).toHaveLength(2);
  const [existing, missing] = await queryTcp(address, ["A db1.node.gossipd", "A nosuch.gossipd"]);
  expect(existing).toMatchObject({ answers: ["10.0.0.3"], rcode: "NOERROR" });
  expect(missing?.rcode).toBe("NXDOMAIN");
  expect(Object.fromEntries(server.stats.answers)).toEqual({
    "udp NOERROR": 1,
    "tcp NOERROR": 1,
    "tcp NXDOMAIN": 1,
  });
});

test("with port 0, releases the TCP ports that are in use for UDP and serves on another", async () => {
  const conflicting = occupyUdpPorts(2);
  const { address } = await startServer();
  expect(conflicting.map(({ listening }) => listening)).toEqual([false, false]);
  expect((await queryUdp(address, "A web.gossipd")).answers).toHaveLength(2);
  expect(await queryTcp(address, ["A web.gossipd"])).toMatchObject([{ rcode: "NOERROR" }]);
});

test("drops a query from source port 0", async () => {
  const sockets: Socket[] = [];
  const onSocket = (message: unknown) => void sockets.push((message as { socket: Socket }).socket);
  subscribe("udp.socket", onSocket);
  const { server } = await startServer().finally(() => unsubscribe("udp.socket", onSocket));
  const from = { address: "127.0.0.1", family: "IPv4", port: 0, size: 30 };
  expect(sockets[0]?.emit("message", encodeQuery("A web.gossipd"), from)).toBe(true);
  expect(server.stats.answers.size).toBe(0);
});

test("delays the answer to a query until the member list is complete", async () => {
  const { address, server, state, timers } = await startServer(false);
  const response = queryUdp(address, "A db1.node.gossipd");
  await eventually("the query is held", () => timers.size === 1);
  expect((await queryUdp(address, "A example.com")).rcode).toBe("REFUSED");
  server.onMembersChanged();
  expect(timers.size).toBe(1);
  state.isKnown = true;
  server.onMembersChanged();
  expect((await response).answers).toEqual(["10.0.0.3"]);
  expect(timers.size).toBe(0);
});

test("answers SERVFAIL when a query times out waiting for the member list", async () => {
  const { address, timers } = await startServer(false);
  const response = queryUdp(address, "A db1.node.gossipd");
  await eventually("the query is held", () => timers.size === 1);
  for (const run of timers) run();
  expect((await response).rcode).toBe("SERVFAIL");
});

test("drops queries above 10,000 per second and warns once", async () => {
  const { address, log, server, state } = await startServer();
  const queries = Array.from({ length: 10_050 }, () => "A nosuch.gossipd");
  expect(await queryTcp(address, queries, 10_000)).toHaveLength(10_000);
  await eventually("the excess queries are dropped", () => server.stats.dropped.limit === 50);
  state.now += 1_000;
  expect((await queryUdp(address, "A web.gossipd")).answers).toHaveLength(2);
  expect(log.messagesAt("warn")).toEqual(["DNS rate limit exceeded; dropping queries"]);
});

test("closes a TCP connection that sends an oversized query", async () => {
  const { address } = await startServer();
  const [host, port] = splitAddress(address);
  const socket = connect({ host, port });
  socket.write(Buffer.concat([Buffer.from([0x20, 0]), encodeQuery("A web.gossipd")]));
  for await (const _ of socket) expect.fail("it was answered");
});
