import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { checkProxy } from "../../../../src/doctor/balancer/proxy-setup.ts";
import { ApplicationProblemCache } from "../../../../src/doctor/peer-client.ts";
import { freshIp } from "../../../support/harness/loopback.ts";
import { closedPort } from "../../../support/system/ports.ts";
import { formatProblems, summarizeFindings, TestDirectory } from "../helpers.ts";

async function listen(ip: string): Promise<number> {
  const server = createServer((socket) => socket.on("error", () => {}).write("hello"));
  await once(server.listen(0, ip), "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

type Kind = "haproxy" | "nginx";

/** Checks `text` with a proxy that runs the shell script `validator`. */
async function check(kind: Kind, text: string, context = {}, validator = "") {
  const dir = new TestDirectory();
  const nginxConfig = `http { ${text}}\nevents {}\npid nginx.pid;\n`;
  const file = dir.writeFile("proxy.conf", kind === "nginx" ? nginxConfig : text);
  const binary = dir.writeFile(kind, `#!/bin/sh\nfile=${file}\n${validator}`);
  const proxy = { kind, binary, ...(kind === "haproxy" && { socket: `${dir.path}/admin.sock` }) };
  const defaults = { path: "", checkTimeout: 5_000, pools: [], reloadRemedy: "", emptyCause: "" };
  return await checkProxy(
    { ...defaults, file, proxy, ...context },
    {
      members: [],
      peers: undefined,
      applications: new ApplicationProblemCache(undefined),
      reservedPorts: new Set(),
    },
  );
}

test("reports servers as not checked, rather than healthy, once the maximum number of checks is reached", async () => {
  const line = `  server 127.0.0.1:${await listen("127.0.0.1")};\n`;
  const pools = [250, 10, 3].map((size) => `upstream of${size} {\n${line.repeat(size)}}\n`);
  const findings = await check("nginx", pools.join(""));
  expect(summarizeFindings(findings.filter(({ check }) => check === "pool"))).toEqual([
    "ok: 250 of 250 servers accepting connections",
    "ok: 6 of 10 servers accepting connections; 4 not checked",
    "skipped: too many servers to check; 3 not checked",
  ]);
});

test("finds the servers in the files that an upstream includes", async () => {
  const dir = new TestDirectory();
  const nested = dir.writeFile(
    "nested",
    `\nserver 127.0.0.1:${closedPort};\ninclude ${dir.path}/nested;\n`,
  );
  dir.writeFile("a.servers", `server ${await startHealthyServer()};\ninclude ${nested};\n`);
  const placeholder = dir.writeFile("placeholder", "server 127.0.0.1:1 down;\n");
  const includes = {
    web: `${dir.path}/*.servers`,
    empty: placeholder,
    unknown: `${dir.path}/none`,
  };
  const upstreams = Object.entries(includes).map(
    ([name, path]) => `upstream ${name} { include ${path}; }\n`,
  );
  const findings = await check("nginx", upstreams.join(""));
  expect(summarizeFindings(findings.filter(({ check }) => check === "pool"))).toEqual([
    "ok: 1 of 2 servers accepting connections",
    "fail: nginx returns 502 because it has no enabled servers",
  ]);
});

const named = ["# gossipd begin web", "# gossipd end web"];
const unnamed = ["# gossipd begin", "# gossipd end"];
const noMarkers = ["", ""];
const record = "# gossipd format=2 owns=s01..s05";
const pool = { pools: ["web"] };
const inFile = "line 3 of";
const inSettings = `the balancer settings that generate ${inFile}`;

/** Returns a config that has `server` on line 3. */
function render(kind: Kind, server: string, [begin, end]: readonly string[]): string {
  const body = `${begin}\nserver ${server}\n${record}\n${end}\n`;
  return kind === "nginx" ? `upstream web {\n${body}}\n` : `backend web\n${body}`;
}

/**
 * Returns the address of a server that causes no finding. For a closed port, the advice would depend
 * on which other ports are open on this machine.
 */
async function startHealthyServer(): Promise<string> {
  return `127.0.0.1:${await listen("127.0.0.1")}`;
}

const failAt = (location: string) => `echo "invalid option in [${location}]" >&2; exit 1`;

describe.each([
  ["nginx", "a member's line", "ADDRESS; # web1 (gossipd)", named, pool, inSettings],
  ["nginx", "a static server", "ADDRESS; # legacy", named, pool, inFile],
  ["nginx", "a static server in an unnamed block", "ADDRESS;", unnamed, pool, inFile],
  ["nginx", "a line outside the blocks", "ADDRESS;", noMarkers, {}, inFile],
  ["nginx", "a handler's line", "ADDRESS;", named, {}, `the handler that generates ${inFile}`],
  ["haproxy", "a member's slot", "s01 ADDRESS # web1", named, pool, inSettings],
  ["haproxy", "a static server", "old ADDRESS # legacy", named, pool, inFile],
  [
    "haproxy",
    "a template's line",
    "web1 ADDRESS",
    noMarkers,
    { isGenerated: true },
    `the template that generates ${inFile}`,
  ],
] as const)("%s: advice for %s", (kind, _, server, markers, context, source) => {
  const isManaged = source !== inFile;
  const place = isManaged ? "the member's tag" : "the file";
  const diagnose = async (address: string, validator?: string) => {
    const text = render(kind, server.replace("ADDRESS", address), markers);
    return formatProblems(await check(kind, text, context, validator));
  };

  test(`corrects a wrong port in ${place}`, async () => {
    const ip = freshIp();
    const port = await listen(ip);
    const report = await diagnose(`${ip}:${closedPort}`);
    expect(report.includes(`gossipd tags -set port=${port}`)).toBe(isManaged);
    expect(report.includes(`change port ${closedPort} to ${port} in`)).toBe(!isManaged);
  });

  test(`corrects a wrong address in ${place}`, async () => {
    expect(await diagnose(`${freshIp()}:${await listen("127.0.0.1")}`)).toContain(
      isManaged
        ? "set the member's tag lb_addr=127.0.0.1"
        : "use 127.0.0.1 as the server's address",
    );
  });

  test(`corrects a validation error in ${source} the file`, async () => {
    const report = await diagnose(await startHealthyServer(), failAt("$file:3"));
    expect(report).toMatch(new RegExp(`^(change|check) ${source}`, "m"));
  });
});

test("points to the handler that wrote an unresolvable host name", async () => {
  // The label is too long for a DNS query, so the lookup fails locally.
  const text = render("nginx", `${"x".repeat(64)}.invalid:80;`, named);
  expect(formatProblems(await check("nginx", text))).toContain(
    `use an IP address in the handler that generates ${inFile}`,
  );
});

test("treats a free slot as a generated line", async () => {
  const text = render("haproxy", "s01 127.0.0.1:1 disabled", named);
  const report = formatProblems(await check("haproxy", text, pool, failAt("$file:3")));
  expect(report).toContain(`change ${inSettings}`);
});

test("quotes no line if the validation error is in another file", async () => {
  const text = render("nginx", `${await startHealthyServer()};`, noMarkers);
  const report = formatProblems(await check("nginx", text, {}, failAt("/etc/included.conf:3")));
  expect(report).toContain("/etc/included.conf:3");
  expect(report).not.toContain(inFile);
});

test.for([
  [{}, true],
  [pool, false],
] as const)(
  "advises adding a server only to an unmanaged backend: %o",
  async ([context, advises]) => {
    const report = formatProblems(await check("haproxy", "backend web\n", context));
    expect(report).toContain("it has no servers");
    expect(report.includes('add "server NAME')).toBe(advises);
  },
);

test("advises no manual edit of a handler's empty backend, and suggests the directory if its file is invalid alone", async () => {
  const remedies = { emptyRemedy: "see the handler's log", startRemedy: ["start with -S"] };
  const report = formatProblems(await check("haproxy", "backend web\n", remedies, "exit 2"));
  expect(report).not.toContain('add "server NAME');
  for (const advice of ["see the handler's log", "start with -S", "pass that to -proxy-config"])
    expect(report).toContain(advice);
});

test("refers to the template when it advises a change to a generated file", async () => {
  expect(formatProblems(await check("haproxy", "backend web\n", { isGenerated: true }))).toContain(
    "manage its servers\nthe config file is generated, so make any change to it in the template",
  );
});

/** Returns the findings for a backend or upstream with the given server lines. */
async function checkPoolOf(kind: Kind, ...servers: readonly string[]) {
  const findings = await check(kind, render(kind, servers.join("\nserver "), noMarkers));
  return findings.filter(({ check }) => check === "backend" || check === "pool");
}

test.for([
  ["haproxy", "app unix@/run/app.sock"],
  ["haproxy", "app /run/app.sock"],
  ["haproxy", "app stream+unix@app.sock"],
  ["haproxy", "app stream+/run/app.sock"],
  ["haproxy", "app abns@app"],
  ["haproxy", "app sockpair@5"],
  ["haproxy", "app quic4@127.0.0.1:1"],
  ["nginx", "unix:/run/app.sock;"],
] as const)("%s: skips the server %s and its pool", async ([kind, server]) => {
  expect(summarizeFindings(await checkPoolOf(kind, server))).toEqual([
    "skipped: not checked: not a TCP address",
    "skipped: 1 of 1 server not checked",
  ]);
});

test.for(["ip@", "ipv4@", "tcp4@", "mptcp@", "stream+ipv4@", "stream+"])(
  "connects to an HAProxy server with the prefix %s",
  async (prefix) => {
    const findings = await checkPoolOf("haproxy", `app ${prefix}${await startHealthyServer()}`);
    expect(findings.map(({ result }) => result)).toEqual(["ok", "ok"]);
  },
);

test.for(["*:8080", ":8080", "ipv4@*:8080", "127.0.0.1", "127.0.0.1:+1", "future+127.0.0.1:1"])(
  "skips the HAProxy server at %s, whose destination is unknown",
  async (address) => {
    const findings = await checkPoolOf("haproxy", `app ${address}`);
    expect(findings.map(({ result }) => result)).toEqual(["skipped", "skipped"]);
  },
);

test("reports a closed port beside a Unix socket, but does not report the pool as down", async () => {
  const findings = await checkPoolOf("haproxy", `a 127.0.0.1:${closedPort}`, "b unix@/run/b.sock");
  expect(findings.map(({ result }) => result)).toEqual(["fail", "skipped", "skipped"]);
});
