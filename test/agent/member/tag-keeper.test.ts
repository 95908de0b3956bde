import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { LocalTags } from "../../../src/agent/member/tag-keeper.js";
import { OperatorError } from "../../../src/base/errors.js";
import { startMember } from "../loopback-member.js";
import { tempDir } from "../temp-dir.js";

type Pairs = Readonly<Record<string, string>>;

/** Starts a member with the tag role=web, a tags file and the given default tags. */
async function keeper(beneath: Pairs = {}, initial: Pairs = {}) {
  const configured = new Map(Object.entries({ role: "web", ...initial }));
  const { driver, serf } = await startMember("a", "127.0.0.1", { tags: configured });
  const file = join(tempDir(), "tags.json");
  const tags = new LocalTags({
    serf,
    driver,
    protocol: 5,
    file,
    configured,
    defaults: new Map(Object.entries(beneath)),
    initial: serf.local.tags,
  });
  return {
    tags,
    change: (set: Pairs, ...remove: string[]) => tags.update(new Map(Object.entries(set)), remove),
    underlie: (set: Pairs) => tags.setDefaults(new Map(Object.entries(set))),
    cover: (set: Pairs) => tags.setTransient(new Map(Object.entries(set))),
    /** Returns the advertised tags and the content of the tags file. */
    now: () => ({
      told: Object.fromEntries(serf.local.tags),
      kept: existsSync(file) ? (JSON.parse(readFileSync(file, "utf8")) as Pairs) : undefined,
    }),
  };
}

describe("transient tags", () => {
  test("advertises transient tags without writing them to the tags file", async () => {
    const { change, cover, now } = await keeper();
    await cover({ state: "draining", balancer: "edge" });
    expect(now()).toEqual({
      told: { role: "web", state: "draining", balancer: "edge" },
      kept: undefined,
    });
    await change({ zone: "b" });
    expect(now()).toEqual({
      told: { role: "web", zone: "b", state: "draining", balancer: "edge" },
      kept: { role: "web", zone: "b" },
    });
  });

  test("overrides a persistent tag with a transient one and restores it on removal", async () => {
    const { change, cover, now } = await keeper();
    await change({ state: "starting" });
    await cover({ state: "draining" });
    expect(now()).toEqual({
      told: { role: "web", state: "draining" },
      kept: { role: "web", state: "starting" },
    });
    await cover({ state: "" });
    expect(now().told).toEqual({ role: "web", state: "starting" });
    await cover({ state: "" });
  });

  test.for<{ set: Pairs; remove: string[]; told: Pairs }>([
    { set: { state: "ready" }, remove: [], told: { role: "web", state: "ready" } },
    { set: {}, remove: ["state"], told: { role: "web" } },
  ])(
    "replaces a transient tag when a client sets $set or deletes $remove",
    async ({ remove, set, told }) => {
      const { change, cover, now } = await keeper();
      await cover({ state: "draining" });
      await change(set, ...remove);
      expect(now()).toEqual({ told, kept: told });
    },
  );

  test("rejects an oversized transient tag and leaves the tags unchanged", async () => {
    const { change, cover, now } = await keeper();
    await change({ zone: "b" });
    const before = now();
    await expect(cover({ balancer: "x".repeat(600) })).rejects.toThrow(OperatorError);
    expect(now()).toEqual(before);
    await change({ zone: "c" });
    expect(now().told).toEqual({ role: "web", zone: "c" });
  });
});

describe("derived state tag", () => {
  test("advertises the derived state without writing it to the tags file", async () => {
    const { change, now, underlie } = await keeper({ state: "starting" });
    await underlie({ state: "ready" });
    expect(now()).toEqual({ told: { role: "web", state: "ready" }, kept: undefined });
    await change({ zone: "b" });
    expect(now()).toEqual({
      told: { role: "web", zone: "b", state: "ready" },
      kept: { role: "web", zone: "b" },
    });
  });

  test.for(["maint", "draining"])(
    "lets the operator's %s state override the derived state until it is removed",
    async (order) => {
      const { change, now, underlie } = await keeper({ state: "starting" });
      await change({ state: order });
      await underlie({ state: "ready" });
      expect(now()).toEqual({
        told: { role: "web", state: order },
        kept: { role: "web", state: order },
      });
      await change({}, "state");
      expect(now()).toEqual({ told: { role: "web", state: "ready" }, kept: { role: "web" } });
    },
  );

  test("ignores an operator's ready state in favor of the derived state", async () => {
    const { change, now, underlie } = await keeper({ state: "starting" }, { state: "ready" });
    await change({ state: "maint" });
    await change({ state: "ready" });
    await underlie({ zone: "b" });
    expect(now()).toEqual({
      told: { role: "web", state: "starting", zone: "b" },
      kept: { role: "web" },
    });
  });

  test("lets a transient state override the derived state", async () => {
    const { cover, now, underlie } = await keeper({ state: "ready" });
    await cover({ state: "draining" });
    await underlie({ state: "starting" });
    expect(now().told).toEqual({ role: "web", state: "draining" });
  });
});
