import { expect, test } from "vitest";
import type { DesiredServer } from "../../../../src/rotation/model/desired-state.ts";
import { scalePoolWeights, type WeightContext } from "../../../../src/rotation/model/weights.ts";

/** A weight tag, the options that a member inherited, or null for a member that has neither. */
type MemberSpec = number | string | null;

function scale(
  members: readonly MemberSpec[],
  overrides: Partial<WeightContext> = {},
  edit = (server: DesiredServer, _index: number): DesiredServer | [] => server,
) {
  const context: WeightContext = {
    settings: { weight: undefined, weightTag: "weight" },
    implicitWeight: 1,
    neighbourWeights: [],
    maxWeight: 256,
    parseWeight: (options) => (options === "" ? undefined : Number(options.split(" ")[1])),
    ...overrides,
  };
  const servers = members.map(
    (spec, index): DesiredServer => ({
      ...{ node: `web${index}`, ip: `10.0.0.${index}`, port: 80 },
      ...{ admission: "ready", cause: "alive" },
      weight: typeof spec === "number" ? spec : (context.settings.weight ?? 100),
      tags: new Map(typeof spec === "number" ? [["weight", `${spec}`]] : []),
      ...(typeof spec === "string" ? { inheritedOptions: spec } : {}),
    }),
  );
  const handWrittenOptions = members.filter((spec) => typeof spec === "string");
  return scalePoolWeights(
    { name: "web", servers: servers.flatMap(edit), handWrittenOptions },
    context,
  );
}

test.each<[string, MemberSpec[], Partial<WeightContext>, number[]]>([
  ["members without tags", [null, null], {}, [1, 1]],
  ["a default-server weight", [null, 50], { implicitWeight: 10 }, [10, 5]],
  ["a tag above the default", [null, 200], {}, [1, 2]],
  ["a canary", [null, null, 5], {}, [20, 20, 1]],
  ["a tag of 0", [null, 0], {}, [1, 0]],
  ["only tagged members", [100, 50], {}, [100, 50]],
  ["a pool weight", [null, 10], { settings: { weight: 30, weightTag: "weight" } }, [30, 10]],
  ["a pool weight of 100", [null], { settings: { weight: 100, weightTag: "weight" } }, [100]],
  ["neighbours of weight 100", [null], { neighbourWeights: [100, 100] }, [100]],
  ["a neighbour without a weight", [null], { neighbourWeights: [100, 1] }, [1]],
  ["a product above the maximum", [null, 150], { implicitWeight: 200 }, [2, 3]],
  ["a tag close to the default", [null, 99], {}, [1, 1]],
  ["a tag close to a third", [null, 33], {}, [3, 1]],
  ["a ratio that a small factor makes exact", [null, 90], {}, [10, 9]],
  ["inherited weights", ["weight 3", "", null], {}, [3, 1, 1]],
  ["a weight that all replaced lines share", ["weight 10", "weight 10", null], {}, [10, 10, 10]],
  ["ratios that cannot be exact", ["weight 256", "", 1], {}, [256, 1, 1]],
])("scales the weights of a pool with %s", (_, members, context, expected) => {
  expect(scale(members, context).pool.servers.map(({ weight }) => weight)).toEqual(expected);
});

test.each([
  [1, [1, 1]],
  [20, [20, 2]],
])("keeps the weight %i of other members while one is disputed", (implicitWeight, expected) => {
  const { pool } = scale([null, null], { implicitWeight }, (server, index) =>
    index === 1 ? { ...server, cause: "disputed", weight: 10 } : server,
  );
  expect(pool.servers.map(({ weight }) => weight)).toEqual(expected);
});

test("converts live weights back to the nominal scale", () => {
  const { pool, toNominalWeight } = scale(["weight 3", "", 50]);
  expect(pool.servers.map(toNominalWeight)).toEqual([100, 100, 50]);
  expect(toNominalWeight({ node: "web1", ip: "10.0.0.1", port: 80, weight: 4 })).toBe(200);
});

test("keeps the weight of a new member when an adopted member leaves", () => {
  const { pool } = scale(["", "weight 2", null], {}, (server, index) =>
    index === 0 ? [] : server,
  );
  expect(pool.servers.map(({ weight }) => weight)).toEqual([2, 1]);
});
