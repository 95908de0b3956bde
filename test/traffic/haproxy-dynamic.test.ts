import { expect, test } from "vitest";
import { timeUntil } from "../../src/kit/waiting.js";
import { parseServerLine } from "../../src/lb/haproxy/server-lines.js";
import { missingPrograms } from "../support/programs.js";
import { configFor, desiredOf, Rig } from "./haproxy-rig.js";
import { memberOf, print, running, webServer, withoutLoss } from "./haproxy-stage.js";
import { startLoad } from "./start-load.js";
import { type Haproxy, recommendedConfig } from "./support/haproxy.js";

const real = test.skipIf(missingPrograms("haproxy").length > 0);

const dynamic = { mode: "dynamic" };

/** Returns the given `show stat` columns for each server in the pool. */
async function stats(
  haproxy: Haproxy,
  columns: readonly string[],
): Promise<Readonly<Record<string, readonly string[]>>> {
  const [head = "", ...lines] = (await haproxy.ask("show stat web 4 -1")).trim().split("\n");
  const names = head.slice(2).split(",");
  const rows = lines.map((line) => line.split(","));
  return Object.fromEntries(
    rows.map((cells) => [cells[1], columns.map((name) => cells[names.indexOf(name)] ?? "")]),
  );
}

real("adds and deletes servers under load without a reload or lost requests", async () => {
  const webs = await Promise.all([11, 12, 13, 14, 15].map((host) => webServer(`web${host}`, host)));
  const [one, two, ...others] = webs.map(memberOf);
  if (one === undefined || two === undefined) throw new Error("no servers");
  const haproxy = await running();
  const rig = new Rig(haproxy.place, configFor(haproxy.place, dynamic));
  await rig.settle(desiredOf([one, two]));
  const reloads = rig.reloads;
  await withoutLoss(haproxy, async (load) => {
    for (let round = 0; round < 3; round += 1) {
      for (let count = 1; count <= others.length; count += 1) {
        const began = performance.now();
        await rig.settle(desiredOf([one, two, ...others.slice(0, count)]));
        const name = others[count - 1]?.node ?? "";
        await timeUntil(`${name} answers`, () => load.firstOn(name, began) !== undefined);
      }
      for (let count = others.length - 1; count >= 0; count -= 1) {
        await rig.settle(desiredOf([one, two, ...others.slice(0, count)]));
        const web = webs[2 + count];
        const before = await web?.arrivals();
        await load.more(10);
        expect((await web?.arrivals())?.arrived).toBe(before?.arrived);
      }
    }
  });
  expect(rig.reloads).toBe(reloads);
  const served = await haproxy.servers();
  expect(served.map(({ name }) => name.slice(0, -5)).sort()).toEqual(["web11", "web12"]);
  await haproxy.child.stop();
  await haproxy.run();
  expect((await haproxy.servers()).sort(byName)).toEqual(served.sort(byName));
});

function byName(one: { readonly name: string }, other: { readonly name: string }): number {
  return one.name < other.name ? -1 : 1;
}

real(
  "a dynamically added server has the same checks, weight, id and connection reuse as a static one",
  async () => {
    const [first, added] = [await webServer("web1", 21), await webServer("web2", 22)];
    const haproxy = await running();
    const rig = new Rig(haproxy.place, configFor(haproxy.place, dynamic));
    await rig.settle(desiredOf([memberOf(first)]));
    await rig.proxy.reload(desiredOf([memberOf(first)]), rig.text);
    const weighty = { ...memberOf(added), weight: 30 };
    await rig.settle(desiredOf([memberOf(first), weighty]));
    // With one client, the number of connections does not depend on how many requests overlap.
    const load = startLoad({ target: haproxy.target, clients: { kept: 1 }, rate: 300 });
    await load.more(600);
    await load.stop();
    const all = await stats(haproxy, [
      "check_rise",
      "check_fall",
      "weight",
      "sid",
      "connect",
      "reuse",
    ]);
    const shares = Object.entries(all).map(([name, [rise, fall, weight, id, connect, reuse]]) => {
      const line = rig.text.split("\n").find((text) => text.includes(`server ${name} `)) ?? "";
      expect([rise, fall]).toEqual(["1", "2"]);
      expect(Number(id)).toBe(parseServerLine(line)?.id);
      expect(Number(weight)).toBe(parseServerLine(line)?.weight);
      return Number(reuse) / (Number(reuse) + Number(connect));
    });
    print(
      `connections used again: ${shares.map((share) => `${(100 * share).toFixed(1)} %`).join(", ")}`,
    );
    expect(shares).toHaveLength(2);
    for (const share of shares) expect(share).toBeGreaterThan(0.95);
  },
);

real(
  "deletes a server that was disabled with requests in flight as soon as its connections close",
  async () => {
    const webs = await Promise.all([31, 32].map((host) => webServer(`web${host}`, host)));
    const [stays, goes] = webs.map(memberOf);
    if (stays === undefined || goes === undefined) throw new Error("no servers");
    const haproxy = await running();
    const rig = new Rig(haproxy.place, configFor(haproxy.place, dynamic));
    for (let round = 0; round < 5; round += 1) {
      await rig.settle(desiredOf([stays, goes]));
      const load = startLoad({ target: haproxy.target, clients: { slow: 8 } });
      await load.more(8);
      const before = (await haproxy.servers()).find(
        ({ port, ip }) => ip === goes.ip && port === goes.port,
      );
      // An operator disables the server without draining it, so its in-flight requests keep their
      // connections open.
      await haproxy.ask(`set server web/${before?.name} state maint`);
      const began = performance.now();
      await rig.settle(desiredOf([stays]));
      print(`gone after ${(performance.now() - began).toFixed()} ms`);
      expect((await haproxy.servers()).map(({ ip }) => ip)).toEqual([stays.ip]);
      expect((await load.stop()).losses).toEqual({});
    }
  },
);

real(
  "falls back to a reload for a server option that the runtime API does not support",
  async () => {
    const web = await webServer("web1", 41);
    const haproxy = await running({
      text: (place) =>
        recommendedConfig(place).replace(
          "balance roundrobin",
          "balance roundrobin\n    cookie C insert",
        ),
    });
    const pools = [{ name: "web", members: "role=web", port: 80, server_options: "cookie c1" }];
    const rig = new Rig(haproxy.place, configFor(haproxy.place, { ...dynamic, pools }));
    await rig.settle(desiredOf([]));
    const reloads = rig.reloads;
    await rig.settle(desiredOf([memberOf(web)]));
    expect(rig.reloads).toBe(reloads + 1);
    expect((await haproxy.servers()).map(({ state, up }) => [state, up])).toEqual([
      ["ready", true],
    ]);
  },
);

real("removes leftover slots after switching to dynamic mode", async () => {
  const [one, two] = [await webServer("web1", 51), await webServer("web2", 52)];
  const haproxy = await running();
  await new Rig(haproxy.place).settle(desiredOf([memberOf(one), memberOf(two)]));
  const rig = new Rig(haproxy.place, configFor(haproxy.place, dynamic));
  await withoutLoss(haproxy, async (load) => {
    await rig.settle(desiredOf([memberOf(one), memberOf(two)]));
    await load.more(30);
  });
  const names = (await haproxy.servers()).map(({ name }) => name.slice(0, -5));
  expect(names.sort()).toEqual(["web1", "web2"]);
});
