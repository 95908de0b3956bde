import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { BalancerStatus } from "../../../../src/lb/report/status.js";
import {
  computeKeepalivedTrackValue,
  KeepalivedTrackFile,
} from "../../../../src/lb/report/track-file.js";
import { RecordedLog } from "../../../support/recorded-log.js";
import { tempDir } from "../../../support/temp-dir.js";

const balancer = (condition: BalancerStatus["condition"], process: string | null): BalancerStatus =>
  ({ condition, process }) as BalancerStatus;

test.for([
  { title: "an in-sync proxy", balancers: [balancer("in step", "1@2")], value: 0, preferred: 20 },
  {
    title: "a proxy that runs its last good config",
    balancers: [balancer("failed", "1@2")],
    value: 0,
    preferred: 20,
  },
  {
    title: "an unreachable proxy",
    balancers: [balancer("failed", null)],
    value: -254,
    preferred: -254,
  },
  {
    title: "two proxies of which one is unreachable",
    balancers: [balancer("in step", "1@2"), balancer("waiting", null)],
    value: -254,
    preferred: -254,
  },
  {
    title: "a balancer that is warming up",
    balancers: [balancer("warming up", null)],
    value: 0,
    preferred: 20,
  },
])(
  "the keepalived priority adjustment for $title is $value, or $preferred on the preferred node",
  ({ balancers, value, preferred }) => {
    expect(computeKeepalivedTrackValue(balancers, false)).toBe(value);
    expect(computeKeepalivedTrackValue(balancers, true)).toBe(preferred);
  },
);

test("gives a draining node a keepalived priority between those of a failed balancer and a healthy node", () => {
  expect(computeKeepalivedTrackValue([balancer("in step", "1@2")], true, true)).toBe(-20);
  expect(computeKeepalivedTrackValue([balancer("failed", null)], false, true)).toBe(-254);
});

test("writes the track file only when the value changes, and retries after a failed write", () => {
  const directory = tempDir();
  const log = new RecordedLog();
  const path = join(directory, "run", "address");
  const file = new KeepalivedTrackFile(path, log);
  for (let count = 0; count < 3; count += 1) file.set(0);
  expect(log.lines.map(({ message }) => message)).toEqual(["failed to write track file"]);
  mkdirSync(join(directory, "run"));
  for (const value of [0, 0, -254]) file.set(value);
  expect(readFileSync(path, "utf8")).toBe("-254\n");
  expect(log.lines.filter(({ message }) => message === "track file written")).toHaveLength(2);
});
