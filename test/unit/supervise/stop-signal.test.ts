import { expect, test } from "vitest";
import { parseStopSignal } from "../../../src/supervise/restart-policy.ts";

test.for([
  ["TERM", "SIGTERM"],
  ["sigquit", "SIGQUIT"],
  ["10", "SIGUSR1"],
  ["", undefined],
] as const)("parses stop signal %s as %s", ([text, signal]) => {
  expect(parseStopSignal(text)).toBe(signal);
});

test.for(["STOPP", "0", "99"])("rejects the invalid stop signal %j", (text) => {
  expect(() => parseStopSignal(text)).toThrow(/^-stop-signal \(stop_signal\): unknown signal/);
});
