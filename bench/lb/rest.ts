import { createServer } from "node:http";
import { freshNet } from "#kit/loopback.js";
import { eventually, pause } from "#kit/waiting.js";
import { recommendedConfig } from "#traffic/haproxy.js";
import { Testbed, webPort } from "#traffic/stage.js";
import { Crowd } from "../peers/crowd.js";
import { cpuOf } from "../peers/proc.js";
import { median } from "../peers/statistics.js";

const cases = [
  { servers: 3, megabytes: 0 },
  { servers: 1_000, megabytes: 0 },
  { servers: 3, megabytes: 1 },
  { servers: 3, megabytes: 10 },
];

/** Time by which the members' alive messages are no longer being retransmitted. */
const settleMillis = 90_000;
const sampleMillis = 20_000;

/** Measures the idle CPU usage of a balancer's agent. All cases run concurrently. */
export async function benchRest(): Promise<void> {
  const rows = await Promise.all(
    cases.map(async ({ megabytes, servers }) => {
      const percent = await measure(servers, megabytes);
      return `| ${servers} | ${megabytes} | ${percent.toFixed(2)} |\n`;
    }),
  );
  const head = "| servers | MB of other lines | % of a core |\n| ---: | ---: | ---: |\n";
  process.stdout.write(head + rows.join(""));
}

async function measure(servers: number, megabytes: number): Promise<number> {
  const stage = await Testbed.start({
    integration: "built-in",
    renderConfig: (place) =>
      recommendedConfig(place).replace("inter 1s", "inter 30s") + rules(megabytes),
  });
  const ips = addresses(servers);
  const crowd = new Crowd(ips, servers);
  const services = ips.map((ip) => createServer((_, answer) => answer.end()).listen(webPort, ip));
  try {
    await crowd.open();
    await crowd.enter(stage.balancer.ip);
    const isServed = async (): Promise<boolean> => (await stage.liveServers()).length === servers;
    await eventually(`${servers} are served`, isServed, { timeout: 180_000, interval: 500 });
    await pause(settleMillis);
    const { pid } = stage.balancer;
    const shares: number[] = [];
    while (shares.length < 5) {
      const before = cpuOf(pid);
      await pause(sampleMillis);
      shares.push((100 * (cpuOf(pid) - before)) / sampleMillis);
    }
    return median(shares);
  } finally {
    await stage.stop();
    for (const one of [crowd, ...services]) one.close();
  }
}

function addresses(count: number): string[] {
  const nets = Array.from({ length: Math.ceil(count / 250) }, freshNet);
  return nets
    .flatMap((net) => Array.from({ length: 250 }, (_, host) => net(host + 1)))
    .slice(0, count);
}

/** Returns an unmanaged backend of the given size, made of 100-byte lines. */
function rules(megabytes: number): string {
  const rule = (index: number): string => `    http-request set-header x-${index} `.padEnd(99, "a");
  const lines = Array.from({ length: megabytes * 10_000 }, (_, index) => rule(index));
  return `\nbackend others\n${lines.join("\n")}\n`;
}
