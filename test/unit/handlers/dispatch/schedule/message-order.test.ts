import { describe, expect, test } from "vitest";
import { change, query, userEvent } from "../../../../support/handlers/handler-events.ts";
import { createManualHub, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";

describe("a user event", () => {
  test("waits for an older one in another script", async () => {
    const site = createManualHub("user:switch=switch", "user:fetch=fetch");
    expect(await site.send(userEvent("fetch"), userEvent("switch"))).toEqual(["fetch user fetch"]);
    expect(await site.advance(60_000)).toEqual([]);
    expect(await site.finish("fetch")).toEqual(["switch user switch"]);
  });

  test("starts in a script that has finished the older one, while a later handler is busy", async () => {
    const site = createManualHub("user=first", "user=second");
    expect(await site.send(userEvent("1"), userEvent("2"))).toEqual(["first user 1"]);
    expect(await site.finish("first")).toEqual(["second user 1", "first user 2"]);
  });

  test("waits for every older one that its script does not take", async () => {
    const site = createManualHub("user:1,user:2=early", "user:2,user:3=late", "user:1,user:2=slow");
    await site.send(userEvent("1"), userEvent("2"), userEvent("3"));
    expect(await site.finish("early")).toEqual(["slow user 1", "early user 2"]);
    expect(await site.finish("early")).toEqual([]);
    expect(await site.finish("slow")).toEqual(["late user 2"]);
  });

  test("in backoff holds up only its later handlers and their later events", async () => {
    const site = new VirtualHub(["retry:user:1=hook", "user:1,user:2=log", "user:3=other"]);
    site.fail(/hook/);
    expect(await site.send(userEvent("1"), userEvent("2"), userEvent("3"))).toEqual([
      "hook user 1",
      "other user 3",
    ]);
    site.fail();
    expect(await site.advance(1_000)).toEqual(["hook user 1", "log user 1", "log user 2"]);
  });

  test.for([
    { background: 4_000, delay: 4_000 },
    { background: 60_000, delay: 10_000 },
  ])(
    "waits $delay ms for $background ms of its script's background work",
    async ({ background, delay }) => {
      const site = new VirtualHub(["deploy"]);
      site.script = () => ({ background });
      await site.send(userEvent("1"), userEvent("2"));
      expect(await site.advance(delay - 1)).toEqual([]);
      expect(await site.advance(1)).toEqual(["deploy user 2"]);
    },
  );

  test("waits for the background work of every earlier run of its script", async () => {
    const site = new VirtualHub(["user,query=deploy"]);
    site.script = (_line, _script, { name }) => ({ background: name === "long" ? 5_000 : 1_000 });
    await site.send(query("long"), query("short"), userEvent("1"));
    expect(await site.advance(4_999)).toEqual([]);
    expect(await site.advance(1)).toEqual(["deploy user 1"]);
  });

  test("waits up to 10 s in total for a pool that is starting, unlike a query", async () => {
    const site = new VirtualHub(["all"], { restored: [] });
    expect(await site.send(userEvent("1"), query("q"))).toEqual(["all query q"]);
    expect(await site.advance(9_999)).toEqual([]);
    await site.send(userEvent("2"));
    expect(await site.advance(1)).toEqual(["all user 1", "all user 2"]);
  });
});

test("background work delays no query, member event or other script", async () => {
  const site = new VirtualHub(["user:1,query,member-join=deploy", "user:2=other"]);
  site.script = () => ({ background: 60_000 });
  await site.send(userEvent("1"));
  expect(await site.send(query("q"))).toEqual(["deploy query q"]);
  expect(await site.send(change("join", "a"))).toEqual(["deploy member-join a"]);
  expect(await site.send(userEvent("2"))).toEqual(["other user 2"]);
});

describe("a query", () => {
  test("runs its handlers one after the other", async () => {
    const site = createManualHub("query=first", "query=second");
    expect(await site.send(query("q"))).toEqual(["first query q"]);
    expect(await site.finish("first")).toEqual(["second query q"]);
  });

  test("skips a handler that is busy with a user event, but not the one before it", async () => {
    const site = createManualHub("query=first", "user,query=busy", "query=last");
    await site.send(userEvent("deploy"));
    expect(await site.send(query("q"))).toEqual(["first query q"]);
    expect(await site.finish("first")).toEqual(["last query q"]);
  });

  test("does not pass an older one in the same script", async () => {
    const site = createManualHub("query:1=first", "query=second");
    expect(await site.send(query("1"), query("2"))).toEqual(["first query 1"]);
    expect(await site.finish("first")).toEqual(["second query 1"]);
  });

  test("does not wait for the retry of an earlier handler", async () => {
    const site = createManualHub("retry:query=first", "query=second");
    await site.send(query("q"));
    expect(await site.finish("first", "failed")).toEqual(["second query q"]);
  });
});

test("a user event waits for an older one that its script does not take, behind one that it has had", async () => {
  const site = createManualHub("user=log", "user:1,user:3=quick", "user:1,user:2=slow");
  await site.send(userEvent("1"), userEvent("2"), userEvent("3"));
  for (const script of ["log", "quick", "log"]) await site.finish(script);
  expect(await site.finish("log")).toEqual([]);
});

test("the end of one script's wait for background work does not end another's, and warns once", async () => {
  const site = new VirtualHub(["user:1,query:1=first", "user:2,query:2=second"]);
  site.script = (line) => ({ background: line.includes("query") ? 60_000 : undefined });
  await site.send(query("1"));
  await site.advance(5_000);
  await site.send(query("2"), userEvent("1"), userEvent("1"), userEvent("2"));
  expect(await site.advance(5_000)).toEqual(["first user 1", "first user 1"]);
  expect(site.log.lines).toHaveLength(1);
});

test("a user event that no handler takes does not hold up the next", async () => {
  const site = new VirtualHub(["user:2=deploy"]);
  expect(await site.send(userEvent("1"), userEvent("2"))).toEqual(["deploy user 2"]);
});
