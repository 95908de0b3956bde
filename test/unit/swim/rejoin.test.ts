import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import type { StreamId } from "../../../src/swim/host.ts";
import type { JoinResult } from "../../../src/swim/join.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { readLog, startQuietNode } from "../../support/cluster/swim-fixtures.ts";
import {
  address,
  memberState,
  noBytes,
  type SwimHarness,
  text,
} from "../../support/cluster/swim-host.ts";

const peer = { name: "m2", address: address("10.0.0.2:7946") };

function rejoin(node: SwimHarness) {
  const results: JoinResult[] = [];
  node.swim.rejoin(node.now, peer, (result) => results.push(result));
  const { message, stream } = node.takeDial() ?? {};
  return { message, results, stream: stream as StreamId };
}

test("joins a former peer after it has acked a ping for its name", () => {
  const node = startQuietNode(0);
  const { message, results, stream } = rejoin(node);
  expect(message).toMatchObject({
    kind: "ping",
    seq: 0,
    node: "m2",
    sourceNode: "",
    sourcePort: 0,
  });
  node.run(9_999);
  node.reply(stream, { kind: "ack", seq: 0, payload: undefined });
  const pushPull = node.takeDial();
  expect(pushPull?.message).toMatchObject({ kind: "push-pull", join: true });
  node.reply(pushPull?.stream as StreamId, {
    kind: "push-pull",
    join: false,
    members: [memberState("m2")],
    userState: noBytes,
  });
  expect(results).toEqual([{ contacted: 1, failures: [] }]);
});

test("skips the name check if gossip is encrypted", () => {
  const node = startQuietNode(0, { keyring: new Keyring([text("0123456789abcdef")]) });
  expect(rejoin(node).message).toMatchObject({ kind: "push-pull", join: true });
  expect(node.swim.counters.streamsDialled).toBe(1);
});

test("fails without a warning if the reply is not an ack", () => {
  const node = startQuietNode(0);
  const { results, stream } = rejoin(node);
  node.reply(stream, { kind: "user", payload: text("x") });
  const reason = "unexpected message type user (expected ack)";
  expect(results).toEqual([{ contacted: 0, failures: [{ address: peer.address, reason }] }]);
  expect(readLog(node)).toEqual([]);
});

test("warns at most once a minute that another node has the address", () => {
  const node = startQuietNode(0);
  const warnings = [0, 0, seconds(59), seconds(2)].map((delay) => {
    node.run(delay);
    node.swim.streams.handleClose(node.now, rejoin(node).stream, undefined);
    return readLog(node).filter((line) => line.startsWith("warn not rejoining")).length;
  });
  expect(warnings).toEqual([1, 1, 1, 2]);
});
