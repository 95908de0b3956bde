import { expect, test, vi } from "vitest";
import { checkPeerSample } from "../../../../src/doctor/cluster/peer-sample.ts";
import { createMember } from "../../../support/members.ts";

/** Checks three members, of which web2 is unresponsive. */
async function checkWithSilentPeer(aliveAtWeb1) {
  const reach = { address: "127.0.0.1:7946", tcp: "answers", udp: "answers" };
  const response = { alive: aliveAtWeb1, now: 0, reach };
  const query = vi.fn(async () => new Map([["web1", { response, sentAt: 0, receivedAt: 0 }]]));
  const peers = { probe: async () => reach, queryInboundReachability: query };
  const alive = [createMember("web1"), createMember("web2")];
  const known = { alive, unresponsive: alive.slice(1) };
  return { query, findings: await checkPeerSample(peers, "self", known, () => true) };
}

test("does not wait again for a peer that is unresponsive", async () => {
  const { query } = await checkWithSilentPeer(3);
  expect(query.mock.calls).toEqual([[["web1"]]]);
});

test.for([
  [1, "warn"],
  [2, "ok"],
  [3, "ok"],
  [4, "warn"],
])(
  "if one of three members is unresponsive, a peer's count of %i gives %s",
  async ([count, result]) => {
    const { findings } = await checkWithSilentPeer(count);
    expect(findings.find(({ check }) => check === "split")).toMatchObject({ result });
  },
);
