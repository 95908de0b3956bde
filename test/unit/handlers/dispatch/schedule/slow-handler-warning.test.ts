import { expect, test } from "vitest";
import { change, userEvent } from "../../../../support/handlers/handler-events.ts";
import { createManualHub, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";

const warning = expect.stringMatching(
  /^WARN handler is slow.*"background:".*"slow":"slow","next":"next"/,
);

test("names a handler once it has held up a later one for 2 s, although it never exits", async () => {
  const site = createManualHub("slow", "next");
  await site.send(change("leave", "x"));
  await site.advance(1_999);
  expect(site.log.lines).toEqual([]);
  await site.advance(1);
  expect(site.log.lines).toEqual([warning]);
});

test("names a handler whose user event holds up a later handler's change", async () => {
  const site = createManualHub("slow", "member-leave=next");
  await site.send(userEvent("deploy"));
  await site.advance(5_000);
  expect(site.log.lines).toEqual([]);
  await site.send(change("leave", "x"));
  expect(site.log.lines).toEqual([warning]);
});

test.for([
  { handlers: ["slow", "next"], lines: [warning] },
  { handlers: ["member-leave=slow", "member-leave=next"], lines: [warning] },
  { handlers: ["next", "slow"], lines: [] },
  { handlers: ["slow", "member-join=next"], lines: [] },
  { handlers: ["slow", "member-leave=slow"], lines: [] },
])("logs $lines.length warnings for two slow runs with $handlers", async ({ handlers, lines }) => {
  const site = new VirtualHub(handlers);
  site.script = (_line, script) => ({ takes: script === "slow" ? 3_000 : 0 });
  for (const name of "xy") {
    await site.send(change("leave", name));
    await site.advance(10_000);
  }
  expect(site.log.lines).toEqual(lines);
});

test("names a handler that is listed last once it holds up the next event", async () => {
  const site = new VirtualHub(["next", "slow"]);
  site.script = (_line, script) => ({ takes: script === "slow" ? 8_000 : 0 });
  await site.send(change("join", "x"));
  await site.advance(3_000);
  expect(site.log.lines).toEqual([]);
  await site.send(change("leave", "y"));
  expect(site.log.lines).toEqual([warning]);
});
