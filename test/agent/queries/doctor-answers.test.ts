import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { probePath, probeReach } from "../../../src/agent/net/reach-probe.js";
import { registerDoctorQueries } from "../../../src/agent/queries/doctor-answers.js";
import { createIntrospection } from "../../../src/agent/queries/insight.js";
import type { Address } from "../../../src/base/address.js";
import { freshIp } from "../../../src/kit/loopback.js";
import type { Reachability, ReachResponse } from "../../../src/observe/reach.js";
import type { AgentSetup, ApplicationState } from "../../../src/observe/setup.js";
import { Keyring } from "../../../src/wire/keyring.js";
import { closedPort } from "../../support/ports.js";
import { ipOf, type LoopbackMember, startMember } from "../loopback-member.js";

const setup: AgentSetup = {
  name: "a",
  pid: 1,
  bound: "",
  advertised: "",
  rpc: "",
  encrypted: false,
  handlers: [],
  handlerTimeoutMillis: 0,
  seeds: [],
  lbFile: null,
  folder: "/",
  environment: {},
};

const own = { keyring: undefined, setup: () => setup, self: "a", responseLimit: 1_024 };

const key = (fill: number): Keyring => new Keyring([new Uint8Array(16).fill(fill)]);

/** A probe that gets no answer takes this long. One that is answered returns immediately. */
const timeout = 2_000;

function probe(address: Address, keyring?: Keyring): Promise<Reachability> {
  return probeReach({ address, keyring, timeout });
}

