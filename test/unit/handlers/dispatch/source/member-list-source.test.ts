import { describe, expect, test } from "vitest";
import { change, userEvent } from "../../../../support/handlers/handler-events.ts";
import { createManualHub, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../../support/members.ts";

describe("a state handler", () => {
  async function setMembers(site, ...names) {
    site.members = names.map((name) => createMember(name));
    site.hub.onMembersChanged();
    return await site.advance(1_000);
  }

  async function createRendered(...handlers) {
    const site = createManualHub("state=render", ...handlers);
    await setMembers(site, "a");
    await site.finish("render");
    return site;
  }

  test("runs again if a change of a name is reverted during its run", async () => {
    const site = await createRendered();
    expect(await setMembers(site, "b")).toEqual(["render state b"]);
    await setMembers(site, "a");
    expect(await site.finish("render")).toEqual(["render state a"]);
  });

  test("does not run if the change is reverted while it waits", async () => {
    const site = await createRendered("user=render");
    await site.send(userEvent("1"));
    await setMembers(site, "b");
    await setMembers(site, "a");
    expect(await site.finish("render")).toEqual([]);
  });

  test("runs after the debounce for a failure that is only reported as an event", async () => {
    const site = await createRendered();
    site.members = [];
    expect(await site.send(change("failed", "a"))).toEqual([]);
    expect(await site.advance(50)).toEqual(["render state"]);
  });

  test("debounces a burst of changes whatever time the clock starts at", async () => {
    const site = new VirtualHub(["state=render"], { startAt: 60_000 });
    await site.advance(40);
    site.hub.onMembersChanged();
    expect(await site.advance(49)).toEqual([]);
    expect(await site.advance(1)).toEqual(["render state a b c"]);
  });
});

describe("the last member's departure behind a slow join handler", () => {
  function createSite() {
    const site = new VirtualHub(["member-join=slow", "next"]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 50_000 : 0 });
    site.members = change("join", "a").members;
    return site;
  }

  test("waits for an older join, however long that takes", async () => {
    const site = createSite();
    await site.send(change("join", "a"));
    expect(await site.send(change("leave", "x"))).toEqual([]);
    expect(await site.advance(50_000)).toEqual(["next member-join a", "next member-leave x"]);
  });

  test("does not wait for a newer join", async () => {
    const runs = await createSite().send(change("leave", "x"), change("join", "a"));
    expect(runs).toEqual(["next member-leave x", "slow member-join a"]);
  });
});
