import { expect, test } from "vitest";
import { seconds } from "../../../../../src/base/units.ts";
import {
  addressOf,
  deliver,
  listPeers,
  makeDeadMessage,
  startQuietNode,
  takeDials,
} from "../../../../support/cluster/swim-fixtures.ts";
import { makeAliveMessage, type SwimHarness } from "../../../../support/cluster/swim-host.ts";

const watching = { refusals: true, watchConnections: true };
const neighbourly = { refusals: true, neighbourConnections: true };

function runAndListDials(node: SwimHarness, duration: number): string[] {
  node.run(duration);
  return takeDials(node).map(({ to }) => to);
}

test.for([
  { config: neighbourly, count: 3 },
  { config: { ...neighbourly, refusals: false }, count: 0 },
  { config: { refusals: true }, count: 0 },
  { config: watching, count: 0 },
])("opens $count connections to neighbours with $config", ({ config, count }) => {
  expect(runAndListDials(startQuietNode(9, config), 0)).toHaveLength(count);
});

test("connects only to known, active, other members that answer TCP pings", () => {
  const node = startQuietNode(2, watching);
  deliver(
    node,
    makeDeadMessage("m3"),
    makeAliveMessage("m4", { versions: Uint8Array.of(1, 2, 2, 2, 5, 5) }),
  );
  node.swim.watcher.watch(0, ["unknown", "me", "m2", "m3", "m4"], () => {});
  expect(runAndListDials(node, 0)).toEqual([addressOf("m2")]);
});

test("updates the connections at most once per probe timeout, and keeps those it still wants", () => {
  const node = startQuietNode(2, watching);
  const watch = (...names: string[]): void => node.swim.watcher.watch(node.now, names, () => {});
  watch("m2");
  expect(runAndListDials(node, 0)).toEqual([addressOf("m2")]);
  watch("m2", "m3");
  expect(runAndListDials(node, 499)).toEqual([]);
  expect(runAndListDials(node, 1)).toEqual([addressOf("m3")]);
  watch("m3");
  node.run(500);
  watch("m2", "m3");
  expect(runAndListDials(node, 500)).toEqual([addressOf("m2")]);
});

test("closes its connections when it leaves", () => {
  const node = startQuietNode(9, neighbourly);
  node.run(0);
  node.swim.leave(node.now, 1_000, () => {});
  node.run(500);
  expect(node.swim.resourceCounts().openStreams).toBe(0);
});

test("also connects to an established member until one of its new successors is established", () => {
  const node = startQuietNode(1, neighbourly);
  node.run(seconds(10));
  const [established] = takeDials(node);
  const isClosed = () =>
    node
      .takeOutputs()
      .some((output) => output.kind === "close" && output.stream === established?.stream);
  for (const name of listPeers(60).slice(1)) deliver(node, makeAliveMessage(name));
  node.run(seconds(10) - 1);
  expect(node.swim.resourceCounts().openStreams).toBe(4);
  expect(isClosed()).toBe(false);
  node.run(1);
  expect(isClosed()).toBe(true);
});
