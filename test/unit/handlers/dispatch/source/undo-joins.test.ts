import { expect, test } from "vitest";
import { createPool, poolServer, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";

const [a, b, c] = [poolServer("a"), poolServer("b"), poolServer("c")];

const [add, notify, remove] = ["member-join=add", "member-join=notify", "member-leave=remove"];

const listUndos = (runs) => runs.filter((run) => run.startsWith("remove"));

test("does not undo the failure of a later join script", async () => {
  const site = await createPool([add, notify, remove], [a]);
  site.fail(/notify/);
  expect(await site.deliver([a, b], 2_000)).toEqual([
    "add member-join b",
    "notify member-join b",
    "notify member-join b",
  ]);
});

test("does not undo the only server once a later join script has added it", async () => {
  const site = await createPool([notify, add, remove]);
  site.fail(/notify/);
  expect(listUndos(await site.deliver([a], 10_000))).toEqual([]);
});

test("does not repeat the other join scripts if there is no leave script", async () => {
  const site = await createPool([notify, add], [a]);
  site.fail(/notify/);
  expect(await site.deliver([a, b], 2_000)).toEqual([
    "notify member-join b",
    "add member-join b",
    "notify member-join b",
  ]);
});

test.for([
  { server: "the only server", others: [], reloads: true, undos: 0 },
  { server: "the only server", others: [], reloads: false, undos: 2 },
  { server: "a second server", others: [a], reloads: true, undos: 2 },
])(
  "undoes $server $undos times in two retries if its first run reloads: $reloads",
  async ({ others, reloads, undos }) => {
    const site = await createPool([add, notify, remove], others);
    site.script = (_line, script, _event, { attempt }) => ({
      result: "failed",
      reloads: reloads && script === "add" && attempt === 1,
    });
    expect(listUndos(await site.deliver([...others, b], 3_000))).toHaveLength(undos);
  },
);

test("undoes only the new server of a batch that also has one from before a restart", async () => {
  const site = new VirtualHub([add, remove], { restored: [a] });
  site.fail(/add.* [ab]\b/);
  const servers = [a, c, poolServer("d")];
  await site.deliver(servers, 20_000);
  await site.deliver([...servers, b], 0);
  site.fail();
  expect(listUndos(await site.advance(10_000))).toEqual(["remove member-leave b"]);
});

test("retries servers from before a restart together, because they need no undo", async () => {
  const site = new VirtualHub([add, remove], { restored: [a, b] });
  site.fail(/add/);
  await site.deliver([a, b]);
  site.fail();
  expect(await site.advance(10_000)).toEqual(["add member-join a b"]);
});

test("joins only the servers that it has undone", async () => {
  const site = await createPool([add, remove]);
  site.fail(/./);
  await site.deliver([a, b]);
  site.fail();
  expect(await site.advance(10_000)).toEqual([
    "remove member-leave a",
    "add member-join a",
    "remove member-leave b",
    "add member-join b",
  ]);
});

test("does not mix an undo with a real departure, whose failure is retried", async () => {
  const site = await createPool([add, "member-leave=first", remove], [a, b]);
  site.fail(/add/);
  await site.deliver([a, b, c], 1_000);
  site.fail();
  site.setHandlers([add, remove]);
  expect(await site.deliver([a, c])).toEqual([
    "remove member-leave c",
    "add member-join c",
    "remove member-leave b",
  ]);
});

test("runs the undo and the join of one handler before those of the next", async () => {
  const site = await createPool(["slow", "next"], [a]);
  site.fail(/join/);
  await site.deliver([a, b]);
  site.script = (_line, script) => ({ takes: script === "slow" ? 5_000 : 0 });
  expect(await site.advance(60_000)).toEqual([
    "slow member-leave b",
    "slow member-join b",
    "next member-leave b",
    "next member-join b",
  ]);
});

test("does not repeat an undo that has passed the undo of an earlier handler", async () => {
  const site = await createPool(["slow", "next"], [a]);
  site.fail(/join/);
  await site.deliver([a, b]);
  site.script = (line) => ({ takes: line === "slow member-leave b" ? 15_000 : 0 });
  expect(await site.advance(60_000)).toEqual([
    "slow member-leave b",
    "next member-leave b",
    "next member-join b",
    "slow member-join b",
  ]);
});

test("does not undo a server from before a restart whose return has cancelled its departure", async () => {
  const site = new VirtualHub([add, remove], { restored: [a] });
  site.fail(/add/);
  site.pool.setTarget([]);
  expect(await site.deliver([a], 1_000)).toEqual(["add member-join a", "add member-join a"]);
});
