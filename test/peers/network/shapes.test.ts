import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { lzwCompress } from "../../../src/wire/lzw.ts";
import { encodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import { Agent } from "../../support/agent/agents.ts";
import { type CapturedFrame, Observer } from "../../support/agent/observer.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const noSource = { sourceIp: new Uint8Array(0), sourcePort: 0, sourceNode: "" };

/**
 * Runs a fixed sequence of protocol interactions against one agent and returns every frame that it
 * sent.
 */
async function captureFrames(kind: AgentKind): Promise<CapturedFrame[]> {
  const ip = freshNet();
  const observer = new Observer("observer", ip(2));
  await observer.open();
  // The ping on a held connection differs from Serf's on purpose. member-watch.test.ts covers it.
  const args = ["-tag=role=web", ...(kind === "gossipd" ? ["-disable-neighbour-connections"] : [])];
  const agent = await Agent.start({ kind, name: "subject", ip: ip(1), args });
  const parseIpv4 = (address: string): Uint8Array => Buffer.from(address.split(".").map(Number));
  const waitForFrame = (messageKind: string, transport: "udp" | "tcp" = "udp"): Promise<boolean> =>
    eventually(
      `${kind} sends ${messageKind}`,
      () => observer.framesContaining(messageKind, transport).length > 0,
      {
        last: () => observer.frames.map(({ kinds }) => kinds.join("+")),
      },
    );
  try {
    await observer.join(agent.ip);
    await waitForFrame("alive");
    await waitForFrame("ping");
    observer.send(agent.ip, { kind: "ping", seq: 7, node: "subject", ...noSource });
    await waitForFrame("ack");
    observer.send(agent.ip, {
      kind: "indirect-ping",
      seq: 8,
      node: "nobody",
      targetIp: parseIpv4(ip(9)),
      targetPort: 7946,
      nack: true,
      ...noSource,
    });
    await waitForFrame("nack");
    const event = encodeSerfMessage({
      kind: "user-event",
      ltime: 5,
      name: "deploy",
      payload: Buffer.from("v1"),
      coalesce: true,
    });
    observer.send(agent.ip, { kind: "user", payload: event });
    await waitForFrame("user.user-event");
    const query = encodeSerfMessage({
      kind: "query",
      ltime: 5,
      id: 77,
      ip: parseIpv4(observer.ip),
      port: 7946,
      sourceNode: "observer",
      filters: undefined,
      flags: 1,
      relayFactor: 0,
      timeout: 5_000,
      name: "load",
      payload: undefined,
    });
    observer.send(agent.ip, { kind: "user", payload: query });
    await waitForFrame("user.query");
    await waitForFrame("user.query-response");
    const intent = encodeSerfMessage({ kind: "leave", ltime: 50, node: "subject", prune: false });
    observer.send(agent.ip, { kind: "user", payload: intent });
    await waitForFrame("user.join");
    const aliveBefore = observer.framesContaining("alive").length;
    observer.send(agent.ip, { kind: "suspect", node: "subject", incarnation: 9, from: "observer" });
    await eventually(
      `${kind} refutes`,
      () => observer.framesContaining("alive").length > aliveBefore,
    );
    observer.acksPings = false;
    await waitForFrame("suspect");
    await waitForFrame("ping", "tcp");
    observer.acksPings = true;
    // The observer refutes the suspicion, or it could be declared dead before the leave is sent to it.
    observer.send(agent.ip, { ...observer.alive, incarnation: 2 });
    const acksBefore = observer.framesContaining("ack").length;
    observer.send(agent.ip, { kind: "ping", seq: 9, node: "subject", ...noSource });
    await eventually(
      `${kind} has read the refutation`,
      () => observer.framesContaining("ack").length > acksBefore,
    );
    await agent.cli(["leave"]);
    await waitForFrame("user.leave");
    return observer.frames;
  } finally {
    await agent.end();
    observer.close();
  }
}

describe.skipIf(missingPrograms("serf").length > 0)("wire format compatibility", () => {
  let serf: CapturedFrame[] = [];
  let gossipd: CapturedFrame[] = [];

  beforeAll(async () => {
    [serf, gossipd] = await Promise.all([captureFrames("serf"), captureFrames("gossipd")]);
  });

  afterAll(() => {
    serf = [];
    gossipd = [];
  });

  const uniqueShapes = (frames: CapturedFrame[], transport: string): string[] =>
    [
      ...new Set(
        frames.filter((frame) => frame.transport === transport).flatMap(({ shapes }) => shapes),
      ),
    ].sort();

  test("UDP messages have the same msgpack structure as Serf's", () => {
    expect(uniqueShapes(gossipd, "udp")).toEqual(uniqueShapes(serf, "udp"));
  });

  test("TCP messages have the same msgpack structure as Serf's", () => {
    expect(uniqueShapes(gossipd, "tcp")).toEqual(uniqueShapes(serf, "tcp"));
  });

  describe.each([
    ["Serf", () => serf],
    ["gossipd", () => gossipd],
  ] as const)("framing of messages sent by %s", (_, frames) => {
    const packets = (): CapturedFrame[] => frames().filter(({ transport }) => transport === "udp");

    test("sends pings, acks, nacks and query responses without a checksum", () => {
      const bare = /^(ping|ack|nack|indirect-ping|user\.query-response)$/;
      const direct = packets().filter(
        ({ kinds }) => bare.test(kinds[0] as string) && !kinds.includes("suspect"),
      );
      expect(direct.length).toBeGreaterThan(3);
      expect(direct.filter(({ layers }) => layers.includes("crc"))).toEqual([]);
    });

    test("adds a checksum to gossip and to probes of a suspect", () => {
      const gossip = packets().filter(({ kinds }) => {
        const [first] = kinds as [string];
        return (
          (first === "ping" && kinds.includes("suspect")) ||
          /^(alive|suspect|dead|user\.(join|leave|user-event|query))$/.test(first)
        );
      });
      expect(gossip.length).toBeGreaterThan(3);
      expect(gossip.filter(({ layers }) => layers[0] !== "crc")).toEqual([]);
    });

    test("compresses a packet only if that makes it shorter", () => {
      for (const { layers, inner } of packets()) {
        const body = lzwCompress(inner);
        const header = body.length < 32 ? 1 : body.length < 65_536 ? 3 : 5;
        const compressedLength = 1 + 1 + 5 + 1 + 4 + header + body.length;
        expect(layers.includes("compress")).toBe(compressedLength < inner.length);
      }
    });

    test("always compresses TCP streams", () => {
      const streams = frames().filter(({ transport }) => transport === "tcp");
      expect(streams.length).toBeGreaterThan(1);
      expect(streams.filter(({ layers }) => !layers.includes("compress"))).toEqual([]);
    });

    test("piggybacks only the suspect message on a ping to a suspected member", () => {
      const probes = packets().filter(
        ({ kinds }) => kinds[0] === "ping" && kinds.includes("suspect"),
      );
      for (const { kinds } of probes) expect(kinds).toEqual(["ping", "suspect"]);
    });
  });
});
