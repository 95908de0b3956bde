import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { OperatorError } from "../../src/base/errors.js";
import { validateNginxConfig } from "../../src/lb/nginx/check.js";
import { findInstallation } from "../../src/lb/nginx/installation.js";
import { tempDir } from "../agent/temp-dir.js";

const binary = "true";
const timeout = 20_000;

/** Creates a config that includes a symlink loop, which is unreadable even for root. */
function files() {
  const folder = tempDir({ "nginx.conf": "include loop;\ninclude pool.conf;\n", "pool.conf": "" });
  const loop = join(folder, "loop");
  symlinkSync(loop, loop);
  return { loop, mainFile: join(folder, "nginx.conf"), file: join(folder, "pool.conf") };
}

test("throws OperatorError for an unreadable main file", async () => {
  const { file, loop } = files();
  const start = { process: undefined, program: undefined, mainFile: undefined };
  const found = findInstallation({ binary, mainFile: loop }, file, "", start, timeout);
  await expect(found).rejects.toThrow(OperatorError);
  await expect(found).rejects.toThrow(`cannot read ${loop}: too many levels of symbolic links`);
});

test("throws OperatorError for an unreadable included file", async () => {
  const { file, loop, mainFile } = files();
  const checked = validateNginxConfig({ binary, file, staged: file, mainFile, timeout });
  await expect(checked).rejects.toThrow(OperatorError);
  await expect(checked).rejects.toThrow(
    `cannot check ${file}: too many levels of symbolic links (${loop})`,
  );
});
