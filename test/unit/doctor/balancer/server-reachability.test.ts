import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import {
  checkServers,
  type ServerCheckDeps,
} from "../../../../src/doctor/balancer/server-reachability.ts";
import { ApplicationProblemCache } from "../../../../src/doctor/peer-client.ts";
import {
  getPortListenStatus,
  parseListeningSockets,
} from "../../../../src/system/network/listening-sockets.ts";
import { parseTestIp } from "../../../support/agent/loopback-member.ts";
import { freshIp, requireLoopbackRange } from "../../../support/harness/loopback.ts";
import { closedPort } from "../../../support/system/ports.ts";
import { formatProblems, summarizeFindings } from "../helpers.ts";

const ip = freshIp();

async function listen(server: Server, host = ip, port = 0): Promise<number> {
  server.listen(port, host);
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

const defaultDeps: ServerCheckDeps = {
  applications: new ApplicationProblemCache(undefined),
  reservedPorts: new Set([7_946]),
  members: [],
  peers: undefined,
};

async function runCheck(host: string, port: number, deps: Partial<ServerCheckDeps> = {}) {
  const server = { name: "web/one", location: "line 9 of x.cfg", isManaged: false, host, port };
  const [findings] = await checkServers([server], { ...defaultDeps, ...deps });
  return findings ?? [];
}

const withWeb1 = (overrides: object = {}): Partial<ServerCheckDeps> => ({
  members: [
    {
      name: "web1",
      address: { ip: parseTestIp(ip), port: 7_946 },
      status: "alive",
      tags: new Map(),
      ...overrides,
    },
  ],
});

test("reports a server that accepts connections as ok", async () => {
  requireLoopbackRange();
  const port = await listen(createServer());
  expect(summarizeFindings(await runCheck(ip, port))).toEqual(["ok: accepts connections"]);
});

test("warns about a server that closes connections immediately", async () => {
  requireLoopbackRange();
  const port = await listen(createServer((socket) => socket.end()));
  expect(formatProblems(await runCheck(ip, port))).toContain("closes them immediately");
});

test("reports a closed port as a service that is not running", async () => {
  requireLoopbackRange();
  const report = formatProblems(await runCheck(ip, closedPort, withWeb1()));
  expect(report).toContain("connection refused: nothing is listening");
  expect(report).toContain("start the service on web1");
  expect(report).toContain("on web1: gossipd doctor -service");
});

test("suggests another open port at the same address when the server's port is closed", async () => {
  requireLoopbackRange();
  const [wrong, right] = [closedPort, await listen(createServer())];
  const fromConfig = formatProblems(await runCheck(ip, wrong));
  expect(fromConfig).toContain(`the port may be wrong: ${right} (node`);
  expect(fromConfig).toContain(`change port ${wrong} to ${right} in line 9 of x.cfg`);
  const fromTag = formatProblems(
    await runCheck(ip, wrong, withWeb1({ tags: new Map([["port", String(wrong)]]) })),
  );
  expect(fromTag).toContain(
    `on web1: if the service uses port ${right}, run: gossipd tags -set port=${right}`,
  );
  const withReservedPort = await runCheck(ip, wrong, { reservedPorts: new Set([right]) });
  // Another local program may listen on a wildcard address and be suggested, so check only this
  // port.
  expect(formatProblems(withReservedPort)).not.toContain(`${right} (node`);
});

test("reports a service that listens only on 127.0.0.1", async () => {
  requireLoopbackRange();
  const port = await listen(createServer(), "127.0.0.1");
  expect(formatProblems(await runCheck(ip, port))).toContain(
    `listens on port ${port} on 127.0.0.1 only`,
  );
});

test("reports an unresolvable host name with its config line", async () => {
  // The label is too long for a DNS query, so the lookup fails locally.
  const name = `${"x".repeat(64)}.invalid`;
  const report = formatProblems(await runCheck(name, 80));
  expect(report).toContain(`cannot resolve ${name}`);
  expect(report).toContain("in line 9 of x.cfg");
});

test.for([
  ["failed", "the agent on web1 is not running either (status failed)"],
  ["left", "the agent on web1 is not running either (status left)"],
  ["leaving", "the port may be wrong"],
] as const)("explains a closed port beside an open one on a %s member", async ([status, cause]) => {
  requireLoopbackRange();
  await listen(createServer());
  expect(formatProblems(await runCheck(ip, closedPort, withWeb1({ status })))).toContain(cause);
});

test("attributes a server to the member with its port tag if several share the address", async () => {
  requireLoopbackRange();
  const members = [
    withWeb1({ tags: new Map([["port", "8081"]]) }),
    withWeb1({ name: "web2", status: "failed", tags: new Map([["port", String(closedPort)]]) }),
  ].flatMap((deps) => deps.members ?? []);
  const report = formatProblems(await runCheck(ip, closedPort, { members }));
  expect(report).toContain("the agent on web2 is not running either");
});

test("reports a member's application problems once and omits the generic troubleshooting hint", async () => {
  requireLoopbackRange();
  const problem = {
    about: "program /opt/x",
    found: "file does not exist",
    cause: null,
    remedy: ["cp /opt/y /opt/x"],
  };
  const applications = new ApplicationProblemCache({
    queryApplicationProblems: async () => [problem],
  });
  const deps = { ...withWeb1(), applications };
  const report = formatProblems(await runCheck(ip, closedPort, deps));
  expect(report).toContain(
    "web1: program /opt/x\nfile does not exist\n\non web1: cp /opt/y /opt/x",
  );
  expect(report).not.toContain("doctor -service");
  expect(formatProblems(await runCheck(ip, closedPort, deps))).not.toContain("/opt/x");
});

test("parses listening sockets from /proc/net/tcp", () => {
  const text = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 111 1
   1: 00000000:1F91 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 112 1
   2: 0100007F:1F92 0100007F:8000 01 00000000:00000000 00:00000000 00000000     0        0 113 1
`;
  const listeners = parseListeningSockets(text);
  expect(listeners).toEqual([
    { ip: "127.0.0.1", port: 8080, inode: "111" },
    { ip: "0.0.0.0", port: 8081, inode: "112" },
  ]);
  expect(getPortListenStatus(listeners, 8080)).toEqual({
    port: 8080,
    listens: "loopback",
    others: [8081],
  });
  expect(getPortListenStatus(listeners, 8081)).toMatchObject({ listens: "yes" });
  expect(getPortListenStatus(listeners, 8082)).toMatchObject({ listens: "no" });
  expect(getPortListenStatus(undefined, 8080)).toMatchObject({ listens: "unknown" });
});

test("counts the host name's address and the resolvers of Docker and systemd as loopback", () => {
  const listeners = [
    { ip: "127.0.1.1", port: 8080, inode: "1" },
    { ip: "127.0.0.11", port: 41_000, inode: "2" },
    { ip: "127.0.0.53", port: 53, inode: "3" },
    { ip: "10.0.0.2", port: 9090, inode: "4" },
  ];
  expect(getPortListenStatus(listeners, 8080)).toEqual({
    port: 8080,
    listens: "loopback",
    others: [9090],
  });
});

test("parses IPv6 and IPv4-mapped listening sockets", () => {
  const line = (address: string) =>
    `   0: ${address}:1F90 00000000000000000000000000000000:0000 0A 0:0 00:0 0 0 0 7 1\n`;
  const ips = [
    "00000000000000000000000000000000",
    "00000000000000000000000001000000",
    "0000000000000000FFFF00000100007F",
  ]
    .flatMap((address) => parseListeningSockets(line(address)))
    .map((socket) => socket.ip);
  expect(ips).toEqual(["::", "::1", "127.0.0.1"]);
});
