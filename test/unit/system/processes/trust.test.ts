import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isProtectedPath } from "../../../../src/system/processes/trust.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test.for([
  { path: "parent/file", parent: 0o755, file: 0o644, isProtected: true },
  { path: "parent/file", parent: 0o775, file: 0o664, isProtected: true },
  { path: "parent/file", parent: 0o755, file: 0o666, isProtected: false },
  { path: "parent/file", parent: 0o777, file: 0o644, isProtected: false },
  { path: "parent/file", parent: 0o1777, file: 0o644, isProtected: true },
  { path: "parent", parent: 0o1777, file: 0o644, isProtected: false },
  { path: "parent/missing", parent: 0o755, file: 0o644, isProtected: false },
  { path: "link", parent: 0o755, file: 0o644, isProtected: true },
  { path: "link", parent: 0o777, file: 0o644, isProtected: false },
])("isProtectedPath: %j", async ({ file, isProtected, parent, path }) => {
  const root = tempDir();
  mkdirSync(join(root, "parent"));
  writeFileSync(join(root, "parent/file"), "");
  symlinkSync("parent/file", join(root, "link"));
  chmodSync(join(root, "parent/file"), file);
  chmodSync(join(root, "parent"), parent);
  expect(await isProtectedPath(join(root, path))).toBe(isProtected);
});

test.for([
  { path: "safe/../file", isProtected: true },
  { path: "safe/deep/../../file", isProtected: true },
  { path: "open/link/../../file", isProtected: false },
  { path: "open/../file", isProtected: false },
  { path: "chain", isProtected: false },
  { path: "to-deep/../file", isProtected: false },
  { path: "to-deep/../open", isProtected: false },
  { path: "to-proc/file", isProtected: false },
  { path: "file/../file", isProtected: false },
  { path: "loop", isProtected: false },
])("isProtectedPath resolves a path as the kernel does: %j", async ({ isProtected, path }) => {
  const root = tempDir();
  mkdirSync(join(root, "safe/deep"), { recursive: true });
  mkdirSync(join(root, "open"));
  chmodSync(join(root, "open"), 0o777);
  writeFileSync(join(root, "file"), "");
  writeFileSync(join(root, "safe/file"), "");
  writeFileSync(join(root, "safe/open"), "");
  chmodSync(join(root, "safe/file"), 0o666);
  symlinkSync("../safe/deep", join(root, "open/link"));
  symlinkSync("../file", join(root, "open/hop"));
  symlinkSync("open/hop", join(root, "chain"));
  symlinkSync(join(root, "safe/deep"), join(root, "to-deep"));
  symlinkSync(`/proc/self/root${root}`, join(root, "to-proc"));
  symlinkSync("loop", join(root, "loop"));
  expect(await isProtectedPath(`${root}/${path}`)).toBe(isProtected);
});

test("isProtectedPath rejects a path through the root directory of a process", async () => {
  expect(await isProtectedPath(`/proc/${process.pid}/root${tempDir()}`)).toBe(false);
});
