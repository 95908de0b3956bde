import { expect, test } from "vitest";
import { History } from "../../support/lb/history.ts";
import { createChaosProfile } from "../../support/lb/history-profiles.ts";
import type { VirtualBalancer } from "../../support/lb/virtual-balancer.ts";

/** Records the balancer's decisions and its changes to the file and the proxy, with timestamps. */
function record(harness: VirtualBalancer): string[] {
  // The initial members never change, and are recorded only when they are not alive.
  const stableMembers = [...harness.members.keys()];
  const lines: string[] = [];
  const startedAt = harness.host.now();
  const append = (entry: string): void => {
    lines.push(`${String(harness.host.now() - startedAt).padStart(7)} ${entry}`);
  };
  const { file, proxy } = harness;
  const perform = proxy.perform.bind(proxy);
  proxy.perform = async (steps) => {
    for (const { description } of steps) append(`  step ${description}`);
    await perform(steps);
  };
  const reload = proxy.reload.bind(proxy);
  proxy.reload = async (desired, text) => {
    append("  reload");
    await reload(desired, text);
  };
  const pushHistory = file.history.push.bind(file.history);
  file.history.push = (text) => {
    append(
      `  write ${text.split("\n").filter((line) => line.startsWith("server")).length} servers`,
    );
    return pushHistory(text);
  };
  let before = "";
  harness.onChange = () => {
    const servers = harness.status.pools.flatMap((pool) => pool.servers);
    const decided = servers.flatMap(({ desired, ip, node, weight }) =>
      desired === null || (desired.cause === "alive" && stableMembers.includes(node))
        ? []
        : [`${node} ${ip} ${weight} ${desired.admission} ${desired.cause}`],
    );
    const text = decided.join(", ");
    if (text !== before) append(`wants ${text}`);
    before = text;
  };
  return lines;
}

/**
 * A change to these snapshots is a change in balancer behaviour and must be explained in its
 * commit.
 */
test.for([
  { seed: 1, runtime: true },
  { seed: 2, runtime: true },
  { seed: 3, runtime: false },
])(
  "the balancer's actions in a seeded chaos scenario match the snapshot file (SEED=$seed)",
  async ({ seed, runtime }) => {
    const history = await History.start(createChaosProfile(runtime), seed);
    const lines = record(history.world.harness);
    for (let step = 0; step < 80; step += 1) {
      const description = await history.step();
      lines.push(`# ${description}`);
    }
    await expect(`${lines.join("\n")}\n`).toMatchFileSnapshot(`recorded/${seed}.txt`);
  },
);
