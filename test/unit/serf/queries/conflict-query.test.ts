import { expect, test } from "vitest";
import {
  type Address,
  formatAddress,
  isSameAddress,
} from "../../../../src/base/cluster/address.ts";
import { InternalQueryHandler } from "../../../../src/serf/queries/internal-queries.ts";
import type { QueryMessage } from "../../../../src/wire/serf-messages.ts";
import { createTestSerfContext } from "../../../support/cluster/serf-context.ts";
import { address, text } from "../../../support/cluster/swim-host.ts";
import { createSerfPeer } from "../../../support/members.ts";

const oldAddress = address("10.0.0.1:7946");
const newAddress = address("10.0.0.2:7946");

const conflictQuery = (changes: Partial<QueryMessage> = {}): QueryMessage => ({
  kind: "query",
  ltime: 1,
  id: 1,
  ...newAddress,
  sourceNode: "n",
  filters: undefined,
  flags: 0,
  relayFactor: 0,
  timeout: 3_200,
  name: "_serf_conflict",
  payload: text("n"),
  ...changes,
});

/**
 * Runs `verifyClaimant` on a node that has n at {@link oldAddress}. `responsive` lists the
 * addresses at which n responds.
 */
function runVerification(query: QueryMessage, responsive: readonly Address[], inquires = true) {
  const asked: string[] = [];
  const exchanged: string[] = [];
  const answers: (string | undefined)[] = [];
  const parts = createTestSerfContext({
    config: { verifyAddressChanges: inquires },
    membership: {
      get: (name) => (name === "n" ? { ...createSerfPeer("n"), address: oldAddress } : undefined),
    },
    swim: {
      nameProbe: {
        probe: (now, _name, target, done) => {
          asked.push(formatAddress(target));
          done(
            now,
            responsive.some((candidate) => isSameAddress(candidate, target)),
          );
        },
      },
      pushPull: (_now, target) => void exchanged.push(formatAddress(target)),
    },
  });
  new InternalQueryHandler(parts).verifyClaimant(0, query, (target) =>
    answers.push(target && formatAddress(target)),
  );
  return { asked: asked.length, exchanged, answers };
}

test.for<{ there: readonly Address[]; answer: string | undefined; where: string }>([
  { where: "only at its new address", there: [newAddress], answer: "10.0.0.2:7946" },
  { where: "only at its recorded address", there: [oldAddress], answer: undefined },
  { where: "at both addresses", there: [oldAddress, newAddress], answer: undefined },
  { where: "at neither address", there: [], answer: undefined },
])(
  "answers a name conflict query with $answer when the member is reachable $where",
  ({ there, answer }) => {
    expect(runVerification(conflictQuery(), there)).toEqual({
      asked: 2,
      exchanged: answer === undefined ? [] : [answer],
      answers: [answer],
    });
  },
);

test.for<{ why: string; query: QueryMessage; inquires?: boolean }>([
  { why: "sent by another member", query: conflictQuery({ sourceNode: "other" }) },
  { why: "about an unknown member", query: conflictQuery({ payload: text("x"), sourceNode: "x" }) },
  { why: "sent from the member's recorded address", query: conflictQuery(oldAddress) },
  { why: "if address verification is disabled", query: conflictQuery(), inquires: false },
])("skips address verification for a conflict query $why", ({ query, inquires = true }) => {
  expect(runVerification(query, [newAddress], inquires)).toEqual({
    asked: 0,
    exchanged: [],
    answers: [undefined],
  });
});

test("verifies at most 16 claimants at once", () => {
  const probes: ((now: number, answered: boolean) => void)[] = [];
  const handler = new InternalQueryHandler(
    createTestSerfContext({
      membership: { get: () => createSerfPeer("n") },
      swim: { nameProbe: { probe: (_now, _name, _target, done) => void probes.push(done) } },
    }),
  );
  const verify = (count: number): number => {
    for (let index = 0; index < count; index += 1)
      handler.verifyClaimant(0, conflictQuery(), () => {});
    return probes.length / 2;
  };
  expect(verify(17)).toBe(16);
  for (const done of probes.splice(0, 2)) done(0, false);
  expect(verify(2)).toBe(16);
});
