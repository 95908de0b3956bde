import { describe, expect, test } from "vitest";
import { memberEvent, query, userEvent } from "../../../../support/handlers/handler-events.ts";
import { createManualHub, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../../support/members.ts";

/** `join a:1` is a join of the member `a` at the address 10.0.0.1, and `user x` a user event. */
function parseStep(step: string) {
  const [action, name, host = "1"] = step.split(/[ :]/);
  if (action === "user") return userEvent(name);
  return memberEvent(`member-${action}`, createMember(name, { ip: `10.0.0.${host}` }));
}

/** Queues all steps before the script starts, and returns the events that it gets. */
async function deliver(filter: string, steps: readonly string[]): Promise<string[]> {
  const site = new VirtualHub([`${filter}=script`]);
  const events = [];
  site.script = (_line, _script, { kind, members, name }) => {
    const subject = name ?? members.map((it) => `${it.name}:${it.address.ip[3]}`);
    events.push(`${kind.replace("member-", "")} ${subject}`);
  };
  await site.send(...steps.map(parseStep));
  return events;
}

test.for([
  { steps: ["join a", "update a:2"], told: ["join a:2"] },
  { steps: ["update a", "update a:2"], told: ["update a:2"] },
  { steps: ["join a", "leave a"], told: ["leave a:1"] },
  { steps: ["join a", "update a:2", "failed a:3", "join a:4"], told: ["failed a:3", "join a:4"] },
  // The handler never saw a:2, so the failure must refer to a:1.
  { steps: ["failed a", "join a:2", "failed a:2"], told: ["failed a:1"] },
  {
    steps: ["leave a", "join a:2", "failed a:2", "join a:3"],
    told: ["leave a:1", "failed a:2", "join a:3"],
  },
  { steps: ["failed a", "leave a"], told: ["failed a:1", "leave a:1"] },
  { steps: ["failed a", "reap a", "join a:2", "failed a:2"], told: ["reap a:1", "failed a:1"] },
  { steps: ["update a", "leave a"], told: ["leave a:1"] },
  {
    steps: ["user one", "join b", "user two", "update c", "join a", "user three"],
    told: ["user one", "join a:1,b:1", "user two", "update c:1", "user three"],
  },
  {
    steps: ["user x", "user y", "user z", "join a", "update b", "failed c"],
    told: ["user x", "join a:1", "user y", "update b:1", "user z", "failed c:1"],
  },
  {
    steps: ["join first", "leave old:2", "join new:2", "join other:3"],
    told: ["join first:1", "leave old:2", "join new:2,other:3"],
  },
  { filter: "member-join", steps: ["join a", "update a:2", "failed a"], told: ["join a:2"] },
])("delivers the queued events $steps as $told", async ({ filter = "*", steps, told }) => {
  expect(await deliver(filter, steps)).toEqual(told);
});

describe("limits", () => {
  test("drops the oldest of more than 4,096 user events, but no query or member change", async () => {
    const site = new VirtualHub(["all"]);
    const flood = Array.from({ length: 4_100 }, (_, index) => userEvent(`${index}`));
    const runs = await site.send(parseStep("join a"), query("load"), ...flood);
    expect(runs.slice(0, 3)).toEqual(["all member-join a", "all query load", "all user 4"]);
    expect([runs.length, site.hub.counters.dropped]).toEqual([4_098, 4]);
  });

  test("keeps the user events of other scripts when one script overflows", async () => {
    const site = new VirtualHub(["user:flood=slow", "user:deploy=deploy"]);
    const flood = Array.from({ length: 4_100 }, () => userEvent("flood"));
    expect(await site.send(userEvent("deploy"), ...flood)).toContain("deploy user deploy");
  });

  test("drops the oldest user event when the payloads exceed 8 MiB", async () => {
    const site = new VirtualHub(["all"]);
    const large = { ...userEvent("large"), payload: new Uint8Array(8 * 1_048_576) };
    expect(await site.send(large)).toEqual(["all user large"]);
    expect(await site.send(large, userEvent("small", "1"))).toEqual(["all user small"]);
  });

  test("drops the oldest change when more than 65,536 members have one", async () => {
    const { hub } = new VirtualHub(["all"]);
    const member = createMember("a");
    const members = Array.from({ length: 65_538 }, (_, index) => ({ ...member, name: `${index}` }));
    hub.dispatch({ kind: "member-leave", members });
    expect(hub.counters.dropped).toBe(2);
    await hub.stop();
  });

  test("warns about the first drop, then every ten seconds, and when the script has caught up", async () => {
    const site = createManualHub("slow");
    const overflow = () => site.send({ ...userEvent("x"), payload: new Uint8Array(5_000_000) });
    for (let count = 0; count < 4; count += 1) await overflow();
    await site.advance(10_000);
    for (let count = 0; count < 2; count += 1) await overflow();
    await site.finish("slow");
    expect(site.log.lines).toEqual(
      [1, 3, 1].map(
        (count) =>
          `WARN handler is falling behind; dropped events {"scripts":["slow"],"dropped":${count}}`,
      ),
    );
  });

  test("applies the payload limit to each script separately", async () => {
    const site = new VirtualHub(["user:1=first", "user:2=second"]);
    const large = { ...userEvent("1"), payload: new Uint8Array(8 * 1_048_576) };
    expect(await site.send(large, userEvent("2", "x"))).toEqual(["first user 1", "second user 2"]);
  });

  test("names only the scripts that have lost events since the last warning", async () => {
    const site = new VirtualHub(["user:1=first", "user:2=second"]);
    for (const name of ["1", "2"]) {
      const large = { ...userEvent(name), payload: new Uint8Array(5_000_000) };
      await site.send(large, large);
    }
    expect(site.log.lines.at(-1)).toContain('"scripts":["second"]');
  });
});

describe("a reload", () => {
  test("keeps the backlog of a remaining script, and stops waiting for a removed one", async () => {
    const site = createManualHub("user:one=a", "user:two=b");
    await site.send(userEvent("one"), userEvent("one"), userEvent("two"));
    site.setHandlers(["user:two=b"]);
    expect(await site.advance(0)).toEqual(["b user two"]);
    expect(await site.finish("a")).toEqual([]);
  });

  test.for([
    { after: ["a", "B"], received: ["B user two"] },
    { after: ["a", "user=b"], received: ["b user two"] },
    { after: ["a", "user=B"], received: [] },
    { after: ["A"], received: [] },
    { after: ["a", "B", "C"], received: [] },
  ])("to $after passes on the backlog of b as $received", async ({ after, received }) => {
    const site = createManualHub("a", "b");
    await site.send(userEvent("one"), userEvent("two"));
    for (const script of "aa") await site.finish(script);
    site.setHandlers(after);
    expect(await site.advance(0)).toEqual([]);
    expect(await site.finish("b")).toEqual(received);
  });

  test.for([
    { after: ["retry:*=a", "b"], retries: ["a member-join x"] },
    { after: ["retry:member-join=a"], retries: ["a member-join x"] },
    { after: ["a"], retries: [] },
    { after: ["retry:*=A"], retries: [] },
    { after: [], retries: [] },
  ])("to $after leaves the retries $retries", async ({ after, retries }) => {
    const site = createManualHub("retry:*=a");
    await site.send(parseStep("join x"));
    await site.finish("a", "failed");
    site.setHandlers(after);
    expect(await site.advance(1_000)).toEqual(retries);
    expect(site.log.lines.some((line) => /no longer retrying/.test(line))).toBe(!retries.length);
  });
});
