import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../../src/base/random.ts";
import { defaultWaitTimeout, timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { ConfigWatcher } from "../support/config-watch.ts";
import { readFileAndRuntime } from "../support/file-state.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { type NodeAction, planActions } from "../support/random-plan.ts";
import { quickOrFull } from "../support/size.ts";
import { Testbed, webPort } from "../support/testbed.ts";

const seed = Number(process.env.SEED ?? 1);
const count = quickOrFull(30, 500);
const up = ["web1", "web2", "web3"];
const names = Array.from({ length: quickOrFull(6, 10) }, (_, index) => `web${index + 1}`);

/** After this many actions the test waits until no stopped server is in service. */
const checkpointEvery = 10;

describe.skipIf(missingPrograms("haproxy").length > 0)("random membership changes", () => {
  let testbed: Testbed;
  const ipByName = new Map<string, string>();
  /** The addresses (`ip:port`) of the web servers that have stopped. */
  const stoppedAddresses = new Set<string>();

  beforeAll(async () => {
    testbed = await Testbed.start({
      integration: "built-in",
      lenientChecks: true,
      profile: "local",
      // The panic threshold and flap damping have their own tests.
      balancer: { guard: { keep_share: 0 }, damping: false },
    });
  });

  afterAll(() => testbed?.stop());

  async function perform(action: NodeAction): Promise<void> {
    const { kind, node: name } = action;
    switch (kind) {
      case "join":
      case "join elsewhere": {
        const ip = kind === "join" ? ipByName.get(name) : undefined;
        const nodeIp = ip ?? testbed.allocateIp();
        ipByName.set(name, nodeIp);
        stoppedAddresses.delete(`${nodeIp}:${webPort}`);
        await testbed.add(name, { ip: nodeIp });
        break;
      }
      case "leave":
        await testbed.remove(name);
        stoppedAddresses.add(`${ipByName.get(name)}:${webPort}`);
        break;
      case "crash": {
        const node = testbed.node(name);
        testbed.nodes.delete(name);
        await node.kill();
        stoppedAddresses.add(node.address);
        break;
      }
      case "restart agent": {
        const node = testbed.node(name);
        await node.agent.kill();
        node.agent = await testbed.startAgent(name, node.web.ip);
        break;
      }
      case "weigh":
        await testbed.node(name).agent.setTags({ weight: String(action.weight) });
        break;
      case "maintain":
        await testbed.node(name).agent.setTags({ state: "maint" });
        break;
      case "make ready":
        await testbed.node(name).agent.setTags({ state: "ready" });
        break;
    }
  }

  test(
    `converges on the expected pool after ${count} joins, leaves, crashes, tag changes and restarts (SEED=${seed})`,
    async () => {
      const random = new SeededRandom(seed);
      const { actions, nodes } = planActions({ names, up, count }, (limit) =>
        randomIntBelow(random, limit),
      );
      const watcher = new ConfigWatcher(testbed.haproxy.layout.config);
      for (const name of up) await perform({ kind: "join", node: name });
      await testbed.waitForSync();
      const load = startLoad({
        target: testbed.haproxy.target,
        clients: { fresh: 5, kept: 5 },
        rate: 60,
      });
      try {
        for (let index = 0; index < actions.length;) {
          const batch = nextBatch(actions, index);
          await Promise.all(batch.map(perform));
          index += batch.length;
          if (index % checkpointEvery < batch.length) await waitUntilStoppedServersAreOut();
        }
        const expected = [...nodes]
          .filter(([, { inMaintenance, up }]) => up && !inMaintenance)
          .map(([name, { weight }]) => `${ipByName.get(name)}:${webPort} weight ${weight}`)
          .sort();
        let actual: string[] = [];
        const elapsed = await timeUntil(
          "the pool matches the member list",
          async () => {
            const servers = await testbed.haproxy.servers();
            actual = servers
              .filter(({ state }) => state !== "maint")
              .map(
                ({ ip, port, state, weight }) =>
                  `${ip}:${port} ${state === "ready" ? "weight" : state} ${weight}`,
              )
              .sort();
            return actual.join() === expected.join();
          },
          { last: () => ({ seen: actual, wanted: expected }) },
        );
        const members = await testbed.balancer.members();
        const alive = [...members.values()].filter(
          ({ status, tags }) => status === "alive" && tags.role === "web",
        );
        expect(alive.map(({ ip, name }) => `${name} ${ip}`).sort()).toEqual(
          [...nodes]
            .filter(([, { up }]) => up)
            .map(([name]) => `${name} ${ipByName.get(name)}`)
            .sort(),
        );
        await expect
          .poll(
            async () => {
              const { file, runtime } = await readFileAndRuntime(testbed.haproxy);
              return file.join("\n") === runtime.join("\n") ? "equal" : { file, runtime };
            },
            { timeout: defaultWaitTimeout },
          )
          .toBe("equal");
        printMeasurement(`in sync ${elapsed.toFixed(0)} ms after the last action`);
      } finally {
        await load.stop();
        watcher.stopAndValidate();
      }
      const report = load.report();
      printMeasurement(`${watcher.count} contents of the file; ${formatLoadReport(report)}`);
      expect(watcher.errors).toEqual([]);
      // How many changes are coalesced into one write depends on the machine.
      expect(watcher.count).toBeGreaterThan(1);
    },
    240_000 + count * 5_000,
  );

  async function waitUntilStoppedServersAreOut(): Promise<void> {
    let stale: string[] = [];
    await timeUntil(
      "no stopped server is ready",
      async () => {
        stale = (await testbed.liveServers()).filter((address) => stoppedAddresses.has(address));
        return stale.length === 0;
      },
      { interval: 100, last: () => stale },
    );
  }
});

/** Returns the action at `index`, plus the next one if it targets a different node. */
function nextBatch(actions: readonly NodeAction[], index: number): NodeAction[] {
  const batch = actions.slice(index, index + 2);
  return batch[0]?.node === batch[1]?.node ? batch.slice(0, 1) : batch;
}
