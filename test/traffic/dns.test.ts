import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { freshNet } from "../../src/kit/loopback.js";
import { timeUntil } from "../../src/kit/waiting.js";
import { question } from "../dns/asking.js";
import { runCli } from "../support/agents.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { AgentProcess } from "./support/agent-process.js";
import { full } from "./support/size.js";
import { Stage } from "./support/stage.js";
import { tell } from "./support/tell.js";

/** With `drainsFirst`, members stop only after HAProxy, which polls DNS every second, has removed them. */
const given = { by: "DNS, each drained first", wiring: "dns", drainsFirst: true } as const;
const others = [
  { by: "-lb", wiring: "built-in", drainsFirst: false },
  { by: "DNS, each gone at once", wiring: "dns", drainsFirst: false },
] as const;

describe.skipIf(missingPrograms("haproxy").length > 0)("HAProxy with DNS service discovery", () => {
  test("applies member weights from DNS and removes a member after it is drained", async () => {
    const stage = await Stage.open({ wiring: "dns" });
    try {
      await stage.add("web1");
      const { address } = await stage.add("web2", { tags: { weight: "50" } });
      await stage.inStep();
      const servers = await stage.haproxy.servers();
      const weights = servers.filter(({ state }) => state === "ready").map(({ weight }) => weight);
      expect(weights.sort()).toEqual([100, 50]);
      await order(stage, "drain", "web2");
      const time = await waitUntilRemoved(stage, [address]);
      tell(`out of HAProxy's servers ${time.toFixed()} ms after the drain`);
      expect(await stage.served()).toEqual([stage.node("web1").address]);
    } finally {
      await stage.end();
    }
  });

  test.for([given, ...(full ? others : [])])(
    "tracks joins, drains and crashes via $by",
    async ({ by, drainsFirst, wiring }) => {
      const stage = await Stage.open({ wiring, patientChecks: true });
      try {
        await stage.addAll(["web1", "web2", "web3"]);
        await stage.inStep();
        const clients = { fresh: 8, kept: 8, post: 4, freshPost: 4 };
        const load = startLoad({ target: stage.haproxy.target, clients, rate: 200 });
        const lost: Record<string, string> = {};
        let before = 0;
        /**
         * Records the GETs and POSTs lost since the last call. Returns the number of GETs, which
         * HAProxy may retry.
         */
        const lostBy = (what: string): number => {
          const now = load.report().lost.slice(before);
          const posts = now.filter(({ client }) => /post/i.test(client)).length;
          before += now.length;
          lost[what] = `${now.length - posts} GET ${posts} POST`;
          return now.length - posts;
        };
        await stage.addAll(["web4", "web5"]);
        await stage.inStep();
        expect(lostBy("joining")).toBe(0);
        const leaving = ["web1", "web2"];
        if (drainsFirst) {
          await Promise.all(leaving.map((name) => order(stage, "drain", name)));
          await waitUntilRemoved(
            stage,
            leaving.map((name) => stage.node(name).address),
          );
        }
        await Promise.all(leaving.map((name) => stage.remove(name)));
        await stage.inStep();
        expect(lostBy("draining")).toBe(0);
        const dead = stage.node("web3");
        stage.nodes.delete("web3");
        await dead.kill();
        await stage.inStep();
        await load.more(100);
        const { total } = await load.stop();
        lostBy("dying");
        tell(`${by}: of ${total} requests lost: ${JSON.stringify(lost)}`);
      } finally {
        await stage.end();
      }
    },
  );
});

/**
 * A script that sends DNS queries as fast as possible for three seconds and prints the number of
 * responses.
 */
const flood = `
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
  const agents: AgentProcess[] = [];
  try {
    for (const host of [1, 2, 3]) {
      const ip = net(host);
      const args = [`-dns-addr=${ip}:8600`];
      const join = agents.map(({ gossip }) => gossip).slice(0, 1);
      agents.push(await AgentProcess.start({ kind: "gossipd", name: `n${host}`, ip, args, join }));
    }
    const asked = question("A n1.node.gossipd").toString("hex");
    const before = agents.map((agent) => agent.combinedOutput.length);
    const { stdout } = await promisify(execFile)(process.execPath, ["-e", flood, net(1), asked]);
    tell(`${Math.round(Number(stdout) / 3)} answers a second, of many more questions`);
    const heard = agents.map((agent, index) => agent.combinedOutput.slice(before[index]));
    expect(heard.join("").match(/.*suspect.*/gi)).toBeNull();
    expect(Number(stdout)).toBeGreaterThan(0);
  } finally {
    await Promise.all(agents.map((agent) => agent.kill()));
  }
});

function waitUntilRemoved(stage: Stage, addresses: readonly string[]): Promise<number> {
  return timeUntil(`HAProxy has removed ${addresses.join(", ")}`, async () =>
    (await stage.served()).every((served) => !addresses.includes(served)),
  );
}

async function order({ balancer }: Stage, command: string, name: string): Promise<void> {
  const { code, stdout } = await runCli("gossipd", [
    command,
    `-rpc-addr=${balancer.ip}:7373`,
    name,
  ]);
  if (code !== 0) throw new Error(stdout);
}
