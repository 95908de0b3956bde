import { expect, test } from "vitest";
import { judgeGuess } from "../../../../../src/agent/net/advertise/guess-verdict.ts";
import { parseTestIp } from "../../../../support/agent/loopback-member.ts";

const [guess, other] = ["10.0.0.1", "10.9.0.1"].map(parseTestIp);

/** An agent to which the route has `source`, with its numbers of acks at the two addresses. */
function peer(source, atGuess, atOther) {
  const acks = [...Array(atGuess).fill(guess), ...Array(atOther).fill(other)];
  return { isContact: false, source, acks };
}

const contact = (...args) => ({ ...peer(...args), isContact: true });

test.for([
  ["replaces a guess that the contact cannot reach", [contact(other, 0, 3)], other],
  ["keeps a guess at which a single ack arrived", [contact(other, 1, 6)], guess],
  ["decides nothing without acks", [contact(other, 0, 0)], undefined],
  ["decides nothing after two acks elsewhere", [contact(other, 0, 2)], undefined],
  ["ignores a silent peer", [contact(other, 6, 6), peer(other, 0, 0)], guess],
  ["replaces a guess that only some reach", [contact(other, 0, 6), peer(guess, 6, 6)], other],
  ["replaces a guess that a peer cannot reach", [contact(other, 6, 6), peer(other, 0, 6)], other],
  ["keeps a guess on which a peer depends", [contact(other, 0, 6), peer(guess, 6, 0)], guess],
  ["keeps a guess on the contact's network", [contact(guess, 6, 6), peer(other, 0, 6)], guess],
])("%s", ([, evidence, expected]) => {
  expect(judgeGuess(guess, evidence)).toBe(expected);
});
