import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { recommendedConfig } from "../../test/traffic/support/haproxy.ts";
import { Testbed } from "../../test/traffic/support/testbed.ts";
import { allocateAddresses, FakeMembers } from "../peers/fake-members.ts";
import { readCpuMillis } from "../peers/proc.ts";
import { median } from "../statistics.ts";

interface IdleCase {
  readonly servers: number;
  /** Size of the unmanaged part of the proxy's config. */
  readonly megabytes: number;
  /** Whether the balancer pings its servers and holds connections to them, which is the default. */
  readonly watchesServers: boolean;
}

const cases: readonly IdleCase[] = [
  { servers: 10, megabytes: 0, watchesServers: true },
  { servers: 1_000, megabytes: 0, watchesServers: true },
  { servers: 10, megabytes: 0, watchesServers: false },
  { servers: 1_000, megabytes: 0, watchesServers: false },
  { servers: 10, megabytes: 10, watchesServers: false },
];

/** Time by which the members' alive messages are no longer being retransmitted. */
const settleMillis = 90_000;
const sampleMillis = 20_000;

/** Measures the idle CPU usage of a balancer's agent. All cases run concurrently. */
export async function benchLbIdle(): Promise<void> {
  const rows = await Promise.all(
    cases.map(async (idleCase) => {
      const { megabytes, servers, watchesServers } = idleCase;
      const percent = (await measure(idleCase)).toFixed(2);
      return `| ${servers} | ${watchesServers ? "on" : "off"} | ${megabytes} | ${percent} |\n`;
    }),
  );
  const head =
    "| Servers | Pings and held connections | Unmanaged config, MB | CPU, % of a core |\n" +
    "| ---: | --- | ---: | ---: |\n";
  process.stdout.write(head + rows.join(""));
}

async function measure({ megabytes, servers, watchesServers }: IdleCase): Promise<number> {
  const testbed = await Testbed.start({
    integration: "built-in",
    args: watchesServers ? [] : ["-disable-server-pings", "-disable-server-connections"],
    renderConfig: (layout) =>
      recommendedConfig(layout).replace("inter 1s", "inter 30s") + renderFillerBackend(megabytes),
  });
  const ips = allocateAddresses(servers);
  const fakeMembers = new FakeMembers(ips, servers);
  try {
    await fakeMembers.open();
    await fakeMembers.openServices();
    await fakeMembers.pushTo(testbed.balancer.ip);
    const isServed = async (): Promise<boolean> => (await testbed.liveServers()).length === servers;
    await eventually(`${servers} servers are in service`, isServed, {
      timeout: 180_000,
      interval: 500,
    });
    await pause(settleMillis);
    const { pid } = testbed.balancer;
    const cpuPercents: number[] = [];
    while (cpuPercents.length < 5) {
      const before = readCpuMillis(pid);
      await pause(sampleMillis);
      cpuPercents.push((100 * (readCpuMillis(pid) - before)) / sampleMillis);
    }
    return median(cpuPercents);
  } finally {
    await testbed.stop();
    fakeMembers.close();
  }
}

/** Returns an unmanaged backend of the given size, made of 100-byte lines. */
function renderFillerBackend(megabytes: number): string {
  const rule = (index: number): string => `    http-request set-header x-${index} `.padEnd(99, "a");
  const lines = Array.from({ length: megabytes * 10_000 }, (_, index) => rule(index));
  return `\nbackend others\n${lines.join("\n")}\n`;
}
