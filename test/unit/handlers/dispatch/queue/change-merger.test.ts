import { describe, expect, test } from "vitest";
import {
  createManualPool,
  createPool,
  poolServer,
} from "../../../../support/handlers/virtual-hub.js";

const [a, b, c] = [poolServer("a"), poolServer("b"), poolServer("c")];

const at = (version, server) => ({ ...server, tags: new Map([["version", `${version}`]]) });

/** Passes on several targets before any script can start. */
function deliverAll(site, ...targets) {
  for (const target of targets) site.pool.setTarget(target);
  return site.advance(5_000);
}

/** Makes the scripts succeed, and returns the list to which their events and versions are added. */
function recordVersions(site) {
  const inputs = [];
  site.script = (_line, _script, { kind, members }) =>
    void inputs.push(`${kind} ${members[0].tags.get("version")}`);
  return inputs;
}

describe("a pool's change and its reversal", () => {
  const reversals = [
    { first: "join", target: [a, b, c], runs: ["all member-leave c"] },
    { first: "leave", target: [a], runs: ["all member-leave b", "all member-join b"] },
  ];

  test.for(reversals)("cancel each other if no script has seen the $first", async ({ target }) => {
    const site = await createPool(["all"], [a, b]);
    expect(await deliverAll(site, target, [a, b])).toEqual([]);
  });

  test.for(reversals)(
    "do not cancel if a script has listed the members after the $first",
    async ({ runs, target }) => {
      const site = await createPool(["all"], [a, b]);
      site.pool.setTarget(target);
      site.pool.readRotation();
      expect(await deliverAll(site, [a, b])).toEqual(runs);
    },
  );

  test("do not cancel if another run has had the server in its list", async () => {
    const site = await createPool(["all"], [a, b]);
    expect(await site.deliver([a, c], 0)).toEqual(["all member-leave b"]);
    expect(await site.deliver([a])).toEqual(["all member-leave c"]);
  });

  test("leave an update if the server returns with other tags", async () => {
    const site = await createPool(["all"], [a, b]);
    expect(await deliverAll(site, [a, at(2, b)], [a], [a, at(2, b)])).toEqual([
      "all member-update b",
    ]);
  });

  test.for([
    { first: "join", target: [a, b, c], runs: ["reload member-leave c"] },
    { first: "leave", target: [a], runs: ["reload member-leave b", "reload member-join b"] },
  ])("reach a later handler if an earlier one has started the $first", async ({ runs, target }) => {
    const site = await createPool(["write", "reload"], [a, b]);
    site.script = () => ({ takes: 500 });
    await site.deliver(target, 0);
    expect((await deliverAll(site, [a, b])).filter((run) => run.startsWith("reload"))).toEqual(
      runs,
    );
  });
});

describe("a departure has the tags that the script last saw", () => {
  test("if it replaces several updates", async () => {
    const site = await createPool(["all"], [at(1, a)]);
    const inputs = recordVersions(site);
    await deliverAll(site, [at(2, a)], [at(3, a)], []);
    expect(inputs).toEqual(["member-leave 1"]);
  });

  test.for([
    { result: "ok", version: 2 },
    { result: "failed", version: 1 },
  ])("if it arrives during an update that ends as $result", async ({ result, version }) => {
    const site = await createManualPool(["all"], [at(1, a)]);
    await site.deliver([at(2, a)]);
    await site.deliver([]);
    const inputs = recordVersions(site);
    await site.finish("all", result);
    await site.advance(5_000);
    expect(inputs).toEqual([`member-leave ${version}`]);
  });
});
