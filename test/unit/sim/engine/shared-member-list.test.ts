import * as fc from "fast-check";
import { expect, test } from "vitest";
import { SeededRandom } from "../../../../src/base/random.ts";
import { SharedMemberList } from "../../../../src/sim/engine/shared-member-list.ts";
import { type MemberRecord, toPushNodeState } from "../../../../src/swim/members/member.ts";
import type { MemberStore } from "../../../../src/swim/members/member-store.ts";
import { MemberTable } from "../../../../src/swim/members/member-table.ts";
import { encodeStreamMessage, StreamReader } from "../../../../src/wire/stream.ts";
import type { PushPullMessage } from "../../../../src/wire/swim-messages.ts";
import { address, noBytes, stockVersions } from "../../../support/cluster/swim-host.ts";

const names = Array.from({ length: 12 }, (_, index) => `m${index}`);
const graceTime = 1_000;

function createRecord(name: string): MemberRecord {
  return {
    name,
    address: address("10.0.0.1:1"),
    meta: noBytes,
    versions: stockVersions,
    incarnation: 1,
    state: "alive",
    changedAt: 0,
    suspicion: undefined,
  };
}

const name = fc.constantFrom(...names, "x", "y");
const step = fc.oneof(
  fc.record({
    kind: fc.constant("state" as const),
    name,
    state: fc.constantFrom("alive" as const, "suspect" as const, "dead" as const, "left" as const),
  }),
  fc.record({ kind: fc.constant("incarnation" as const), name }),
  fc.record({ kind: fc.constant("add" as const), name }),
  fc.record({ kind: fc.constant("round" as const) }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

function apply(members: MemberTable, action: Step, now: number): void {
  if (action.kind === "round") {
    const local = members.get("m0") as MemberRecord;
    members.reap(now, local, graceTime);
    for (let turn = 0; turn < 14; turn += 1) members.nextToProbe(local);
    return;
  }
  const known = members.get(action.name);
  if (action.kind === "add") {
    if (known === undefined) members.add(createRecord(action.name));
  } else if (known !== undefined && action.name !== "m0") {
    const mutable = members.getMutable(known);
    if (action.kind === "state") members.setState(mutable, action.state, now);
    else mutable.incarnation += 1;
  }
}

const snapshotView = (members: MemberTable) => ({
  known: members.totalCount,
  here: members.activeCount,
  all: Array.from(members.all(), toPushNodeState).sort((a, b) => (a.node < b.node ? -1 : 1)),
});

test("a member table backed by a shared list behaves like an ordinary one", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      const sharedList = new SharedMemberList(names.map(createRecord));
      const shared = new MemberTable(new SeededRandom(1), 1_000, sharedList.createStore());
      shared.getMutable(createRecord("m0"));
      const untouched = new MemberTable(new SeededRandom(1), 1_000, sharedList.createStore());
      const plain = new MemberTable(new SeededRandom(1), 1_000);
      for (const memberName of names) plain.add(createRecord(memberName));
      for (const [index, action] of steps.entries()) {
        for (const members of [shared, plain]) apply(members, action, 5_000 * index);
        expect(snapshotView(shared)).toEqual(snapshotView(plain));
        const picked = [shared, plain].map((members) =>
          members
            .sample(100, ({ state }) => state === "alive")
            .map((member) => member.name)
            .sort(),
        );
        expect(picked[0]).toEqual(picked[1]);
      }
      expect(Array.from(untouched.all(), toPushNodeState)).toEqual(
        names.map(createRecord).map(toPushNodeState),
      );
    }),
  );
});

test("each probe round visits every live member of a shared list once", () => {
  const members = new MemberTable(
    new SeededRandom(1),
    1_000,
    new SharedMemberList(names.map(createRecord)).createStore(),
  );
  const local = members.getMutable(createRecord("m0"));
  const gone = members.getMutable(createRecord("m3"));
  members.setState(gone, "dead", 0);
  for (let round = 0; round < 3; round += 1) {
    const probed = Array.from({ length: 10 }, () => members.nextToProbe(local)?.name);
    expect(probed.toSorted()).toEqual(
      names.filter((memberName) => memberName !== "m0" && memberName !== "m3").toSorted(),
    );
  }
});

test("shared records are immutable", () => {
  const sharedList = new SharedMemberList(names.map(createRecord));
  expect(() => {
    (sharedList.records[0] as MemberRecord).incarnation = 2;
  }).toThrow(TypeError);
});

test("the pre-encoded push/pull state equals the per-member encoding", async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 20 }),
      fc.array(step, { maxLength: 20 }),
      fc.integer({ min: 1, max: 200 }),
      (localSteps, remoteSteps, pieceBytes) => {
        const sharedList = new SharedMemberList(names.map(createRecord));
        const [ourStore, theirStore] = [sharedList.createStore(), sharedList.createStore()];
        const tableAfter = (steps: readonly Step[], store: MemberStore): MemberTable => {
          const members = new MemberTable(new SeededRandom(1), 1_000, store);
          for (const [index, one] of steps.entries()) apply(members, one, 5_000 * index);
          return members;
        };
        const local = tableAfter(localSteps, ourStore);
        const remote = tableAfter(remoteSteps, theirStore);
        const remoteStates = Array.from(remote.all(), toPushNodeState);

        const secrets = { keyring: undefined };
        const sealing = { ...secrets, compression: false, nonce: () => noBytes };
        const message = { kind: "push-pull", join: false, userState: noBytes } as const;
        const bytes = theirStore.codec.seal(
          { ...message, members: remote.all(), include: undefined },
          sealing,
        );
        expect(bytes).toEqual(encodeStreamMessage({ ...message, members: remoteStates }, sealing));

        const reader = new StreamReader(secrets, ourStore.codec.readMembers);
        let read: PushPullMessage | undefined;
        for (let from = 0; from < bytes.length; from += pieceBytes) {
          read ??= reader.feed(bytes.slice(from, from + pieceBytes)) as PushPullMessage | undefined;
        }
        // Only entries identical to the local records may be skipped; all others must be decoded.
        const decodedNames = new Set(read?.members.map(({ node }) => node));
        for (const state of remoteStates) {
          const localRecord = local.get(state.node);
          const isKnown =
            localRecord !== undefined &&
            JSON.stringify(toPushNodeState(localRecord)) === JSON.stringify(state);
          if (!isKnown) expect(decodedNames).toContain(state.node);
        }
        for (const member of read?.members ?? []) {
          expect(remoteStates.find(({ node }) => node === member.node)).toEqual({
            ...member,
            meta: member.meta ?? noBytes,
          });
        }
      },
    ),
  );
});
