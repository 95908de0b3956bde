import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { freshIp } from "#harness/loopback.js";
import { probeReachability } from "../../src/agent/net/reachability-probe.js";
import { formatAddress } from "../../src/base/address.js";
import { checkPortsAvailable } from "../../src/doctor/ports.js";
import { checkSeeds, type SeedCheckDeps } from "../../src/doctor/seeds.js";
import { Keyring } from "../../src/wire/keyring.js";
import { parseTestIp, startMember } from "../agent/loopback-member.js";
import { formatProblems, summarizeFindings } from "./helpers.js";

const host = freshIp();

async function listen(): Promise<number> {
  const server = createServer().listen(0, host);
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

test("reports free ports as ok and releases them after the check", async () => {
  const port = 7_946;
  for (const _ of [1, 2]) {
    expect(summarizeFindings(await checkPortsAvailable("gossip", { host, port }))).toEqual([
      "ok: the TCP and UDP ports are available",
    ]);
  }
});

test("names the process that holds a TCP port", async () => {
  const port = await listen();
  const report = formatProblems(await checkPortsAvailable("gossip", { host, port }));
  expect(report).toContain(`TCP port ${port} is already in use by node`);
  expect(report).toContain(`PID ${process.pid}`);
  expect(report).toContain(`-bind ${host}:${port + 1}`);
});

test("reports a port that is in use for UDP only", async () => {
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

function createDeps(keyring?: Keyring): SeedCheckDeps {
  return {
    encrypted: keyring !== undefined,
    gossip: undefined,
    resolveSeed: async (seed) => {
      if (seed === "nowhere") return "lookup nowhere: no such host";
      const [ip = "", port] = seed.split(":");
      return [{ ip: parseTestIp(ip), port: Number(port) }];
    },
    probe: (address, plaintext) =>
      probeReachability({ address, keyring: plaintext ? undefined : keyring, timeout: 1_000 }),
  };
}

test("reports a seed that responds over TCP and UDP as ok", async () => {
  const seed = formatAddress((await startMember("a", "127.0.0.1")).address);
  expect(summarizeFindings(await checkSeeds([seed], createDeps()))).toEqual([
    `ok: an agent responds at ${seed} over TCP and UDP`,
  ]);
});

test("reports an unresolvable seed, a closed port and a listener that is not an agent", async () => {
  const port = await listen();
  expect(formatProblems(await checkSeeds(["nowhere"], createDeps()))).toContain(
    "getent hosts nowhere",
  );
  const refused = formatProblems(await checkSeeds(["127.31.7.10:9"], createDeps()));
  expect(refused).toContain("connection to 127.31.7.10:9 refused");
  const nonAgent = formatProblems(await checkSeeds([`${host}:${port}`], createDeps()));
  expect(nonAgent).toContain("or another program is using the port");
});

test("downgrades unreachable seeds to warnings when one seed responds", async () => {
  const seed = formatAddress((await startMember("a", "127.0.0.1")).address);
  const findings = await checkSeeds([seed, "nowhere"], createDeps());
  expect(findings.map(({ result }) => result).sort()).toEqual(["ok", "warn"]);
});

test("distinguishes mismatched keys from encryption on only one side", async () => {
  const plaintextSeed = formatAddress((await startMember("a", "127.0.0.1")).address);
  const encryptedSeed = formatAddress(
    (await startMember("b", "127.0.0.1", { keyring: createKeyring(1) })).address,
  );
  expect(formatProblems(await checkSeeds([encryptedSeed], createDeps(createKeyring(2))))).toContain(
    "uses a different encryption key",
  );
  expect(formatProblems(await checkSeeds([encryptedSeed], createDeps()))).toContain(
    "requires encryption",
  );
  expect(formatProblems(await checkSeeds([plaintextSeed], createDeps(createKeyring(2))))).toContain(
    "does not use encryption, but this agent does",
  );
  expect(formatProblems(await checkSeeds([encryptedSeed], createDeps(createKeyring(1))))).toBe("");
});

test("omits the brackets around an IPv6 address in the suggested nc command", async () => {
  const findings = await checkSeeds(["db"], {
    encrypted: false,
    gossip: undefined,
    resolveSeed: async () => [{ ip: parseTestIp("2001:db8::1"), port: 7_946 }],
    probe: async (target) => ({ address: formatAddress(target), tcp: "silent", udp: "silent" }),
  });
  expect(formatProblems(findings)).toContain("nc -vz 2001:db8::1 7946");
});

test.for([
  { bind: "127.0.0.1", seed: "198.51.100.1", isReported: true },
  { bind: "::1", seed: "2001:db8::1", isReported: true },
  { bind: "127.0.0.1", seed: "127.0.0.2", isReported: false },
  { bind: "0.0.0.0", seed: "198.51.100.1", isReported: false },
])(
  "reports -bind $bind with the seed $seed as a problem: $isReported",
  async ({ bind, isReported, seed }) => {
    const findings = await checkSeeds([seed], {
      encrypted: false,
      gossip: { host: bind, port: 7_946 },
      resolveSeed: async () => [{ ip: parseTestIp(seed), port: 7_946 }],
      probe: async (target) => ({ address: formatAddress(target), tcp: "answers", udp: "answers" }),
    });
    expect(formatProblems(findings).includes("bound to the loopback address")).toBe(isReported);
  },
);
