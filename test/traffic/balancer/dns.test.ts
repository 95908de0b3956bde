import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { encodeQuery } from "../../support/dns/query-helpers.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { ClusterAgent } from "../support/cluster-agent.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Testbed } from "../support/testbed.ts";

/** With `drainsFirst`, members stop only after HAProxy, which polls DNS every second, has removed them. */
const discoveryCases = [
  { by: "DNS, each drained first", wiring: "dns", drainsFirst: true },
  { by: "-lb", wiring: "built-in", drainsFirst: false },
  { by: "DNS, without draining", wiring: "dns", drainsFirst: false },
] as const;

describe.skipIf(missingPrograms("haproxy").length > 0)("HAProxy with DNS service discovery", () => {
  test("applies member weights from DNS and removes a member after it is drained", async () => {
    const testbed = await Testbed.start({ integration: "dns" });
    try {
      await testbed.add("web1");
      const { address } = await testbed.add("web2", { tags: { weight: "50" } });
      await testbed.waitForSync();
      const servers = await testbed.haproxy.servers();
      const weights = servers.filter(({ state }) => state === "ready").map(({ weight }) => weight);
      expect(weights.sort()).toEqual([1, 2]);
      await runMemberCommand(testbed, "drain", "web2");
      const time = await waitUntilRemoved(testbed, [address]);
      printMeasurement(`out of HAProxy's servers ${time.toFixed()} ms after the drain`);
      expect(await testbed.liveServers()).toEqual([testbed.node("web1").address]);
    } finally {
      await testbed.stop();
    }
  });

  test.for(discoveryCases)(
    "tracks joins, drains and crashes via $by",
    async ({ by, drainsFirst, wiring }) => {
      const testbed = await Testbed.start({ integration: wiring, lenientChecks: true });
      try {
        await testbed.addAll(["web1", "web2", "web3"]);
        await testbed.waitForSync();
        const clients = { fresh: 8, kept: 8, post: 4, freshPost: 4 };
        const load = startLoad({ target: testbed.haproxy.target, clients, rate: 200 });
        const lost: Record<string, string> = {};
        let before = 0;
        /**
         * Records the GETs and POSTs lost since the last call. Returns the number of GETs, which
         * HAProxy may retry.
         */
        const recordLosses = (phase: string): number => {
          const now = load.report().lost.slice(before);
          const posts = now.filter(({ client }) => /post/i.test(client)).length;
          before += now.length;
          lost[phase] = `${now.length - posts} GET ${posts} POST`;
          return now.length - posts;
        };
        await testbed.addAll(["web4", "web5"]);
        await testbed.waitForSync();
        expect(recordLosses("joining")).toBe(0);
        const leaving = ["web1", "web2"];
        if (drainsFirst) {
          await Promise.all(leaving.map((name) => runMemberCommand(testbed, "drain", name)));
          await waitUntilRemoved(
            testbed,
            leaving.map((name) => testbed.node(name).address),
          );
        }
        await Promise.all(leaving.map((name) => testbed.remove(name)));
        await testbed.waitForSync();
        expect(recordLosses("draining")).toBe(0);
        const dead = testbed.node("web3");
        testbed.nodes.delete("web3");
        await dead.kill();
        await testbed.waitForSync();
        await load.waitForRequests(100);
        const { total } = await load.stop();
        recordLosses("dying");
        printMeasurement(`${by}: of ${total} requests lost: ${JSON.stringify(lost)}`);
      } finally {
        await testbed.stop();
      }
    },
  );
});

/**
 * A script that sends DNS queries as fast as possible for three seconds and prints the number of
 * responses.
 */
const floodScript = `
const socket = require("node:dgram").createSocket("udp4");
const question = Buffer.from(process.argv[2], "hex");
let answers = 0;
socket.on("message", () => { answers += 1; });
socket.connect(8600, process.argv[1], () => {
  const end = performance.now() + 3000;
  const ask = () => {
    for (let left = 100; left > 0; left -= 1) socket.send(question);
    if (performance.now() < end) setImmediate(ask);
    else setTimeout(() => { console.log(answers); process.exit(); }, 300);
  };
  ask();
});`;

test("an agent under a DNS query flood is not suspected by its peers", async () => {
  const net = freshNet();
  const agents: ClusterAgent[] = [];
  try {
    for (const host of [1, 2, 3]) {
      const ip = net(host);
      const args = [`-dns-addr=${ip}:8600`];
      const join = agents.map(({ gossip }) => gossip).slice(0, 1);
      agents.push(await ClusterAgent.start({ kind: "gossipd", name: `n${host}`, ip, args, join }));
    }
    const queryHex = encodeQuery("A n1.node.gossipd").toString("hex");
    const before = agents.map((agent) => agent.combinedOutput.length);
    const { stdout } = await promisify(execFile)(process.execPath, [
      "-e",
      floodScript,
      net(1),
      queryHex,
    ]);
    printMeasurement(`${Math.round(Number(stdout) / 3)} answers a second, of many more questions`);
    const newOutput = agents.map((agent, index) => agent.combinedOutput.slice(before[index]));
    expect(newOutput.join("").match(/.*suspect.*/gi)).toBeNull();
    expect(Number(stdout)).toBeGreaterThan(0);
  } finally {
    await Promise.all(agents.map((agent) => agent.kill()));
  }
});

function waitUntilRemoved(testbed: Testbed, addresses: readonly string[]): Promise<number> {
  return timeUntil(`HAProxy has removed ${addresses.join(", ")}`, async () =>
    (await testbed.liveServers()).every((served) => !addresses.includes(served)),
  );
}

async function runMemberCommand(
  { balancer }: Testbed,
  command: string,
  name: string,
): Promise<void> {
  const { code, stdout } = await runCli("gossipd", [
    command,
    `-rpc-addr=${balancer.ip}:7373`,
    name,
  ]);
  if (code !== 0) throw new Error(stdout);
}
