import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../src/base/random.js";
import { defaultWaitTimeout, timeUntil } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { ConfigWatch } from "./support/config-watch.js";
import { fileAndRuntime } from "./support/file-state.js";
import { reportLine } from "./support/load-record.js";
import { type Deed, planDeeds } from "./support/random-plan.js";
import { size } from "./support/size.js";
import { Stage, webPort } from "./support/stage.js";
import { tell } from "./support/tell.js";

const seed = Number(process.env.SEED ?? 1);
const count = size(30, 500);
const up = ["web1", "web2", "web3"];
const names = Array.from({ length: size(6, 10) }, (_, index) => `web${index + 1}`);

/** After this many actions the test waits until no stopped server is in service. */
const checkpointEvery = 10;

describe.skipIf(missingPrograms("haproxy").length > 0)("random membership changes", () => {
  let stage: Stage;
  const places = new Map<string, string>();
  /** The addresses (`ip:port`) of the web servers that have stopped. */
  const gone = new Set<string>();

  beforeAll(async () => {
    stage = await Stage.open({
      wiring: "built-in",
      patientChecks: true,
      profile: "local",
      // The panic threshold and flap damping have their own tests.
      balancer: { guard: { keep_share: 0 }, damping: false },
    });
  });

  afterAll(() => stage?.end());

  async function perform(deed: Deed): Promise<void> {
    const { kind, node: name } = deed;
    switch (kind) {
      case "join":
      case "join elsewhere": {
        const ip = kind === "join" ? places.get(name) : undefined;
        const own = ip ?? stage.freshIp();
        places.set(name, own);
        gone.delete(`${own}:${webPort}`);
        await stage.add(name, { ip: own });
        break;
      }
      case "leave":
        await stage.remove(name);
        gone.add(`${places.get(name)}:${webPort}`);
        break;
      case "crash": {
        const node = stage.node(name);
        stage.nodes.delete(name);
        await node.kill();
        gone.add(node.address);
        break;
      }
      case "restart agent": {
        const node = stage.node(name);
        await node.agent.kill();
        node.agent = await stage.startAgent(name, node.web.ip);
        break;
      }
      case "weigh":
        await stage.node(name).agent.setTags({ weight: String(deed.weight) });
        break;
      case "maintain":
        await stage.node(name).agent.setTags({ state: "maint" });
        break;
      case "make ready":
        await stage.node(name).agent.setTags({ state: "ready" });
        break;
    }
  }

  test(
    `converges on the expected pool after ${count} joins, leaves, crashes, tag changes and restarts (SEED=${seed})`,
    async () => {
      const random = new SeededRandom(seed);
      const { deeds, nodes } = planDeeds({ names, up, count }, (limit) =>
        randomIntBelow(random, limit),
      );
      const watch = new ConfigWatch(stage.haproxy.place.config);
      for (const name of up) await perform({ kind: "join", node: name });
      await stage.inStep();
      const load = startLoad({
        target: stage.haproxy.target,
        clients: { fresh: 5, kept: 5 },
        rate: 60,
      });
      try {
        for (let at = 0; at < deeds.length; ) {
          const pair = pairAt(deeds, at);
          await Promise.all(pair.map(perform));
          at += pair.length;
          if (at % checkpointEvery < pair.length) await waitUntilStoppedServersAreOut();
        }
        const wanted = [...nodes]
          .filter(([, { maintained, up }]) => up && !maintained)
          .map(([name, { weight }]) => `${places.get(name)}:${webPort} weight ${weight}`)
          .sort();
        let seen: string[] = [];
        const settled = await timeUntil(
          "the pool is what the members are",
          async () => {
            const servers = await stage.haproxy.servers();
            seen = servers
              .filter(({ state }) => state !== "maint")
              .map(
                ({ ip, port, state, weight }) =>
                  `${ip}:${port} ${state === "ready" ? "weight" : state} ${weight}`,
              )
              .sort();
            return seen.join() === wanted.join();
          },
          { last: () => ({ seen, wanted }) },
        );
        const members = await stage.balancer.members();
        const alive = [...members.values()].filter(
          ({ status, tags }) => status === "alive" && tags.role === "web",
        );
        expect(alive.map(({ ip, name }) => `${name} ${ip}`).sort()).toEqual(
          [...nodes]
            .filter(([, { up }]) => up)
            .map(([name]) => `${name} ${places.get(name)}`)
            .sort(),
        );
        await expect
          .poll(
            async () => {
              const { file, runtime } = await fileAndRuntime(stage.haproxy);
              return file.join("\n") === runtime.join("\n") ? "equal" : { file, runtime };
            },
            { timeout: defaultWaitTimeout },
          )
          .toBe("equal");
        tell(`in step ${settled.toFixed(0)} ms after the last deed`);
      } finally {
        await load.stop();
        watch.end();
      }
      const report = load.report();
      tell(`${watch.count} contents of the file; ${reportLine(report)}`);
      expect(watch.faults).toEqual([]);
      // How many changes are coalesced into one write depends on the machine.
      expect(watch.count).toBeGreaterThan(1);
    },
    240_000 + count * 5_000,
  );

  async function waitUntilStoppedServersAreOut(): Promise<void> {
    let stale: string[] = [];
    await timeUntil(
      "no stopped server is ready",
      async () => {
        stale = (await stage.served()).filter((address) => gone.has(address));
        return stale.length === 0;
      },
      { interval: 100, last: () => stale },
    );
  }
});

/** Returns the action at `index`, plus the next one if it targets a different node. */
function pairAt(deeds: readonly Deed[], at: number): Deed[] {
  const pair = deeds.slice(at, at + 2);
  return pair[0]?.node === pair[1]?.node ? pair.slice(0, 1) : pair;
}
