import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { AuditLog } from "../../../../src/rotation/report/audit-log.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test("rotates a full log, and has written its entries in order when it is closed", async () => {
  const full = "\n".repeat(1_000_001);
  const path = join(tempDir({ audit: full }), "audit");
  const audit = new AuditLog(path, new RecordedLog());
  for (const version of "abc") audit.add({ version });
  await audit.close();
  expect(readFileSync(path, "utf8")).toBe('{"version":"a"}\n{"version":"b"}\n{"version":"c"}\n');
  expect(readFileSync(`${path}.1`, "utf8")).toBe(full);
});

test("creates no file if it is closed without an entry", async () => {
  const path = join(tempDir(), "audit");
  await new AuditLog(path, new RecordedLog()).close();
  expect(existsSync(path)).toBe(false);
});
