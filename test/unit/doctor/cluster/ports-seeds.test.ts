import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { probeSeeds } from "../../../../src/agent/net/diagnosis/seed-probe.ts";
import { formatAddress, formatHostPort } from "../../../../src/base/cluster/address.ts";
import { checkSeeds } from "../../../../src/doctor/cluster/seeds.ts";
import { checkPortsAvailable } from "../../../../src/doctor/host/ports.ts";
import type { Agent } from "../../../../src/lib/index.ts";
import type { PingOutcome, SeedProbe } from "../../../../src/observe/reachability.ts";
import { Keyring } from "../../../../src/wire/keyring.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../../support/agent/embedded-agent.ts";
import { parseTestIp, startMember } from "../../../support/agent/loopback-member.ts";
import { runDoctor } from "../../../support/cli/doctor-command.ts";
import { gossipPort } from "../../../support/harness/agent-process.ts";
import { freshIp, requireLoopbackRange } from "../../../support/harness/loopback.ts";
import { formatProblems, summarizeFindings } from "../helpers.ts";

const host = freshIp();

async function listen(): Promise<number> {
  const server = createServer().listen(0, host);
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

test("reports free ports as ok and releases them after the check", async () => {
  requireLoopbackRange();
  const port = gossipPort;
  for (const _ of [1, 2]) {
    expect(summarizeFindings(await checkPortsAvailable("gossip", { host, port }))).toEqual([
      "ok: the TCP and UDP ports are available",
    ]);
  }
});

test("names the process that holds a TCP port", async () => {
  requireLoopbackRange();
  const port = await listen();
  const report = formatProblems(await checkPortsAvailable("gossip", { host, port }));
  expect(report).toContain(`TCP port ${port} is already in use by node`);
  expect(report).toContain(`PID ${process.pid}`);
  expect(report).toContain(`-bind ${host}:${port + 1}`);
});

test("reports a port that is in use for UDP only", async () => {
  requireLoopbackRange();
  const socket = createSocket("udp4").bind(7_947, host);
  await once(socket, "listening");
  onTestFinished(() => void socket.close());
  const { port } = socket.address();
  const report = formatProblems(await checkPortsAvailable("gossip", { host, port }));
  expect(report).toContain(`UDP port ${port} is already in use`);
  expect(report).not.toContain("TCP port");
});

test("lists the local addresses when the bind address is not local", async () => {
  const report = formatProblems(
    await checkPortsAvailable("gossip", { host: "192.0.2.7", port: 7_946 }),
  );
  expect(report).toContain("192.0.2.7 is not an address of this host");
  expect(report).toContain("127.0.0.1");
});

const createKeyring = (fill: number): Keyring => new Keyring([new Uint8Array(16).fill(fill)]);

async function probeAndCheck(seeds: readonly string[], keyring?: Keyring) {
  const bound = { ip: parseTestIp("127.0.0.1"), port: 1 };
  const probes = await probeSeeds(seeds, { bound, advertised: bound }, keyring);
  return checkSeeds(probes, { encrypted: keyring !== undefined, bound: undefined });
}

function createProbe(ip: string, outcome: PingOutcome): SeedProbe {
  const reach = { address: formatHostPort(ip, 7_946), tcp: outcome, udp: outcome };
  return { seed: "db", error: null, targets: [{ ip, port: 7_946, reach, isPlaintext: false }] };
}

/** A name that fails to resolve without a query to a name server. */
const unresolvable = "7946";

test("reports a seed that responds over TCP and UDP as ok", async () => {
  const seed = formatAddress((await startMember("a", "127.0.0.1")).address);
  expect(summarizeFindings(await probeAndCheck([seed]))).toEqual([
    `ok: an agent responds at ${seed} over TCP and UDP`,
  ]);
});

test("reports an unresolvable seed, a closed port and a listener that is not an agent", async () => {
  requireLoopbackRange();
  const port = await listen();
  expect(formatProblems(await probeAndCheck([unresolvable]))).toContain(
    `getent hosts ${unresolvable}`,
  );
  const refused = formatProblems(await probeAndCheck(["127.31.7.10:9"]));
  expect(refused).toContain("connection to 127.31.7.10:9 refused");
  const nonAgent = formatProblems(await probeAndCheck([`${host}:${port}`]));
  expect(nonAgent).toContain("or another program is using the port");
});

test("downgrades unreachable seeds to warnings when one seed responds", async () => {
  const seed = formatAddress((await startMember("a", "127.0.0.1")).address);
  const findings = await probeAndCheck([seed, unresolvable]);
  expect(findings.map(({ result }) => result).sort()).toEqual(["ok", "warn"]);
});

test("distinguishes mismatched keys from encryption on only one side", async () => {
  const plaintextSeed = formatAddress((await startMember("a", "127.0.0.1")).address);
  const encryptedSeed = formatAddress(
    (await startMember("b", "127.0.0.1", { keyring: createKeyring(1) })).address,
  );
  expect(formatProblems(await probeAndCheck([encryptedSeed], createKeyring(2)))).toContain(
    "uses a different encryption key",
  );
  const withoutKey = formatProblems(await probeAndCheck([encryptedSeed]));
  expect(withoutKey).toContain("requires encryption");
  expect(withoutKey).toContain("in keyring_file or GOSSIPD_ENCRYPT_KEY");
  expect(formatProblems(await probeAndCheck([plaintextSeed], createKeyring(2)))).toContain(
    "does not use encryption, but this agent does",
  );
  expect(formatProblems(await probeAndCheck([encryptedSeed], createKeyring(1)))).toBe("");
});

test("omits the brackets around an IPv6 address in the suggested nc command", () => {
  const probes = [createProbe("2001:db8::1", "silent")];
  const findings = checkSeeds(probes, { encrypted: false, bound: undefined });
  expect(formatProblems(findings)).toContain("nc -vz 2001:db8::1 7946");
});

test.for([
  { bound: "127.0.0.1:7946", seed: "198.51.100.1", isReported: true },
  { bound: "[::1]:7946", seed: "2001:db8::1", isReported: true },
  { bound: "127.0.0.1:7946", seed: "127.0.0.2", isReported: false },
  { bound: "0.0.0.0:7946", seed: "198.51.100.1", isReported: false },
])(
  "reports -bind $bound with the seed $seed as a problem: $isReported",
  ({ bound, isReported, seed }) => {
    const findings = checkSeeds([createProbe(seed, "answers")], { encrypted: false, bound });
    expect(formatProblems(findings).includes("bound to the loopback address")).toBe(isReported);
  },
);

/** Runs plain `doctor` against an agent and returns the findings about its seeds. */
async function checkSeedsOf({ rpcAddress }: Agent): Promise<readonly string[]> {
  const { findings } = await runDoctor([`-rpc-addr=${rpcAddress}`]);
  return summarizeFindings(findings.filter(({ check }) => check === "seeds"));
}

test("probes a running agent's seeds with its key, and only warns while it has peers", async () => {
  const encryptKey = Buffer.alloc(16, 1).toString("base64");
  const seed = getGossipAddress(await startEmbeddedAgent({ encryptKey }));
  const join = [seed, "127.31.7.10:9"];
  const agent = await startEmbeddedAgent({ encryptKey, join, rpcAddr: `${freshIp()}:0` });
  expect(await checkSeedsOf(agent)).toEqual([
    "warn: connection to 127.31.7.10:9 refused",
    `ok: an agent responds at ${seed} over TCP and UDP`,
  ]);
});

test("does not count a running agent's own address as a reachable seed", async () => {
  const ip = freshIp();
  const retryJoin = [ip, "127.31.7.10:9"];
  const agent = await startEmbeddedAgent({
    bind: `${ip}:${gossipPort}`,
    retryJoin,
    rpcAddr: `${ip}:0`,
  });
  expect(await checkSeedsOf(agent)).toEqual(["fail: connection to 127.31.7.10:9 refused"]);
});
