import { expect, test } from "vitest";
import { handleAlive } from "../../../../src/swim/alive.ts";
import { pickEstablishedPeers } from "../../../../src/swim/base-context.ts";
import { createSwimContext } from "../../../../src/swim/context.ts";
import { isEstablished, validateNodeName } from "../../../../src/swim/members/member.ts";
import { handleSuspectMessage } from "../../../../src/swim/suspect-dead.ts";
import { listPeers, makeSuspectMessage } from "../../../support/cluster/swim-fixtures.ts";
import {
  makeAliveMessage,
  noBytes,
  swimConfig,
  TestDelegate,
  TestHost,
} from "../../../support/cluster/swim-host.ts";
import { createSwimPeer } from "../../../support/members.ts";

test.for([
  { name: "web-1.example", error: undefined },
  { name: "a".repeat(128), error: undefined },
  { name: "a".repeat(129), error: expect.stringContaining("129 characters") },
  { name: "web_1", error: expect.stringContaining("invalid characters") },
])("validates the node name $name", ({ error, name }) => {
  expect(validateNodeName(name)).toEqual(error);
});

test("considers a member established ten seconds after its last change", () => {
  expect([9_999, 10_000].map((now) => isEstablished(createSwimPeer("a"), now))).toEqual([
    false,
    true,
  ]);
});

test.for([
  { now: 10_000, count: 2, picked: ["m2", "m3"] },
  { now: 10_000, count: 3, picked: ["m2", "m3", expect.stringMatching(/m[67]/)] },
  { now: 20_000, count: 9, picked: ["m2", "m3", "m6", "m7"] },
])("prefers established alive peers when it picks $count at $now ms", ({ count, now, picked }) => {
  const ctx = createSwimContext(swimConfig(), new TestHost(), new TestDelegate(), () => {});
  ctx.self.setAlive(0, noBytes);
  for (const name of listPeers(4)) handleAlive(ctx, 0, makeAliveMessage(name));
  for (const name of ["m6", "m7"]) handleAlive(ctx, 5_000, makeAliveMessage(name));
  handleSuspectMessage(ctx, 0, makeSuspectMessage("m4"));
  expect(
    pickEstablishedPeers(ctx, now, count, "m5")
      .map(({ name }) => name)
      .sort(),
  ).toEqual(picked);
});
