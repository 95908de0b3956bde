import { expect, test } from "vitest";
import { addRequeueCommands } from "../../../../../src/proxies/haproxy/runtime/round-robin.ts";

function createSlot(name, live = {}, weight = 100) {
  const defaults = { name, state: "ready", unchangedFor: 5_000, unusedFor: Infinity };
  return { live: { ...defaults, ...live }, target: { kind: "ready", weight } };
}

/** Returns the commands that are added when the slots in `maint` are enabled. */
function listAddedCommands(slots, isRoundRobin = true) {
  const actions = slots
    .filter(({ live }) => live.state === "maint")
    .map((slot) => ({ kind: "admit", slot, commands: [] }));
  const pool = {
    backend: "web",
    behavior: { algorithm: isRoundRobin ? "roundrobin" : "leastconn" },
  };
  return addRequeueCommands(pool, slots, actions).flatMap(({ commands }) => commands);
}

const joining = createSlot("new", { state: "maint" });

test.for([
  ["an unused server", createSlot("s01")],
  ["a server last used before it was enabled", createSlot("s01", { unusedFor: 9_000 })],
  ["a server that is enabled by the same plan", createSlot("s01", { state: "maint" })],
])("requeues %s when another is enabled", ([, slot]) => {
  expect(listAddedCommands([slot, joining])).toEqual([
    "set server web/s01 weight 99",
    "set server web/s01 weight 100",
  ]);
});

test.for([
  ["a server has had a request", [createSlot("s01"), createSlot("s02", { unusedFor: 0 }), joining]],
  ["no server is enabled", [createSlot("s01"), createSlot("s02")]],
  ["the other server has weight 1", [createSlot("s01", {}, 1), joining]],
  ["the other server has an agent check", [createSlot("s01", { agent: {} }), joining]],
])("requeues nothing if %s", ([, slots]) => {
  expect(listAddedCommands(slots)).toEqual([]);
});

test("requeues nothing with another algorithm", () => {
  expect(listAddedCommands([createSlot("s01"), joining], false)).toEqual([]);
});

test("requeues only the 100 servers that were enabled first", () => {
  const slots = Array.from({ length: 150 }, (_, age) => createSlot(age, { unchangedFor: age }));
  const commands = listAddedCommands([...slots, joining]);
  expect(commands).toHaveLength(200);
  expect(commands.at(-1)).toBe("set server web/50 weight 100");
});
