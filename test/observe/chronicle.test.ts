import { expect, test } from "vitest";
import { EventHistory } from "../../src/observe/chronicle.js";
import type { AgentEvent } from "../../src/observe/deed.js";

function ran(event: string, failure?: string): AgentEvent {
  return { kind: "handler", run: 1, script: "a", event, nodes: [], count: 0, took: 1, failure };
}

test("emits successful query handler runs to listeners without storing them", () => {
  const chronicle = new EventHistory(() => 5, 4);
  const told: number[] = [];
  chronicle.subscribe(({ seq }) => told.push(seq));
  chronicle.record(ran("member-join"));
  for (let count = 0; count < 100; count += 1) chronicle.record(ran("query:load"));
  chronicle.record(ran("query:load", "exit status 1"));
  expect(told).toHaveLength(102);
  expect(chronicle.since(0).map(({ seq }) => seq)).toEqual([1, 102]);
});
