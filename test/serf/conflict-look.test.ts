import { expect, test } from "vitest";
import { type Address, formatAddress, sameAddress } from "../../src/base/address.js";
import { InternalQueryHandler } from "../../src/serf/internal-queries.js";
import type { QueryMessage } from "../../src/wire/serf-messages.js";
import { memberOf } from "../support/members.js";
import { serfParts } from "../support/serf-parts.js";
import { address, text } from "../support/swim-host.js";

const held = address("10.0.0.1:7946");
const claimed = address("10.0.0.2:7946");

const question = (changes: Partial<QueryMessage> = {}): QueryMessage => ({
  kind: "query",
  ltime: 1,
  id: 1,
  ...claimed,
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
function look(query: QueryMessage, there: readonly Address[], inquires = true) {
  const asked: string[] = [];
  const exchanged: string[] = [];
  const answers: (string | undefined)[] = [];
  const parts = serfParts({
    config: { verifyAddressChanges: inquires },
    membership: { get: (name) => (name === "n" ? { ...memberOf("n"), address: held } : undefined) },
    swim: {
      nameProbe: {
        probe: (now, _name, at, done) => {
          asked.push(formatAddress(at));
          done(
            now,
            there.some((one) => sameAddress(one, at)),
          );
        },
      },
      pushPull: (_now, at) => void exchanged.push(formatAddress(at)),
    },
  });
  new InternalQueryHandler(parts).verifyClaimant(0, query, (at) =>
    answers.push(at && formatAddress(at)),
  );
  return { asked: asked.length, exchanged, answers };
}

test.for<{ there: readonly Address[]; answer: string | undefined; where: string }>([
  { where: "only where it asks from", there: [claimed], answer: "10.0.0.2:7946" },
  { where: "only where it is held", there: [held], answer: undefined },
  { where: "at both", there: [held, claimed], answer: undefined },
  { where: "nowhere", there: [], answer: undefined },
])("a claimant that responds $where is resolved to $answer", ({ there, answer }) => {
  expect(look(question(), there)).toEqual({
    asked: 2,
    exchanged: answer === undefined ? [] : [answer],
    answers: [answer],
  });
});

test.for<{ why: string; query: QueryMessage; inquires?: boolean }>([
  { why: "of another member", query: question({ sourceNode: "other" }) },
  { why: "about an unknown member", query: question({ payload: text("x"), sourceNode: "x" }) },
  { why: "from where we hold the member", query: question(held) },
  { why: "if we do not inquire", query: question(), inquires: false },
])("skips verification for a conflict query $why", ({ query, inquires = true }) => {
  expect(look(query, [claimed], inquires)).toEqual({
    asked: 0,
    exchanged: [],
    answers: [undefined],
  });
});
