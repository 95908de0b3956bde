import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { ApplicationProblemCache } from "../../src/doctor/peers.js";
import { checkServers, type ServerDeps } from "../../src/doctor/servers.js";
import { freshIp } from "../../src/kit/loopback.js";
import { getPortState, parseListeningSockets } from "../../src/system/listeners.js";
import { ipOf } from "../agent/loopback-member.js";
import { closedPort } from "../support/ports.js";
import { told, words } from "./files.js";

const ip = freshIp();

async function open(server: Server, host = ip, port = 0): Promise<number> {
  server.listen(port, host);
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

const nobody: ServerDeps = {
  applications: new ApplicationProblemCache(undefined),
  reservedPorts: new Set([7_946]),
  members: [],
  peers: undefined,
};

async function examined(host: string, port: number, deps: Partial<ServerDeps> = {}) {
  const server = { name: "web/one", location: "line 9 of x.cfg", host, port };
  const [examined] = await checkServers([server], { ...nobody, ...deps });
  return examined ?? [];
}

const web1 = (over: object = {}): Partial<ServerDeps> => ({
  members: [
    {
      name: "web1",
      address: { ip: ipOf(ip), port: 7_946 },
      status: "alive",
      tags: new Map(),
      ...over,
    },
  ],
});

test("passes a server that accepts connections", async () => {
  const port = await open(createServer());
  expect(told(await examined(ip, port))).toEqual(["ok: accepts connections"]);
});

test("warns about a server that closes connections immediately", async () => {
  const port = await open(createServer((socket) => socket.end()));
  expect(words(await examined(ip, port))).toContain("cuts them at once");
});

test("reports a closed port as a service that is not running", async () => {
  const found = words(await examined(ip, closedPort, web1()));
  expect(found).toContain("connection refused: nothing listens");
  expect(found).toContain("start the service on web1");
  expect(found).toContain("on web1: gossipd doctor -service");
});

test("suggests another open port at the same address", async () => {
  const [wrong, right] = [closedPort, await open(createServer())];
  const file = words(await examined(ip, wrong));
  expect(file).toContain(`the port may be wrong: ${right} (node`);
  expect(file).toContain(`change line 9 of x.cfg: port ${right} in place of ${wrong}`);
  const tag = words(await examined(ip, wrong, web1({ tags: new Map([["port", String(wrong)]]) })));
  expect(tag).toContain(`on web1: gossipd tags -set port=${right}`);
  const own = await examined(ip, wrong, { reservedPorts: new Set([right]) });
  // Another local program may listen on a wildcard address and be suggested, so check only this
  // port.
  expect(words(own)).not.toContain(`${right} (node`);
});

test("reports a service that listens only on 127.0.0.1", async () => {
  const port = await open(createServer(), "127.0.0.1");
  expect(words(await examined(ip, port))).toContain(`listens on port ${port} of 127.0.0.1 alone`);
});

test("reports an unresolvable host name with its config line", async () => {
  // The label is too long for a DNS query, so the lookup fails locally.
  const name = `${"x".repeat(64)}.invalid`;
  const found = words(await examined(name, 80));
  expect(found).toContain(`the name ${name} is not known`);
  expect(found).toContain("in line 9 of x.cfg");
});

test("mentions that the server's member has failed", async () => {
  const found = words(await examined(ip, closedPort, web1({ status: "failed" })));
  expect(found).toContain("member web1 is failed: its agent does not run either");
});

test("reports a member's application problems once, instead of generic advice", async () => {
  const fault = {
    about: "program /opt/x",
    found: "there is no such file",
    cause: null,
    remedy: ["cp /opt/y /opt/x"],
  };
  const applications = new ApplicationProblemCache({
    queryApplicationProblems: async () => [fault],
  });
  const deps = { ...web1(), applications };
  const found = words(await examined(ip, closedPort, deps));
  expect(found).toContain(
    "web1: program /opt/x\nthere is no such file\n\non web1: cp /opt/y /opt/x",
  );
  expect(found).not.toContain("doctor -service");
  expect(words(await examined(ip, closedPort, deps))).not.toContain("/opt/x");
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
  expect(getPortState(listeners, 8080)).toEqual({
    port: 8080,
    listens: "loopback",
    others: [8081],
  });
  expect(getPortState(listeners, 8081)).toMatchObject({ listens: "yes" });
  expect(getPortState(listeners, 8082)).toMatchObject({ listens: "no" });
  expect(getPortState(undefined, 8080)).toMatchObject({ listens: "unknown" });
});

test("parses IPv6 and IPv4-mapped listening sockets", () => {
  const line = (where: string) =>
    `   0: ${where}:1F90 00000000000000000000000000000000:0000 0A 0:0 00:0 0 0 0 7 1\n`;
  const ips = [
    "00000000000000000000000000000000",
    "00000000000000000000000001000000",
    "0000000000000000FFFF00000100007F",
  ]
    .flatMap((where) => parseListeningSockets(line(where)))
    .map((one) => one.ip);
  expect(ips).toEqual(["::", "::1", "127.0.0.1"]);
});