async function listening(server: Server, ip = "127.0.0.1", port = 0): Promise<number> {
  server.listen(port, ip);
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

test("gets acks over TCP and UDP from members with and without encryption", async () => {
  const plain = await startMember("plain", "127.0.0.1");
  const sealed = await startMember("sealed", "127.0.0.1", { keyring: key(1) });
  expect(await probe(plain.address)).toMatchObject({ tcp: "answers", udp: "answers" });
  expect(await probe(sealed.address, key(1))).toMatchObject({ tcp: "answers", udp: "answers" });
});

test("learns its own address as seen by the member from the TCP ack", async () => {
  const member = await startMember("a", "127.0.0.1");
  const path = await probePath({ address: member.address, keyring: undefined, timeout });
  expect(path).toMatchObject({ reach: { tcp: "answers" }, seenAs: ipOf("127.0.0.1") });
});

test("reports TCP as mute and UDP as silent when the keys do not match", async () => {
  const plain = await startMember("plain", "127.0.0.1");
  const sealed = await startMember("sealed", "127.0.0.1", { keyring: key(1) });
  const mute = { tcp: "mute", udp: "silent" };
  const probes = [
    probe(sealed.address, key(2)),
    probe(sealed.address),
    probe(plain.address, key(2)),
  ];
  expect(await Promise.all(probes)).toMatchObject([mute, mute, mute]);
});

test("reports TCP and UDP as refused for a closed port", async () => {
  const port = closedPort;
  const found = await probe({ ip: ipOf("127.0.0.1"), port });
  expect(found).toEqual({ address: `127.0.0.1:${port}`, tcp: "refused", udp: "refused" });
});

test("reports an unroutable address as unreachable without throwing", async () => {
  const found = await probe({ ip: ipOf("255.255.255.255"), port: 7_946 });
  expect(found).toMatchObject({ tcp: "unreachable", udp: "unreachable" });
});

test("reports UDP as silent and TCP as answering when only UDP is dropped", async () => {
  const member = await startMember("a", "127.0.0.1");
  const { port } = member.address;
  // TCP is proxied to the member. UDP goes to a socket that never replies, like a firewall that
  // drops packets.
  const { connect } = await import("node:net");
  const relay = createServer((socket) => {
    const onward = connect(port, "127.0.0.1");
    socket.pipe(onward).pipe(socket);
    socket.on("error", () => onward.destroy());
    onward.on("error", () => socket.destroy());
  });
  const ip = freshIp();
  const relayed = await listening(relay, ip, 7_946);
  const hole = createSocket("udp4").bind(relayed, ip);
  await once(hole, "listening");
  onTestFinished(() => void hole.close());
  const found = await probe({ ip: ipOf(ip), port: relayed });
  expect(found).toMatchObject({ tcp: "answers", udp: "silent" });
});

/**
 * Registers the doctor queries for an agent that knows `members` and optionally supervises an
 * application.
 */
function answersOf(members: readonly LoopbackMember[] = [], application?: ApplicationState) {
  const insight = createIntrospection();
  const known = members.map(({ serf, address }) => ({ ...serf.local, address }));
  registerDoctorQueries(insight, {
    ...own,
    members: () => known,
    application: () => application,
  });
  const peer = insight.peerQueries.get("gossipd-reach");
  return {
    topics: insight.topics,
    ask: async (question: unknown): Promise<ReachResponse | undefined> => {
      const answer = await peer?.(Buffer.from(JSON.stringify(question)), "b");
      return answer && (JSON.parse(Buffer.from(answer).toString()) as ReachResponse);
    },
  };
}

test("probes a member by name and never an arbitrary address", async () => {
  const other = await startMember("b", "127.0.0.1");
  const { ask, topics } = answersOf([other]);
  const reach = { tcp: "answers", udp: "answers" };
  expect(await ask({ node: "b" })).toMatchObject({ alive: 1, reach, port: null });
  expect(await ask({ node: "127.0.0.1:22" })).toMatchObject({ reach: null });
  expect(await topics.dispatch("reach", { node: "b" })).toMatchObject({ reach });
  expect(await topics.dispatch("setup", {})).toEqual(setup);
});

test("reports whether a local port listens on all addresses, on loopback only or not at all", async () => {
  const { ask } = answersOf();
  const open = await listening(createServer(), "0.0.0.0");
  const shut = await listening(createServer(), "127.0.0.1");
  expect((await ask({ port: open }))?.port).toMatchObject({ port: open, listens: "yes" });
  expect((await ask({ port: shut }))?.port).toMatchObject({ listens: "loopback" });
  // The list is capped and sorted, so the machine's other listeners may displace a high port.
  const others = (await ask({ port: shut }))?.port?.others ?? [];
  const isDisplaced = others.length === 16 && Math.max(...others) < open;
  if (!isDisplaced) expect(others).toContain(open);
  expect((await ask({ port: 1 }))?.port).toMatchObject({ listens: "no" });
});

test.for([
  ["no JSON", "{"],
  ["no object", "7"],
  ["a name that is none", '{"node":7}'],
  ["a port that is none", '{"port":65536}'],
  ["a port that is a text", '{"port":"80"}'],
  ["a number of faults that is none", '{"application":-1}'],
  ["too long", JSON.stringify({ node: "x".repeat(2_000) })],
])("ignores an invalid reach request: %s", async ([, text]) => {
  const insight = createIntrospection();
  registerDoctorQueries(insight, { ...own, members: () => [], application: () => undefined });
  const answer = await insight.peerQueries.get("gossipd-reach")?.(Buffer.from(text as string), "b");
  expect(answer).toBeUndefined();
});

const missing = (folders: number): ApplicationState => ({
  command: [
    "/bin/sleep",
    ...Array.from({ length: folders }, (_, index) => `--data-dir=/nowhere/at/all/${index}`),
  ],
  folder: "/",
  phase: "waiting",
  pid: null,
  restart: "always",
  restarts: 3,
  lastEnd: "exit status 1",
  nextStart: 4_000,
  checks: [],
  isReady: false,
  complaint: null,
});

test("reports a null application when none is supervised", async () => {
  const { ask, topics } = answersOf();
  expect((await ask({ application: 0 }))?.application).toBeNull();
  expect(await topics.dispatch("application", {})).toEqual({ application: null });
});

test("pages the application findings across several responses", async () => {
  const state = missing(9);
  const { ask, topics } = answersOf([], state);
  expect(await topics.dispatch("application", {})).toEqual({ application: state });
  const found: string[] = [];
  for (let round = 0; round < 9 && found.length < 9; round += 1) {
    const answer = await ask({ application: found.length });
    expect(JSON.stringify(answer).length).toBeLessThan(1_024 - 160);
    expect(answer?.application?.count).toBe(9);
    found.push(...(answer?.application?.faults ?? []).flatMap(({ remedy }) => remedy));
  }
  expect(found).toEqual(Array.from({ length: 9 }, (_, at) => `mkdir -p /nowhere/at/all/${at}`));
  expect((await ask({ application: 9 }))?.application?.faults).toEqual([]);
});

test("shortens a finding that does not fit into one response", async () => {
  const long = `/${"nowhere/".repeat(60)}data`;
  const state = { ...missing(0), command: ["/bin/sleep", `--data-dir=${long}`] };
  const { ask } = answersOf([], state);
  const fault = (await ask({ application: 0 }))?.application?.faults[0];
  expect(fault).toMatchObject({ found: "there is no such folder", remedy: [] });
});

test("answers at most four reach queries concurrently", async () => {
  const other = await startMember("b", "127.0.0.1");
  const { ask } = answersOf([other]);
  const answers = await Promise.all(Array.from({ length: 12 }, () => ask({ node: "b" })));
  const given = answers.filter((answer) => answer !== undefined);
  expect(given.length).toBeGreaterThan(0);
  expect(given.length).toBeLessThanOrEqual(4);
});
