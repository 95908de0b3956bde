import { expect, test } from "vitest";
import { GossipSourceFilter } from "../../../../../src/agent/net/trust/gossip-source-filter.ts";
import { parseIp } from "../../../../../src/base/cluster/address.ts";
import { minutes } from "../../../../../src/base/units.ts";
import { createMember } from "../../../../support/members.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";

const at = (ip: string) => ({ ip: parseIp(ip), port: 7_946 });
const stranger = at("203.0.113.9");

function createFilter(localIp = "10.0.0.1", changes = {}) {
  const settings = {
    encryptKey: "",
    keyringFile: "",
    encryptVerifyIncoming: true,
    trustedNetworks: [],
    ...changes,
  };
  const state = { now: 0, members: [] };
  const log = new RecordedLog();
  const filter = new GossipSourceFilter(settings, {
    log,
    now: () => state.now,
    getLocalAddress: () => at(localIp),
    listMembers: () => state.members,
  });
  return { filter, state, warnings: () => log.messagesAt("warn") };
}

test("admits a private source silently, and logs the remedy for a public one", () => {
  const { filter, warnings } = createFilter();
  expect([filter.admits(at("10.9.9.9")), warnings()]).toEqual([true, []]);
  expect(filter.admits(stranger)).toBe(false);
  expect(warnings()).toEqual([expect.stringMatching(/encryption key.*trusted_networks/)]);
});

test.for([
  { status: "alive", isAdmitted: true },
  { status: "leaving", isAdmitted: true },
  { status: "failed", isAdmitted: true },
  { status: "left", isAdmitted: false },
])("admits a public member that has become $status: $isAdmitted", ({ isAdmitted, status }) => {
  const { filter, state } = createFilter();
  expect(filter.admits(stranger)).toBe(false);
  state.members = [{ ...createMember("web", { ip: "203.0.113.9" }), status }];
  filter.onMembersChanged();
  expect(filter.admits(stranger)).toBe(isAdmitted);
});

test.for([
  { local: "203.0.113.1", target: "203.0.113.9", changes: {}, isRefused: true },
  { local: "203.0.113.1", target: "10.0.0.9", changes: {}, isRefused: false },
  { local: "10.0.0.1", target: "203.0.113.9", changes: {}, isRefused: false },
  { local: "203.0.113.1", target: "203.0.113.9", changes: { encryptKey: "k" }, isRefused: false },
  {
    local: "203.0.113.1",
    target: "203.0.113.9",
    changes: { trustedNetworks: ["203.0.113.0/24"] },
    isRefused: false,
  },
])(
  "refuses and logs a join from $local to $target under $changes: $isRefused",
  ({ changes, isRefused, local, target }) => {
    const { filter, warnings } = createFilter(local, changes);
    expect(filter.findJoinRefusal(at(target)) !== undefined).toBe(isRefused);
    expect(warnings()).toHaveLength(isRefused ? 1 : 0);
  },
);

test("limits the warnings about strangers without suppressing those about its own refusal", () => {
  const { filter, state, warnings } = createFilter();
  for (let count = 0; count < 100; count += 1) filter.admits(at(`198.51.100.${count}`));
  expect(warnings()).toHaveLength(5);
  filter.onRefusedBy(stranger);
  expect(warnings().at(-1)).toMatch(/^another agent refuses gossip.*trusted_networks/);
  state.now = minutes(10);
  filter.admits(stranger);
  expect(warnings()).toHaveLength(7);
});

test("reports a host that keeps retrying once an hour, and still reports the next host", () => {
  const { filter, state, warnings } = createFilter();
  for (; state.now < minutes(60); state.now += minutes(1)) filter.admits(stranger);
  expect(warnings()).toHaveLength(1);
  filter.admits(stranger);
  filter.admits(at("203.0.113.10"));
  expect(warnings()).toHaveLength(3);
});

test("lists a refused source for ten minutes, unless it becomes a member", () => {
  const { filter, state } = createFilter();
  for (const ip of ["10.9.9.9", "203.0.113.8", "203.0.113.9"]) filter.admits(at(ip));
  expect(filter.listRefusedSources()).toEqual(["203.0.113.8", "203.0.113.9"]);
  state.members = [createMember("web", { ip: "203.0.113.9" })];
  filter.onMembersChanged();
  expect(filter.listRefusedSources()).toEqual(["203.0.113.8"]);
  state.now = minutes(10);
  expect(filter.listRefusedSources()).toEqual([]);
});
