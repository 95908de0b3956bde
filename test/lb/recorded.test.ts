import { expect, test } from "vitest";
import { seconds } from "../../src/base/units.js";
import { History } from "./support/history.js";
import { servingBalancer, type VirtualBalancer } from "./support/virtual-balancer.js";

/** Members that never change. They are recorded only when they are not alive. */
const steady = ["web1", "web2", "web3"];

/** Records the balancer's decisions and its changes to the file and the proxy, with timestamps. */
function record(world: VirtualBalancer): string[] {
  const lines: string[] = [];
  const begin = world.host.now();
  const note = (what: string): void => {
    lines.push(`${String(world.host.now() - begin).padStart(7)} ${what}`);
  };
  const { file, proxy } = world;
  const perform = proxy.perform.bind(proxy);
  proxy.perform = async (steps) => {
    for (const { description } of steps) note(`  step ${description}`);
    await perform(steps);
  };
  const reload = proxy.reload.bind(proxy);
  proxy.reload = async (desired, text) => {
    note("  reload");
    await reload(desired, text);
  };
  const written = file.history.push.bind(file.history);
  file.history.push = (text) => {
    note(`  write ${text.split("\n").filter((line) => line.startsWith("server")).length} servers`);
    return written(text);
  };
  let before = "";
  world.onChange = () => {
    const servers = world.status.pools.flatMap((pool) => pool.servers);
    const decided = servers.flatMap(({ desired, ip, node, weight }) =>
      desired === null || (desired.cause === "alive" && steady.includes(node))
        ? []
        : [`${node} ${ip} ${weight} ${desired.admission} ${desired.cause}`],
    );
    const text = decided.join(", ");
    if (text !== before) note(`wants ${text}`);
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
])("a random history matches its recorded snapshot (SEED=$seed)", async ({ seed, runtime }) => {
  const world = await servingBalancer(steady, {}, runtime);
  const lines = record(world);
  const history = new History(world, seed, seconds(60));
  for (let step = 0; step < 80; step += 1) {
    await history.step();
    lines.push(`# ${history.steps.splice(0).join(", ")}`);
  }
  await expect(`${lines.join("\n")}\n`).toMatchFileSnapshot(`recorded/${seed}.txt`);
});
