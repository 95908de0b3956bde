import { expect, test } from "vitest";
import type { AgentEvent } from "../../../src/observe/agent-event.ts";
import { EventHistory } from "../../../src/observe/event-history.ts";

function handlerEvent(event: string, failure?: string): AgentEvent {
  return { kind: "handler", run: 1, script: "a", event, nodes: [], count: 0, took: 1, failure };
}

test("emits successful query handler runs to listeners without storing them", () => {
  const history = new EventHistory(() => 5, 4);
  const emitted: number[] = [];
  history.subscribe(({ seq }) => emitted.push(seq));
  history.record(handlerEvent("member-join"));
  for (let count = 0; count < 100; count += 1) history.record(handlerEvent("query:load"));
  history.record(handlerEvent("query:load", "exit status 1"));
  expect(emitted).toHaveLength(102);
  expect(history.since(0).map(({ seq }) => seq)).toEqual([1, 102]);
});

test("releases the RTT samples of a reaped member, and keeps those of the others", () => {
  const history = new EventHistory(() => 5);
  for (const node of ["a", "b"]) history.observe({ kind: "acked", node, rtt: 1 });
  history.forgetRttSamples([{ name: "a" }]);
  expect(["a", "b"].map((node) => history.getRttSamples(node).length)).toEqual([0, 1]);
});
