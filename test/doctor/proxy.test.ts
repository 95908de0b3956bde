import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { freshIp } from "#harness/loopback.js";
import type { ProxyCheckContext } from "../../src/doctor/balancer/proxy-inspection.js";
import { checkProxy } from "../../src/doctor/balancer/proxy-setup.js";
import { ApplicationProblemCache } from "../../src/doctor/peer-client.js";
import { closedPort } from "../support/ports.js";
import { formatProblems, summarizeFindings, TestDirectory } from "./helpers.js";

async function listen(ip: string): Promise<number> {
  const server = createServer((socket) => socket.on("error", () => {}).write("hello"));
  await once(server.listen(0, ip), "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** Checks an `http` block that contains `text`, with an nginx that runs the shell script `validator`. */
async function checkNginx(text: string, context: Partial<ProxyCheckContext> = {}, validator = "") {
  const dir = new TestDirectory();
  const file = dir.writeFile("nginx.conf", `http { ${text}}\nevents {}\npid nginx.pid;\n`);
  const binary = dir.writeFile("nginx", `#!/bin/sh\nfile=${file}\n${validator}`);
  const defaults = { path: "", checkTimeout: 5_000, pools: [], reloadRemedy: "", emptyCause: "" };
  return await checkProxy(
    { ...defaults, file, proxy: { kind: "nginx", binary }, ...context },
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
  const findings = await checkNginx(pools.join(""));
  expect(summarizeFindings(findings.filter(({ check }) => check === "pool"))).toEqual([
    "ok: 250 of 250 servers accepting connections",
    "ok: 6 of 10 servers accepting connections; 4 not checked",
    "skipped: too many servers to check; 3 not checked",
  ]);
});

// In each case, the server is on line 3.
const inBlock = (line: string) =>
  `upstream web {\n# gossipd begin web\n${line}\n# gossipd end web\n}\n`;
const outsideBlock = (line: string) => `upstream web {\nkeepalive 8;\n${line}\n}\n`;

describe.each([
  ["a member's line in a pool's block", (s) => inBlock(`${s} # web1`), { pools: ["web"] }, true],
  ["a line in a handler's block", inBlock, {}, true],
  ["a line in a generated file", outsideBlock, { isGenerated: true }, true],
  ["a static server in a pool's block", inBlock, { pools: ["web"] }, false],
  ["a line outside the blocks", outsideBlock, {}, false],
] as [string, (line: string) => string, Partial<ProxyCheckContext>, boolean][])(
  "advice for %s",
  (_, render, context, isManaged) => {
    const source = isManaged ? "the template or the server options that generate line 3" : "line 3";
    const diagnose = async (address: string, validator?: string) =>
      formatProblems(await checkNginx(render(`server ${address};`), context, validator));

    test(`corrects a wrong port in ${isManaged ? "the member's tag" : "the file"}`, async () => {
      const ip = freshIp();
      const port = await listen(ip);
      const report = await diagnose(`${ip}:${closedPort}`);
      expect(report.includes(`gossipd tags -set port=${port}`)).toBe(isManaged);
      expect(report.includes(`change port ${closedPort} to ${port} in`)).toBe(!isManaged);
    });

    test(`corrects a wrong address in ${isManaged ? "the member's tag" : "the file"}`, async () => {
      expect(await diagnose(`${freshIp()}:${await listen("127.0.0.1")}`)).toContain(
        isManaged
          ? "set the member's tag lb_addr=127.0.0.1"
          : "use 127.0.0.1 as the server's address",
      );
    });

    test(`corrects an unresolvable host name in ${source}`, async () => {
      // The label is too long for a DNS query, so the lookup fails locally.
      const report = await diagnose(`${"x".repeat(64)}.invalid:80`);
      expect(report).toContain(`use an IP address in ${source} of`);
    });

    test(`corrects a validation error in ${source}`, async () => {
      const validator = 'echo "nginx: [emerg] invalid parameter in $file:3" >&2; exit 1';
      const report = await diagnose(`127.0.0.1:${closedPort}`, validator);
      expect(report).toContain(`check ${source} of`);
    });
  },
);
