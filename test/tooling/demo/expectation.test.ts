import { describe, expect, test } from "vitest";
import {
  applyChange,
  ConvergenceChecker,
  diffServers,
  getConvergenceTimeout,
} from "../../../demo/expectation.ts";

const threeServers = new Map([
  ["web1", "127.0.0.11:1001"],
  ["web2", "127.0.0.12:1002"],
  ["web3", "127.0.0.13:1003"],
]);
const allAddresses = [...threeServers.values()];

test.for([
  {
    change: { kind: "add", name: "web4", address: "127.0.0.14:1004" },
    serves: [...allAddresses, "127.0.0.14:1004"],
  },
  { change: { kind: "stop", name: "web2" }, serves: ["127.0.0.11:1001", "127.0.0.13:1003"] },
  { change: { kind: "kill", name: "web1" }, serves: ["127.0.0.12:1002", "127.0.0.13:1003"] },
  {
    change: { kind: "restart", name: "web2", address: "127.0.0.15:1005" },
    serves: ["127.0.0.11:1001", "127.0.0.15:1005", "127.0.0.13:1003"],
  },
] as const)(
  "computes the expected backends after $change.kind $change.name as $serves",
  ({ change, serves }) => {
    expect([...applyChange(threeServers, change).values()]).toEqual(serves);
    expect([...threeServers.values()]).toEqual(allAddresses);
  },
);

test.for([
  { served: allAddresses, differences: [] },
  { served: [...allAddresses].reverse(), differences: [] },
  {
    served: ["127.0.0.11:1001", "127.0.0.13:1003"],
    differences: ["web2 (127.0.0.12:1002) is missing"],
  },
  {
    served: [...allAddresses, "127.0.0.9:1"],
    differences: ["127.0.0.9:1 should have been removed"],
  },
  {
    served: ["127.0.0.11:1001", "127.0.0.12:1002", "127.0.0.13:9"],
    differences: ["web3 (127.0.0.13:1003) is missing", "127.0.0.13:9 should have been removed"],
  },
])("diffServers reports $differences for $served", ({ served, differences }) => {
  expect(diffServers(threeServers, served)).toEqual(differences);
});

test("the convergence timeout is longer for a crash and grows with the cluster size", () => {
  expect(getConvergenceTimeout("kill", 5)).toBe(8_000 + 4_000 + 6_000);
  expect(getConvergenceTimeout("kill", 9)).toBeGreaterThan(getConvergenceTimeout("kill", 5));
  expect(getConvergenceTimeout("stop", 5)).toBe(12_000);
});

describe("ConvergenceChecker after stopping web2", () => {
  const expected = applyChange(threeServers, { kind: "stop", name: "web2" });
  const converged = [...expected.values()];
  const runChecker = (
    observations: readonly (readonly [number, readonly string[] | undefined])[],
  ) => {
    const checker = new ConvergenceChecker(threeServers, expected, 1_000, 5_000);
    for (const [now, served] of observations) checker.observe(now, served);
    return { after: checker.convergedAfter, errors: checker.errors };
  };

  test("records the convergence time and no errors while the backends stay correct", () => {
    const observations = [
      [1_200, allAddresses],
      [3_000, converged],
      [9_000, converged],
    ] as const;
    expect(runChecker(observations)).toEqual({ after: 2_000, errors: [] });
  });

  test("reports a single error when the backend list diverges after converging", () => {
    const observations = [
      [1_200, converged],
      [1_400, allAddresses],
      [1_600, allAddresses],
    ] as const;
    const errors = ["after converging, 127.0.0.12:1002 should have been removed"];
    expect(runChecker(observations)).toEqual({ after: 200, errors });
  });

  test("reports an error when an unrelated backend disappears before convergence", () => {
    const errors = ["web3 (127.0.0.13:1003) was removed during an unrelated change"];
    const observations = [
      [1_200, ["127.0.0.11:1001"]],
      [1_400, converged],
    ] as const;
    expect(runChecker(observations)).toEqual({ after: 400, errors });
  });

  test("reports a balancer that does not converge in time", () => {
    const errors = ["did not converge within 5 s: 127.0.0.12:1002 should have been removed"];
    const observations = [
      [5_900, allAddresses],
      [6_100, allAddresses],
    ] as const;
    expect(runChecker(observations)).toEqual({ after: undefined, errors });
  });

  test("tolerates an unresponsive balancer for up to two seconds", () => {
    expect(runChecker([[2_900, undefined]]).errors).toEqual([]);
    expect(runChecker([[3_100, undefined]]).errors).toEqual(["the proxy is not responding"]);
  });
});
