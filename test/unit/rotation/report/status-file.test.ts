import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { StatusFile } from "../../../../src/rotation/report/status-file.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test("renews an unchanged status for 30 s each time, and not when a periodic sync starts", async () => {
  const path = join(tempDir(), "status.json");
  let now = 0;
  let timer = Promise.withResolvers<void>();
  const host = {
    log: new RecordedLog(),
    now: () => now,
    wallClock: () => new Date(now).toISOString(),
    after: (delay, run) => {
      timer.resolve({ delay, run });
      return () => {};
    },
  };
  const file = new StatusFile(path, host, () => ({ keeper: file.keeper() }));
  file.touch();

  const writeTimes = [];
  while (now < 60_000) {
    const { delay, run } = await timer.promise;
    expect(delay).toBeLessThanOrEqual(10_000);
    now += delay;
    timer = Promise.withResolvers<void>();
    run();
    await timer.promise;
    const { keeper } = JSON.parse(readFileSync(path, "utf8"));
    expect(Date.parse(keeper.renewedBy)).toBe(now + 30_000);
    writeTimes.push(now);
  }
  expect(writeTimes.filter((at) => at % 30_000 === 0)).toEqual([0]);
});
