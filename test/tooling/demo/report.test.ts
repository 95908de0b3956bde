import { expect, test } from "vitest";
import { ConvergenceChecker, type ExpectedServers } from "../../../demo/expectation.ts";
import type { RequestOutcome } from "../../../demo/load.ts";
import { evaluateRun, findPhase, formatSummary, Phase } from "../../../demo/report.ts";

const nodes: ExpectedServers = new Map([["web1", "127.0.0.11:1001"]]);

const succeeded = (startedAt: number, by: string): RequestOutcome => ({
  kind: "succeeded",
  startedAt,
  duration: 7,
  by,
});
const lost = (startedAt: number, duration = 7): RequestOutcome => ({
  kind: "lost",
  startedAt,
  duration,
  reason: "GET reset",
});

/** Creates a phase that starts at `began` and converges half a second later. */
function createPhase(title: string, graceful: boolean, startedAt: number): Phase {
  const checker = new ConvergenceChecker(nodes, nodes, startedAt, 5_000);
  checker.observe(startedAt + 500, [...nodes.values()]);
  return new Phase(title, graceful, checker);
}

test("summarises a passing run as a table and a success message", () => {
  const start = createPhase("start 1 node", true, 0);
  const crash = createPhase("kill -9 web2", false, 1_000);
  start.add(succeeded(600, "web1"));
  crash.add(succeeded(1_200, "web1"));
  crash.add(succeeded(1_200, "web2"));
  crash.add(lost(1_300));
  expect(formatSummary([start, crash])).toEqual([
    "step          converged  succeeded  web1  web2  slowest  failed",
    "start 1 node      0.5 s          1     1     -     7 ms       0",
    "kill -9 web2      0.5 s          2     1     1     7 ms       1",
  ]);
  expect(evaluateRun([start, crash])).toEqual({
    passed: true,
    lines: [
      "The proxy converged after every step, and no graceful change lost a request.",
      "1 request failed because of kill -9, and none after the proxy had converged.",
    ],
  });
});

test("marks the demo run as failed if a request is lost during a graceful membership change", () => {
  const stop = createPhase("stop web1", true, 0);
  stop.add(lost(100));
  expect(evaluateRun([stop])).toEqual({
    passed: false,
    lines: ["stop web1: 1 request failed during a graceful change: 1 x GET reset"],
  });
});

test("marks the demo run as failed if a request is lost after the balancer has recovered from a backend crash", () => {
  const crash = createPhase("kill -9 web1", false, 0);
  crash.add(lost(400));
  crash.add(lost(600));
  expect(evaluateRun([crash]).lines).toEqual([
    "kill -9 web1: 1 request failed after the proxy had converged",
  ]);
});

test("fails a run in which the balancer never converged", () => {
  const never = new Phase("add web4", true, new ConvergenceChecker(nodes, nodes, 0, 5_000));
  expect(evaluateRun([never])).toEqual({
    passed: false,
    lines: ["add web4: the proxy never converged"],
  });
});

test.for([
  { startedAt: 500, duration: 10, title: "start" },
  { startedAt: 1_500, duration: 10, title: "kill" },
  { startedAt: 2_500, duration: 10, title: "restart" },
  // The request was in flight when the node died, so it belongs to the crash.
  { startedAt: 995, duration: 10, title: "kill" },
  // The request started during the crash phase and failed in a later one.
  { startedAt: 1_500, duration: 5_000, title: "kill" },
])(
  "assigns a request that started at $startedAt and took $duration to the phase $title",
  ({ startedAt, duration, title }) => {
    const phases = [
      createPhase("start", true, 0),
      createPhase("kill", false, 1_000),
      createPhase("restart", true, 2_000),
    ];
    expect(findPhase(lost(startedAt, duration), phases)?.title).toBe(title);
  },
);
