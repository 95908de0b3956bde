import { describe, expect, test } from "vitest";
import { createPool, poolServers, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";

/** Makes the script fail for the lists that `isRejected` selects, and records what it gets. */
function recordLists(site, isRejected = () => true) {
  const lists = { sizes: [], accepted: [] };
  site.script = (_line, _script, { pool }) => {
    const names = pool.map(({ name }) => name);
    lists.sizes.push(names.length);
    if (isRejected(names)) return { result: "failed" };
    lists.accepted = names;
    return {};
  };
  return lists;
}

const toNames = (servers) => servers.map(({ node }) => node).sort();

describe.for(["member-join,member-leave,member-failed=update", "*=update", "state=update"])(
  "the retries of %s",
  (handler) => {
    const four = poolServers(4);

    test.for([
      { source: "the last successful list", create: () => createPool([handler], four) },
      { source: "the saved state", create: () => new VirtualHub([handler], { restored: four }) },
      {
        source: "a restart without state",
        create: () =>
          Object.assign(new VirtualHub([handler], { restored: [] }), { hasRestarted: true }),
      },
    ])("keep the servers of $source, also after a rolling restart", async ({ create }) => {
      const site = await create();
      site.fail(/./);
      await site.deliver(four);
      for (const restarted of four) await site.deliver(four.filter((other) => other !== restarted));
      const lists = recordLists(site);
      await site.deliver(four, 120_000);
      expect(new Set(lists.sizes)).toEqual(new Set([4]));
    });

    test("leave out at most half of the rotation", async () => {
      const site = await createPool([handler]);
      const lists = recordLists(site);
      await site.deliver(poolServers(9), 120_000);
      expect(Math.min(...lists.sizes)).toBe(5);
    });

    test.for([2, 3, 4, 7, 201])(
      "add all of %i new servers but the one that is rejected",
      async (count) => {
        const servers = poolServers(count);
        for (const { node: rejected } of [servers[0], servers[count >> 1], servers.at(-1)]) {
          const site = await createPool([handler]);
          const lists = recordLists(site, (names) => names.includes(rejected));
          await site.deliver(servers, 10_000);
          expect(lists.accepted).toEqual(toNames(servers).filter((name) => name !== rejected));
        }
      },
    );

    test("apply joins and departures long after two servers were rejected", async () => {
      const [old, kept, next, ...rejected] = poolServers(5);
      const site = await createPool([handler], [old, kept]);
      const lists = recordLists(site, (names) => rejected.some(({ node }) => names.includes(node)));
      for (const accepted of [
        [old, kept],
        [old, kept, next],
        [kept, next],
      ]) {
        await site.deliver([...accepted, ...rejected], 2_000);
        expect(site.pool.readProgress().servers).toHaveLength(accepted.length + rejected.length);
        if (accepted.includes(next)) expect(lists.accepted).toEqual(toNames(accepted));
        await site.advance(3_600_000);
      }
    });
  },
);
