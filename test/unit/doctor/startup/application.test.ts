import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { networkInterfaces } from "node:os";
import { expect, onTestFinished, test } from "vitest";
import { checkApplication, dropForeignPid } from "../../../../src/doctor/startup/application.ts";
import { parsePortTag } from "../../../../src/doctor/startup/application-ports.ts";
import type { ApplicationStatus } from "../../../../src/observe/agent-setup.ts";
import { parseTestIp } from "../../../support/agent/loopback-member.ts";
import { freshIp } from "../../../support/harness/loopback.ts";
import { closedPort, servicePort } from "../../../support/system/ports.ts";
import { createSearchPath, formatProblems, summarizeFindings, TestDirectory } from "../helpers.ts";

const exitedState: ApplicationStatus = {
  command: ["/bin/sleep"],
  folder: "/",
  phase: "waiting",
  pid: null,
  restart: "always",
  restarts: 3,
  lastEnd: "exit status 1",
  nextStart: 3_200,
  checks: [],
  isReady: false,
  complaint: null,
};

interface Addresses {
  readonly advertised: string;
  readonly lbAddr?: string;
  readonly otherTags?: Readonly<Record<string, string>>;
}

/** An address that this host does not have. */
const externalIp = "203.0.113.77";
const behindNat: Addresses = { advertised: externalIp };

async function runCheck(
  overrides: Partial<ApplicationStatus>,
  port?: number,
  { advertised, lbAddr, otherTags = {} }: Addresses = { advertised: "127.0.0.1" },
) {
  const tags = new Map(Object.entries(otherTags));
  if (port !== undefined) tags.set("port", String(port));
  if (lbAddr !== undefined) tags.set("lb_addr", lbAddr);
  const member = { address: { ip: parseTestIp(advertised), port: 7_946 }, tags };
  return await checkApplication({ ...exitedState, ...overrides }, createSearchPath(), member);
}

