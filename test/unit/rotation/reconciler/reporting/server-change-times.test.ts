import { expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../../../../src/base/random.ts";
import { ServerChangeTimes } from "../../../../../src/rotation/reconciler/reporting/server-change-times.ts";
import { seeds } from "../../../../support/seeds.ts";

test.for(seeds(3))(
  "dates each server to the last step in which its state differed (SEED=%i)",
  (seed) => {
    const random = new SeededRandom(seed);
    const pick = <T>(...choices: T[]): T => choices[randomIntBelow(random, choices.length)];
    const times = new ServerChangeTimes();
    const servers = [1, 2, 3, 4].map((port) => ({
      identity: { pool: "web", node: `web${port % 3}`, ip: "192.0.2.1", port },
    }));
    let isUnverified = false;
    let isKnown = true;
    for (let step = 0; step < 300; step += 1) {
      const server = pick(...servers);
      const entry = { ...server.identity, weight: pick(1, 2) };
      const admission = pick("ready", "drain");
      server.desired = pick(server.desired, undefined, { ...entry, admission });
      server.live = pick(server.live, undefined, {
        ...entry,
        state: pick("ready", "drain"),
        up: pick(true, false),
      });
      if (step % 7 === 0) isUnverified = pick(true, false);
      if (step % 23 === 0) isKnown = pick(true, false);
      const pools = [
        { name: "web", isUnverified, servers: servers.flatMap((it) => it.desired ?? []) },
      ];
      const reported = servers.flatMap((it) => it.live ?? []);
      times.record(String(step), { desired: { pools }, reported, isKnown });
      for (const each of servers) {
        const { desired, identity, live } = each;
        const state = JSON.stringify([
          desired,
          live,
          isKnown,
          isUnverified && desired?.admission === "ready",
        ]);
        if (state !== each.state) Object.assign(each, { state, since: String(step) });
        expect(times.get(identity)).toBe((desired ?? live) && each.since);
      }
    }
  },
);
