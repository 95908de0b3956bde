import { expect, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { parseRestartPolicy, RestartBackoff } from "../../../src/supervise/restart-policy.ts";

/** Returns the restart delays for a sequence of runs, each given as `[uptime, exit status]`. */
function restartDelays(
  policy: string,
  ...runs: readonly [number, number][]
): (number | undefined)[] {
  const backoff = new RestartBackoff(parseRestartPolicy(policy));
  return runs.map(([uptime, status]) => backoff.nextDelay(uptime, status));
}

test.for(["", "never", "on-failure:", "on-failure:0", "on-failure:-1", "always:3", "On-Failure"])(
  "rejects the invalid restart policy %j",
  (text) => {
    expect(() => parseRestartPolicy(text)).toThrow(OperatorError);
    expect(() => parseRestartPolicy(text)).toThrow(/^-restart \(restart\): .* on-failure:N/);
  },
);

test("doubles the restart delay up to 30 seconds", () => {
  const runs = Array.from({ length: 11 }, (): [number, number] => [5, 1]);
  expect(restartDelays("always", ...runs)).toEqual([
    100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 30_000, 30_000,
  ]);
});

test("resets the backoff after 10 seconds of uptime", () => {
  expect(restartDelays("always", [5, 1], [9_999, 1], [10_000, 1], [5, 1])).toEqual([
    100, 200, 100, 200,
  ]);
});

test.for<{ policy: string; status: number; rest: number | undefined }>([
  { policy: "no", status: 1, rest: undefined },
  { policy: "on-failure", status: 0, rest: undefined },
  { policy: "on-failure", status: 1, rest: 100 },
  { policy: "on-failure", status: 137, rest: 100 },
  { policy: "always", status: 0, rest: 100 },
])(
  "returns restart delay $rest for policy $policy and exit status $status",
  ({ policy, rest, status }) => {
    expect(restartDelays(policy, [60_000, status])).toEqual([rest]);
  },
);

test("stops restarting after two consecutive failed restarts with on-failure:2", () => {
  expect(restartDelays("on-failure:2", [5, 1], [5, 1], [5, 1])).toEqual([100, 200, undefined]);
  expect(restartDelays("on-failure:2", [5, 1], [5, 1], [20_000, 1], [5, 1])).toEqual([
    100, 200, 100, 200,
  ]);
});