/** Spawns a process that listens on a free port, and returns that port. */
async function spawnListener(
  host = "0.0.0.0",
  prelude = "",
  ipv6Only = false,
): Promise<{ child: ChildProcess; port: number }> {
  const script = `require("net").createServer().listen({ port: 0, host: "${host}", ipv6Only: ${ipv6Only} }, function () { console.log(this.address().port) })`;
  const child = spawn(process.execPath, ["-e", prelude + script], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  onTestFinished(() => void child.kill());
  const [output] = (await once(child.stdout as NodeJS.ReadableStream, "data")) as [Buffer];
  return { child, port: Number(output) };
}

const tcpCheck = (port: number) => ({ kind: "tcp" as const, target: `127.0.0.1:${port}` });

test("lists a missing executable first, followed by the application's exit status and restart delay", async () => {
  const dir = new TestDirectory();
  const findings = await runCheck({ command: [`${dir.path}/bin/server`, "--port", "80"] });
  expect(summarizeFindings(findings)).toEqual([
    "fail: file does not exist",
    "warn: not running: exit status 1, restarted 3 times; it will be restarted in 4s",
  ]);
});

test("reports an exited application as a failure even if all of its files exist", async () => {
  const report = formatProblems(await runCheck({ lastEnd: "ended by SIGKILL" }));
  expect(report).toContain("not running: ended by SIGKILL");
  expect(report).toContain("exceeding its memory limit");
  expect(formatProblems(await runCheck({ phase: "ended" }))).toContain("it will not be restarted");
});

test("suggests copying node2.yaml to the missing config path when the command has the argument node2", async () => {
  const dir = new TestDirectory();
  for (const node of ["node1", "node2", "node3"]) dir.writeFile(`config/${node}.yaml`, "");
  const config = `${dir.path}/config/cache_config.yaml`;
  const command = ["/bin/sleep", "--config", config, "--node-id", "node2"];
  const report = formatProblems(await runCheck({ command }));
  expect(report).toContain(`cp ${dir.path}/config/node2.yaml ${config}`);
});

test("checks the program inside a sh -c command", async () => {
  const command = ["/bin/sh", "-c", "exec /nowhere/at/all --x"];
  expect(formatProblems(await runCheck({ command }))).toContain("program /nowhere/at/all");
});

test("reports a port mismatch with the config line or argument that causes it", async () => {
  const dir = new TestDirectory();
  const { child, port } = await spawnListener();
  const expectedPort = closedPort;
  const config = dir.writeFile("a.yaml", `# cache\nlisten_port: ${port}\n`, 0o644);
  const state = {
    command: ["/bin/sleep", "--config", config],
    phase: "running" as const,
    pid: child.pid ?? null,
    lastEnd: null,
    nextStart: null,
    checks: [tcpCheck(expectedPort)],
  };
  const report = formatProblems(await runCheck(state, expectedPort));
  expect(report).toContain(
    `listening on port ${port}, but the readiness check -check-tcp 127.0.0.1:${expectedPort} and the member's tag port=${expectedPort} expect port ${expectedPort}`,
  );
  expect(report).toContain(`line 2 of ${config} contains "listen_port: ${port}"`);
  expect(report).toContain(`sed -i '2s/${port}/${expectedPort}/' ${config}`);
  expect(report).toContain(`kill ${child.pid}`);
  const withoutRestart = formatProblems(await runCheck({ ...state, restart: "no" }, expectedPort));
  expect(withoutRestart).not.toContain(`kill ${child.pid}`);
  expect(withoutRestart).toContain(
    'restart "gossipd run", or the service or container that runs it',
  );
  const portInArgs = { ...state, command: ["/bin/sleep", "--port", String(port)] };
  expect(formatProblems(await runCheck(portInArgs, expectedPort))).toContain(
    `the command line contains "--port ${port}"\nchange ${port} to ${expectedPort} in the command line`,
  );
});

test.for([
  ["tcp", "127.0.0.1:PORT", { isReady: true }],
  ["http", "https://[::1]:PORT/health", { isReady: true }],
  ["http", "http://web1:PORT/", { isDegraded: true }],
])(
  "first suggests correcting the port tag if the %s check %s passes (%j)",
  async ([kind, target, readiness]) => {
    const { child, port } = await spawnListener();
    const checks = [{ kind, target: target.replace("PORT", port) }];
    const [finding] = await runCheck(
      { phase: "running", pid: child.pid, checks, ...readiness },
      closedPort,
    );
    expect([finding.result, finding.remedy[0]]).toEqual(["fail", `gossipd tags -set port=${port}`]);
  },
);

test("does not assume that the checked port serves requests if the application has another", async () => {
  const { child, port } = await spawnListener("0.0.0.0", "net.createServer().listen(0);");
  const state = { phase: "running", pid: child.pid, checks: [tcpCheck(port)], isReady: true };
  const [{ remedy }] = await runCheck(state, closedPort);
  expect(remedy[0]).toContain(`if port ${port} also serves the requests`);
});

test.for(["http", "https"])("accepts a private port for a slow %s check", async (scheme) => {
  const ip = freshIp();
  const { child, port } = await spawnListener(
    "127.0.0.1",
    `net.createServer().listen(${servicePort}, "${ip}");`,
  );
  const checks = [{ kind: "http", target: `${scheme}://127.0.0.1:${port}/` }];
  const state = { phase: "running", pid: child.pid, checks, isDegraded: true, complaint: "late" };
  expect(summarizeFindings(await runCheck(state, servicePort, { advertised: ip }))).toEqual([
    "warn: running but slow: late",
  ]);
});

test("does not expect the application to listen on the port of an HTTPS check", async () => {
  const { child, port } = await spawnListener();
  const checks = [{ kind: "http", target: `https://127.0.0.1:${closedPort}/` }];
  const state = { phase: "running", pid: child.pid, checks, complaint: "status 503" };
  expect(summarizeFindings(await runCheck(state, port))).toEqual([
    "fail: running but not ready: status 503",
  ]);
});

test("names the address of an application that a check on loopback cannot reach, unless a sidecar listens there", async () => {
  const ip = freshIp();
  const sidecar = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  onTestFinished(() => void sidecar.close());
  await once(sidecar, "listening");
  const { port } = sidecar.address();
  const { child } = await spawnListener(ip, `net.createServer().listen(${port}, "${ip}");`);
  const state = { phase: "running", pid: child.pid, checks: [tcpCheck(port)], complaint: "failed" };
  expect(summarizeFindings(await runCheck(state, port, { advertised: ip }))).toEqual([
    "fail: running but not ready: failed",
  ]);

  await once(sidecar.close(), "close");
  const report = formatProblems(await runCheck(state, port, { advertised: ip }));
  expect(report).toContain(`listening on port ${port} on ${ip} only`);
  expect(report).toContain("HOSTNAME=0.0.0.0");
  expect(report).toContain(`use ${ip}:${port} in the readiness check`);
});

test("reports an application on another loopback address, and does not suggest that address", async () => {
  const { child, port } = await spawnListener(freshIp());
  const state = { phase: "running", pid: child.pid, checks: [tcpCheck(port)], complaint: "failed" };
  const report = formatProblems(await runCheck(state, port));
  expect(report).toContain(`listening on port ${port} on loopback only`);
  expect(report).not.toContain("in the readiness check");
});

test("does not suggest a port on loopback for the port tag", async () => {
  const { child, port } = await spawnListener("127.0.0.1");
  const state = { phase: "running", pid: child.pid, checks: [tcpCheck(port)], isReady: true };
  const report = formatProblems(await runCheck(state, closedPort, { advertised: freshIp() }));
  expect(report).toContain("it listens on loopback only");
  expect(report).not.toContain("-set port=");
});

test.for([
  [{ advertised: "127.0.0.1" }, "ok"],
  [{ advertised: externalIp, lbAddr: "127.0.0.1" }, "warn"],
])(
  "with %j, an application that listens only on 127.0.0.1 gets %s",
  async ([addresses, result]) => {
    const { child, port } = await spawnListener("127.0.0.1");
    const ready = { phase: "running", pid: child.pid, isReady: true };
    const [finding] = await runCheck(ready, port, addresses);
    expect(finding.result).toBe(result);
  },
);

test("reports an application that listens only on 127.0.0.1 or on no port, also behind NAT", async () => {
  const { child, port } = await spawnListener("127.0.0.1");
  const running = { phase: "running" as const, pid: child.pid ?? null };
  const elsewhere = { advertised: "127.0.0.2" };
  expect(formatProblems(await runCheck(running, port, elsewhere))).toContain("on loopback only");
  expect(formatProblems(await runCheck(running, closedPort, behindNat))).toContain(
    `port ${port} on loopback only`,
  );
  const sleeper = spawn("/bin/sleep", ["60"]);
  onTestFinished(() => void sleeper.kill());
  const nowhere = await runCheck({ phase: "running", pid: sleeper.pid ?? null }, 80);
  expect(formatProblems(nowhere)).toContain(
    "running but not listening on any port; the member's tag port=80",
  );
  expect(await runCheck({ phase: "running", pid: sleeper.pid ?? null }, 80, behindNat)).toEqual(
    nowhere,
  );
});

test.for([
  [{ advertised: "127.0.0.1" }, ["fail"]],
  [{ advertised: externalIp, lbAddr: "127.0.0.1" }, ["fail"]],
  [{ advertised: externalIp }, ["skipped", "ok"]],
  [{ advertised: "127.0.0.1", lbAddr: externalIp }, ["skipped", "ok"]],
] as const)(
  "with %j, a port tag that has no local listener gives %j",
  async ([addresses, results]) => {
    const { child } = await spawnListener();
    const ready = { phase: "running" as const, pid: child.pid ?? null, isReady: true };
    const findings = await runCheck(ready, closedPort, addresses);
    expect(findings.map(({ result }) => result)).toEqual(results);
  },
);

test("behind NAT, warns if the tag's port is on loopback although another listener is not", async () => {
  const { child, port } = await spawnListener("127.0.0.1", "net.createServer().listen(0);");
  const ready = { phase: "running", pid: child.pid, isReady: true };
  expect(summarizeFindings(await runCheck(ready, port, behindNat))).toContain(
    `warn: listening on port ${port}, which the port tag names, on loopback only`,
  );
});

test("behind NAT, suggests the application's port for the readiness check but not for the tag", async () => {
  const { child, port } = await spawnListener();
  const state = {
    phase: "running" as const,
    pid: child.pid ?? null,
    checks: [tcpCheck(closedPort)],
  };
  const report = formatProblems(await runCheck(state, closedPort, behindNat));
  expect(report).toContain(`use ${port} in the readiness check`);
  expect(report).not.toContain("-set port");
});

const hasIpv6Loopback = Object.values(networkInterfaces())
  .flat()
  .some((it) => it?.address === "::1");

test.runIf(hasIpv6Loopback).for([
  ["0.0.0.0", false, "::1", /on IPv4 only, but .* IPv6 address ::1\n.*to :: /s],
  ["::", true, "127.0.0.1", /on IPv6 only, but .* IPv4 address 127.0.0.1\n.*to 0\.0\.0\.0/s],
  ["::", false, "127.0.0.1", /^$/],
  ["::", true, "::1", /^$/],
  ["::1", false, "::1", /^$/],
  ["0.0.0.0", false, "2001:db8::77", /^$/],
  ["127.0.0.1", false, "::1", /loopback only.*bind the application to :: or/s],
  ["127.0.0.1", false, "2001:db8::77", /loopback only.*bind the application to :: or/s],
] as const)(
  "compares the family of a listener on %s (IPv6 only: %s) with the service address %s",
  async ([host, ipv6Only, lbAddr, expected]) => {
    const { child, port } = await spawnListener(host, "", ipv6Only);
    const ready = { phase: "running" as const, pid: child.pid ?? null, isReady: true };
    const findings = await runCheck(ready, port, { advertised: "127.0.0.1", lbAddr });
    expect(formatProblems(findings)).toMatch(expected);
  },
);

test.runIf(hasIpv6Loopback).for(["a sidecar listens on IPv6", "a tag has an IPv4 address"])(
  "accepts an IPv4 listener of an IPv6 member if %s",
  async (reason) => {
    const { child, port } = await spawnListener();
    const hasSidecar = reason.includes("sidecar");
    if (hasSidecar) {
      const sidecar = createServer((socket) => socket.destroy()).listen(port, "::1");
      onTestFinished(() => void sidecar.close());
      await once(sidecar, "listening");
    }
    const ready = { phase: "running" as const, pid: child.pid ?? null, isReady: true };
    const otherTags = hasSidecar ? {} : { private_ip: "192.0.2.7" };
    const findings = await runCheck(ready, port, { advertised: "::1", otherTags });
    expect(formatProblems(findings)).toBe("");
  },
);

test.for([
  [61_500, ["warn: restarted 3 times since the agent started; last exit 1m2s ago: exit status 1"]],
  [3_600_000, []],
  [undefined, []],
] as const)("for a ready application that exited %s ms ago, adds %j", async ([age, warnings]) => {
  const findings = await runCheck({ phase: "running", isReady: true, lastEndAge: age });
  expect(summarizeFindings(findings)).toEqual(["ok: running", ...warnings]);
});

test("advises exempting the checked path from a rate limit after a 429", async () => {
  const findings = await runCheck({ phase: "running", complaint: "rejected", httpStatus: 429 });
  expect(findings).toMatchObject([{ result: "fail" }]);
  expect(formatProblems(findings)).toContain("exempt the checked path");
});

test("ignores the application's PID if the process with the agent's PID lacks the gossip port", async () => {
  const { child, port } = await spawnListener();
  const pid = child.pid ?? 0;
  const state = { ...exitedState, pid };
  expect((await dropForeignPid(state, { pid, bound: `0.0.0.0:${port}` })).pid).toBe(pid);
  expect((await dropForeignPid(state, { pid, bound: `0.0.0.0:${closedPort}` })).pid).toBeNull();
});

test("reports a failing readiness check with its error, and a check that has not run yet as skipped", async () => {
  const { child, port } = await spawnListener();
  const running = { phase: "running" as const, pid: child.pid ?? null };
  const http = { kind: "http" as const, target: `http://127.0.0.1:${port}/health` };
  const complaint = `${http.target}: status 500`;
  expect(formatProblems(await runCheck({ ...running, checks: [http], complaint }))).toContain(
    `running but not ready: ${complaint}`,
  );
  expect(summarizeFindings(await runCheck({ ...running, checks: [tcpCheck(port)] }))).toEqual([
    `skipped: running; -check-tcp 127.0.0.1:${port} has not been checked yet`,
  ]);
});

test("downgrades a missing path to a warning while the application is ready", async () => {
  const { child, port } = await spawnListener();
  const command = ["/bin/sleep", "--data-dir", "/nowhere/at/all"];
  const findings = await runCheck(
    { phase: "running", pid: child.pid ?? null, command, isReady: true },
    port,
  );
  expect(summarizeFindings(findings)).toEqual(["warn: directory does not exist", "ok: running"]);
});

test.for([
  ["8081", 8081],
  ["0", undefined],
  ["65536", undefined],
  ["80x", undefined],
  [undefined, undefined],
] as const)("parses the tag port=%s as %s", ([text, port]) => {
  expect(parsePortTag(text)).toBe(port);
});
