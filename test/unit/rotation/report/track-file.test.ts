import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import {
  computeKeepalivedTrackValue,
  KeepalivedTrackFile,
} from "../../../../src/rotation/report/track-file.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test.for([
  { areReachable: true, value: 0, preferred: 20 },
  { areReachable: false, value: -254, preferred: -254 },
])(
  "the keepalived priority adjustment is $value, or $preferred on the preferred node (proxies reachable: $areReachable)",
  ({ areReachable, value, preferred }) => {
    expect(computeKeepalivedTrackValue(areReachable, false)).toBe(value);
    expect(computeKeepalivedTrackValue(areReachable, true)).toBe(preferred);
  },
);

test("gives a draining node a keepalived priority between those of a failed balancer and a healthy node", () => {
  expect(computeKeepalivedTrackValue(true, true, true)).toBe(-20);
  expect(computeKeepalivedTrackValue(false, false, true)).toBe(-254);
});

test("writes the track file only when the value changes, and retries after a failed write", async () => {
  const directory = tempDir();
  const log = new RecordedLog();
  const path = join(directory, "run", "address");
  const file = new KeepalivedTrackFile(path, log);
  for (let count = 0; count < 3; count += 1) file.set(0);
  await file.flush();
  expect(log.lines.map(({ message }) => message)).toEqual(["failed to write track file"]);
  mkdirSync(join(directory, "run"));
  for (const value of [0, 0, -254]) file.set(value);
  await file.flush();
  expect(readFileSync(path, "utf8")).toBe("-254\n");
  expect(log.lines.filter(({ message }) => message === "track file written")).toHaveLength(2);
});
