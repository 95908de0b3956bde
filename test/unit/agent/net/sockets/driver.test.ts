import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { Keyring } from "../../../../../src/wire/keyring.ts";
import {
  type LoopbackMember,
  parseTestIp,
  startMember,
  tcpLimits,
} from "../../../../support/agent/loopback-member.ts";
import { gossipPort } from "../../../../support/harness/agent-process.ts";
import { freshIp, requireLoopbackRange } from "../../../../support/harness/loopback.ts";
import { eventually } from "../../../../support/harness/waiting.ts";

/** Waits until every member reports the given statuses. */
async function waitForStatuses(
  members: readonly LoopbackMember[],
  statuses: Record<string, string>,
): Promise<void> {
  const views = (): unknown[] => members.map((member) => member.statuses());
  const wanted = JSON.stringify(members.map(() => statuses));
  await eventually("all members agree", () => JSON.stringify(views()) === wanted, {
    interval: 10,
    last: views,
  });
}

describe("SerfDriver with real sockets", () => {
  test.for([
    { how: "over IPv4", ipA: "127.0.0.1", ipB: "127.0.0.2", config: {} },
    { how: "over IPv6", ipA: "::1", ipB: "::1", config: {} },
    { how: "uncompressed", ipA: "127.0.0.1", ipB: "127.0.0.1", config: { compression: false } },
    {
      how: "encrypted",
      ipA: "127.0.0.1",
      ipB: "127.0.0.1",
      config: { keyring: new Keyring([new Uint8Array(32).fill(7)]) },
    },
  ])("joins and leaves without warnings ($how)", async ({ ipA, ipB, config }) => {
    const a = await startMember("a", ipA, config);
    const b = await startMember("b", ipB, config);
    expect(await a.join(b.address)).toEqual({ contacted: 1, failures: [] });
    await waitForStatuses([a, b], { a: "alive", b: "alive" });
    expect(b.serf.members()[0]?.tags).toEqual(new Map([["on", ipA]]));
    await b.leave();
    await waitForStatuses([a, b], { a: "alive", b: "left" });
    for (const { log } of [a, b])
      expect([...log.messagesAt("warn"), ...log.messagesAt("error")]).toEqual([]);
    expect(a.events.map(({ kind }) => kind)).toEqual([
      "member-join",
      "member-join",
      "member-leave",
    ]);
  });

  test("accepts IPv4 and IPv6 streams when bound to the wildcard address", async () => {
    const advertise = { ip: parseTestIp("::ffff:127.0.0.1"), port: 0 };
    const wildcard = await startMember("everywhere", "0.0.0.0", { advertise });
    const ipv4Member = await startMember("four", "127.0.0.3");
    const ipv6Member = await startMember("six", "::1");
    const { port } = wildcard.address;
    await ipv4Member.join({ ip: parseTestIp("127.0.0.1"), port });
    await ipv6Member.join({ ip: parseTestIp("::1"), port });
    await waitForStatuses([wildcard], { everywhere: "alive", four: "alive", six: "alive" });
  });

  test("counts one contacted node when a node joins its own address", async () => {
    const a = await startMember("a", "127.0.0.1");
    expect(await a.join(a.address)).toEqual({ contacted: 1, failures: [] });
  });
});

describe("SerfDriver network errors", () => {
  test("reports a refused join connection with Go's error text and still tries the other targets", async () => {
    requireLoopbackRange();
    const a = await startMember("a", "127.0.0.1");
    const b = await startMember("b", "127.0.0.1");
    const unreachable = { ip: parseTestIp("127.0.0.77"), port: b.address.port };
    const { contacted, failures } = await a.join(unreachable, b.address);
    expect(contacted).toBe(1);
    expect(failures.map(({ reason }) => reason)).toEqual([
      `dial tcp 127.0.0.77:${unreachable.port}: connect: connection refused`,
    ]);
  });

  test.for([
    { what: "port 0", address: { ip: Uint8Array.of(127, 0, 0, 1), port: 0 } },
    { what: "an IPv6 target on an IPv4 socket", address: { ip: parseTestIp("::1"), port: 9 } },
    { what: "a malformed IP address", address: { ip: Uint8Array.of(1, 2, 3), port: 9 } },
    { what: "a broadcast address", address: { ip: Uint8Array.of(255, 255, 255, 255), port: 9 } },
  ])("reports a join failure without crashing for $what", async ({ address }) => {
    const a = await startMember("a", "127.0.0.1");
    const { failures } = await a.join(address);
    expect(failures).toHaveLength(1);
    a.sockets.udp.send(address, Uint8Array.of(0));
    expect(await a.join(a.address)).toMatchObject({ contacted: 1 });
  });

  test("reports a join failure when the peer resets the connection", async () => {
    const server = createServer((socket) => socket.resetAndDestroy());
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    onTestFinished(() => void server.close());
    const { port } = server.address() as { port: number };
    const a = await startMember("a", "127.0.0.1");
    const { failures } = await a.join({ ip: parseTestIp("127.0.0.1"), port });
    expect(failures[0]?.reason).toMatch(/connection reset by peer|broken pipe|EOF/);
  });

  test("includes the address in the error when the TCP or UDP port is in use", async () => {
    const a = await startMember("a", "127.0.0.1");
    const { openGossipSockets } = await import("../../../../../src/agent/net/sockets/sockets.ts");
    const { port } = a.address;
    await expect(openGossipSockets(a.address, tcpLimits, a.log)).rejects.toThrow(
      `Failed to start TCP listener on "127.0.0.1" port ${port}: listen tcp 127.0.0.1:${port}: bind: address already in use`,
    );
    const [ip, usedPort] = [freshIp(), gossipPort];
    const udp = createSocket("udp4").bind(usedPort, ip);
    await once(udp, "listening");
    onTestFinished(() => void udp.close());
    await expect(
      openGossipSockets({ ip: parseTestIp(ip), port: usedPort }, tcpLimits, a.log),
    ).rejects.toThrow(
      `Failed to start UDP listener on "${ip}" port ${usedPort}: listen udp ${ip}:${usedPort}: bind: address already in use`,
    );
  });
});

