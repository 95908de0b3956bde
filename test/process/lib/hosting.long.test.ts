import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import { expect, test } from "vitest";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { servicePort } from "../../support/system/ports.ts";
import { tempDir } from "../../support/temp-dir.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const library = JSON.stringify(join(root, "dist/bundle/lib/index.js"));
const { version } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

/** Runs a program that prints one JSON value, and returns that value. */
async function runProgram(file: string, ...args: readonly string[]): Promise<unknown> {
  const { stdout } = await promisify(execFile)(process.execPath, [file, ...args]);
  return JSON.parse(stdout);
}

/** Starts two workers in turn with the given options, and prints the outcome of each. */
const clusterProgram = `
import cluster from "node:cluster";
import { once } from "node:events";
import { Agent } from ${library};
if (cluster.isPrimary) {
  const outcomes = [];
  for (const _ of [1, 2]) outcomes.push((await once(cluster.fork(), "message"))[0]);
  console.log(JSON.stringify(outcomes));
  for (const worker of Object.values(cluster.workers)) worker.process.kill();
} else {
  const options = { name: "w" + cluster.worker.id, ...JSON.parse(process.argv[2]) };
  process.send(await Agent.start(options).then(() => "started", (error) => error.code));
}`;

test.for([
  ["rpcAddr", 7_373, "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE"],
  ["httpAddr", 7_380, "GOSSIPD_ERR_ADDRESS_IN_USE"],
  ["dnsAddr", servicePort, "GOSSIPD_ERR_ADDRESS_IN_USE"],
  ["rpcAddr", 0, "started"],
] as const)("a second cluster worker with %s on port %i: %s", async ([option, port, outcome]) => {
  const ip = freshIp();
  const address = `${ip}:${port}`;
  const options = { bind: `${ip}:0`, [option]: option === "rpcAddr" ? address : [address] };
  const file = join(tempDir({ "app.mjs": clusterProgram }), "app.mjs");
  expect(await runProgram(file, JSON.stringify(options))).toEqual(["started", outcome]);
});

/** Uses each feature that loads code or files on demand. */
const bundledProgram = `
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Agent, RpcClient } from ${library};
async function main([ip, directory]) {
  const config = directory + "/proxy.conf";
  const pools = [{ name: "web", members: "role=web", port: 80 }];
  const balancer = { kind: "command", config, template: directory + "/proxy.liquid", reload: ["true"], pools };
  const agent = await Agent.start({
    name: "app", bind: ip + ":${gossipPort}", rpcAddr: ip + ":0", httpAddr: [ip + ":7380"], dnsAddr: [ip + ":0"],
    loadBalancer: { state_dir: directory + "/state", balancers: [balancer] },
  });
  const get = (path) => fetch("http://" + ip + ":7380" + path);
  const statuses = [];
  for (const path of ["/", "/metrics", "/v1/members?name=a.*", "/v1/openapi.json"])
    statuses.push((await get(path)).status);
  const { version } = await (await get("/v1/self")).json();
  const client = await RpcClient.connect({ address: agent.rpcAddress });
  const names = (await client.members()).map(({ name }) => name);
  client.close();
  const web = await Agent.start({ name: "web", bind: ip + ":0", tags: { role: "web" }, join: [ip + ":${gossipPort}"] });
  for (let tries = 0; tries < 600 && !readFileSync(config, "utf8").includes("RENDERED"); tries += 1)
    await setTimeout(100);
  const isRendered = readFileSync(config, "utf8").includes("RENDERED");
  console.log(JSON.stringify({ statuses, version, names, isRendered }));
  await Promise.all([agent.stop(), web.stop()]);
}
main(process.argv.slice(2));`;

test.for([
  ["cjs", "app.cjs"],
  ["esm", "app.mjs"],
] as const)("works in an application that is bundled as %s", async ([format, name]) => {
  const directory = tempDir({ "proxy.conf": "", "proxy.liquid": '{{ "rendered" | upcase }}\n' });
  const outfile = join(directory, name);
  const { warnings } = await build({
    stdin: { contents: bundledProgram, resolveDir: root },
    bundle: true,
    minify: true,
    platform: "node",
    format,
    outfile,
    logLevel: "silent",
  });
  expect(warnings).toEqual([]);
  expect(await runProgram(outfile, freshIp(), directory)).toEqual({
    statuses: [200, 200, 200, 200],
    version,
    names: ["app"],
    isRendered: true,
  });
});
