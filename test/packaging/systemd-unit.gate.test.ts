import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { missingPrograms } from "../support/system/programs.ts";
import { tempDir } from "../support/temp-dir.ts";

const unit = readFileSync(new URL("../../docker/systemd/gossipd.service", import.meta.url), "utf8");

test.skipIf(missingPrograms("systemd-analyze").length > 0)(
  "the systemd unit passes systemd-analyze verify and the security exposure threshold",
  () => {
    const path = join(tempDir(), "gossipd.service");
    // gossipd may not be installed on the test machine.
    writeFileSync(path, unit.replace("ExecStart=gossipd", "ExecStart=/bin/true"));
    const analyze = (...args: string[]): string =>
      execFileSync("systemd-analyze", [...args, path], { encoding: "utf8", stdio: "pipe" });
    expect(analyze("verify")).toBe("");
    // Fails if the exposure score is above 2.5 out of 10.
    analyze("security", "--offline=true", "--no-pager", "--threshold=25");
  },
);