describe("SerfDriver with invalid input", () => {
  test("keeps working after malformed datagrams and after malformed, idle or reset TCP streams", async () => {
    const a = await startMember("a", "127.0.0.1");
    const { port } = a.address;
    const udp = createSocket("udp4");
    onTestFinished(() => void udp.close());
    for (let length = 0; length < 40; length += 1) {
      udp.send(
        Uint8Array.from({ length }, (_, index) => index * length),
        port,
        "127.0.0.1",
      );
    }
    const idle = connect(port, "127.0.0.1");
    onTestFinished(() => void idle.destroy());
    const junk = connect(port, "127.0.0.1");
    junk.end(Buffer.alloc(1_000, 0xff));
    await once(junk.resume(), "close");
    const reset = connect(port, "127.0.0.1");
    await once(reset, "connect");
    reset.resetAndDestroy();
    const b = await startMember("b", "127.0.0.1");
    expect(await b.join(a.address)).toMatchObject({ contacted: 1 });
    await waitForStatuses([a, b], { a: "alive", b: "alive" });
  });

  test("sends an error response to the TCP client even if its request was not fully read", async () => {
    const keyring = new Keyring([new Uint8Array(16).fill(1)]);
    const encrypted = await startMember("secret", "127.0.0.1", { keyring });
    const plaintext = await startMember("open", "127.0.0.1");
    const { failures } = await plaintext.join(encrypted.address);
    expect(failures[0]?.reason).toMatch(/encrypt/i);
  });
});

test("reads all buffered packets before running timers after a stall", async () => {
  const { address, serf } = await startMember("a", "127.0.0.1");
  const inputs: string[] = [];
  const receivePacket = serf.receivePacket.bind(serf);
  const handleTimeout = serf.handleTimeout.bind(serf);
  serf.receivePacket = (...packet) => {
    inputs.push("packet");
    receivePacket(...packet);
  };
  serf.handleTimeout = (now) => {
    inputs.push("timeout");
    handleTimeout(now);
  };
  // With a synchronous lookup, each datagram is in the receiver's buffer when `send` returns.
  const udp = createSocket({ type: "udp4", lookup: (host, _, done) => done(null, host, 4) });
  onTestFinished(() => void udp.close());
  udp.bind(0, "127.0.0.1");
  inputs.length = 0;
  for (let sent = 0; sent < 150; sent += 1) udp.send("x", address.port, "127.0.0.1");
  for (const end = performance.now() + 250; performance.now() < end;);
  await eventually("a timer ran", () => inputs.includes("timeout"));
  expect(inputs.indexOf("timeout")).toBe(150);
});

test("reports the whole delay of the timer if an input after a stall sets an earlier deadline", async () => {
  const { driver, serf, timerDelays } = await startMember("a", "127.0.0.1");
  await eventually("a timer ran", () => timerDelays.length > 0);
  const stallEnd = Math.max(serf.deadline() ?? 0, performance.now()) + 100;
  while (performance.now() < stallEnd);
  const count = timerDelays.length;
  // A broadcast schedules eager gossip for a time in the past, as a refutation does.
  driver.dispatch((now) => serf.userEvent(now, "deploy", new Uint8Array(), false));
  await eventually("the next timer ran", () => timerDelays.length > count);
  expect(timerDelays[count]).toBeGreaterThanOrEqual(100);
});

test("closes the TCP listener when the driver stops", async () => {
  const a = await startMember("a", freshIp());
  const b = await startMember("b", "127.0.0.1");
  await b.join(a.address);
  await a.driver.stop();
  const { failures } = await b.join(a.address);
  expect(failures[0]?.reason).toMatch(/connection refused$/);
});
