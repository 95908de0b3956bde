import { expect, test } from "vitest";
import { InitialCheck } from "../../../../src/rotation/policy/initial-check.ts";
import {
  PoolEntry,
  parsePoolEntry,
  serializePoolEntry,
} from "../../../../src/rotation/policy/pool-entries.ts";
import {
  parseSavedList,
  savedDuration,
  savedEndpoint,
  serializeEndpoint,
} from "../../../../src/rotation/policy/saved-state.ts";
import type { ServerFailure, ServerState } from "../../../../src/rotation/policy/server-state.ts";
import {
  edgeConfig,
  member,
  PolicyHarness,
  tcpCheck,
  webMembers,
  webPool,
} from "../../../support/lb/policy.ts";
import { makeEndpoint } from "../../../support/lb/pool-context.ts";

const pool = { ...webPool, probe: tcpCheck };
const endpoint = makeEndpoint("web1");
const failure = (reason: ServerFailure["reason"], flag = false): ServerFailure => ({
  reason,
  at: 1_000,
  checkFailed: flag,
  orphaned: flag,
  counted: true,
});

function save(state: ServerState, check = new InitialCheck(true, false)) {
  return JSON.parse(
    JSON.stringify(serializePoolEntry(new PoolEntry(endpoint, check, state), 5_000)),
  );
}

test.for<ServerState>([
  { name: "alive", checkFailed: false },
  { name: "pending", checkFailed: false },
  { name: "suspended", checkFailed: false },
  { name: "held", failure: failure("vanished", true) },
  { name: "retained", failure: failure("left") },
  { name: "released", failure: failure("failed"), releasedAt: 3_000 },
  { name: "dead", failure: failure("refused"), releasedAt: 5_000 },
])("restores a server that is $name", (state) => {
  expect(parsePoolEntry(save(state), pool, 5_000)?.state).toEqual(state);
});

test.for([
  { name: "disputed", phase: "fresh" },
  { name: "held", phase: "held" },
] as const)(
  "saves a $name server in the phase $phase, and restores it as held",
  ({ name, phase }) => {
    const saved = save({ name, failure: failure("failed") });
    expect(saved.loss).toMatchObject({ phase, ago: 4_000, releasedAgo: 0 });
    expect(parsePoolEntry(saved, pool, 0)?.state.name).toBe("held");
  },
);

test.for([{ reason: "other" }, { ago: -1 }, { releasedAgo: "1" }])(
  "ignores a saved failure with %j",
  (changes) => {
    const saved = save({ name: "held", failure: failure("failed") });
    expect(
      parsePoolEntry({ ...saved, loss: { ...saved.loss, ...changes } }, pool, 0)?.state.name,
    ).toBe("alive");
  },
);

test.for([
  { changes: { admitted: true, mark: "x" }, probe: tcpCheck, hasPassed: true, fingerprint: "x" },
  {
    changes: { admitted: false, mark: 7 },
    probe: tcpCheck,
    hasPassed: false,
    fingerprint: undefined,
  },
  { changes: { admitted: false }, probe: undefined, hasPassed: true, fingerprint: undefined },
])("restores the initial check from $changes", ({ changes, probe, ...expected }) => {
  const saved = { ...save({ name: "alive", checkFailed: false }), ...changes };
  expect(parsePoolEntry(saved, { ...pool, probe }, 0)?.initialCheck).toMatchObject({
    ...expected,
    isListed: true,
  });
});

test.for([{ node: "a b" }, { port: 0 }])("ignores a saved server with %j", (changes) => {
  expect(
    parsePoolEntry({ ...save({ name: "alive", checkFailed: false }), ...changes }, pool, 0),
  ).toBeUndefined();
});

test.for([
  { tags: { role: "web", count: 7 }, restored: [["role", "web"]] },
  { tags: null, restored: [] },
])("restores the tags $tags as $restored", ({ restored, tags }) => {
  expect([...(savedEndpoint.parse({ ...serializeEndpoint(endpoint), tags })?.tags ?? [])]).toEqual(
    restored,
  );
});

test("reads a limited number of saved items, and only valid ones", () => {
  expect(parseSavedList([1, null, 2, 3], savedDuration, 3)).toEqual([1, 2]);
});

test("forgets a server a minute after it was taken out, if its member is still failed", () => {
  const harness = new PolicyHarness(edgeConfig, webMembers(4));
  const others = webMembers(3);
  harness.setMembers([...others, member("web4", { status: "failed" })]);
  harness.setMembers([...others, member("web4", { status: "failed", tags: { port: "x" } })]);
  const isSaved = () => JSON.stringify(harness.policy.serialize()).includes('"loss":{');
  harness.advance(59_999);
  expect(isSaved()).toBe(true);
  harness.advance(1);
  expect(isSaved()).toBe(false);
});
