import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { checkProxy } from "../../src/doctor/balancer/proxy-setup.js";
import { ApplicationProblemCache } from "../../src/doctor/peer-client.js";
import { summarizeFindings, TestDirectory } from "./helpers.js";

test("reports servers as not checked, rather than healthy, once the maximum number of checks is reached", async () => {
  const server = createServer((socket) => socket.on("error", () => {}).write("hello"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const line = `  server 127.0.0.1:${(server.address() as AddressInfo).port};\n`;
  const pools = [250, 10, 3].map((size) => `upstream of${size} {\n${line.repeat(size)}}\n`);
  const dir = new TestDirectory();
  const file = dir.writeFile("nginx.conf", pools.join(""));
  const proxy = { kind: "nginx", binary: dir.writeFile("nginx", "#!/bin/sh\n") } as const;
  const findings = await checkProxy(
    { file, proxy, path: "", checkTimeout: 5_000, pools: [], reloadRemedy: "", emptyCause: "" },
    {
      members: [],
      peers: undefined,
      applications: new ApplicationProblemCache(undefined),
      reservedPorts: new Set(),
    },
  );
  expect(summarizeFindings(findings.filter(({ check }) => check === "pool"))).toEqual([
    "ok: 250 of 250 servers accepting connections",
    "ok: 6 of 10 servers accepting connections; 4 not checked",
    "skipped: too many servers to check; 3 not checked",
  ]);
});
