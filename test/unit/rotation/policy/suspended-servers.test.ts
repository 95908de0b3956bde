import { describe, expect, test } from "vitest";
import {
  edgeConfig,
  member,
  PolicyHarness,
  readyNodes,
  serverStates,
  tcpCheck,
  webMembers,
  webPool,
} from "../../../support/lb/policy.ts";

/** Returns a checked pool whose servers have all passed their first health check. */
function startPool(size: number, pool = {}) {
  const config = { ...edgeConfig, pools: [{ ...webPool, probe: tcpCheck, ...pool }] };
  const harness = new PolicyHarness(config, webMembers(size));
  const setResults = (results: readonly string[]) => {
    for (const [index, result] of results.entries())
      harness.checkResults.set(`10.0.0.${index + 1}:80`, result);
    return harness.decide();
  };
  setResults(Array(size).fill("yes"));
  return { harness, setResults };
}

const suspect = (name: string) => member(name, { suspected: true });

describe("a pool whose servers are all suspect", () => {
  test.for([
    { results: ["no", "no", "no"], ready: ["web1", "web2", "web3"] },
    { results: ["no", "unknown", "unknown"], ready: ["web1", "web2", "web3"] },
    { results: ["no", "no", "yes"], ready: ["web2", "web3"] },
    { results: ["no", "no"], ready: ["web1", "web2"] },
    { results: ["yes", "no"], ready: ["web1"] },
  ])("serves $ready if the checks give $results", ({ ready, results }) => {
    const { harness, setResults } = startPool(results.length);
    setResults(results);
    const decision = harness.setMembers(webMembers(results.length, { suspected: true }));
    expect(readyNodes(decision)).toEqual(ready);
  });

  test("suspends a server as soon as another member is no longer suspect", () => {
    const { harness, setResults } = startPool(2);
    setResults(["no", "no"]);
    harness.setMembers([suspect("web1"), suspect("web2")]);
    expect(readyNodes(harness.setMembers([suspect("web1"), member("web2")]))).toEqual(["web2"]);
  });

  test("keeps an existing suspension, and adds none", () => {
    const { harness, setResults } = startPool(4, { maxSuspects: 1 });
    setResults(["no", "no", "no", "no"]);
    harness.setMembers([...webMembers(3), suspect("web4")]);
    const decision = harness.setMembers(webMembers(4, { suspected: true }));
    expect(readyNodes(decision)).toEqual(["web1", "web2", "web3"]);
  });

  test("suspends a server if a disputed one still works", () => {
    const { harness, setResults } = startPool(3);
    setResults(["no", "no", "yes"]);
    const members = [suspect("web1"), suspect("web2"), member("web3", { status: "failed" })];
    expect(serverStates(harness.setMembers(members))).toEqual([
      "web1 drain suspected",
      "web2 ready alive",
      "web3 ready disputed",
    ]);
  });

  test("suspends a server if the pool has no health check", () => {
    const { harness } = startPool(2, { probe: undefined });
    expect(readyNodes(harness.setMembers(webMembers(2, { suspected: true })))).toEqual(["web2"]);
  });
});
