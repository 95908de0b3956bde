import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { validateNginxConfig } from "../../../../src/proxies/nginx/config-validation.ts";
import { findNginxInstallation } from "../../../../src/proxies/nginx/installation.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const binary = "true";
const timeout = 20_000;

/** Creates a config that includes a symlink loop, which is unreadable even for root. */
function createConfigFiles() {
  const directory = tempDir({
    "nginx.conf": "include loop;\ninclude pool.conf;\n",
    "pool.conf": "",
  });
  const loop = join(directory, "loop");
  symlinkSync(loop, loop);
  return { loop, mainFile: join(directory, "nginx.conf"), file: join(directory, "pool.conf") };
}

test("throws OperatorError for an unreadable main file", async () => {
  const { file, loop } = createConfigFiles();
  const launch = { process: undefined };
  const found = findNginxInstallation({ binary, mainFile: loop, file, timeout }, "", launch);
  await expect(found).rejects.toThrow(OperatorError);
  await expect(found).rejects.toThrow(`cannot read ${loop}: too many levels of symbolic links`);
});

test("throws OperatorError for an unreadable included file", async () => {
  const { file, loop, mainFile } = createConfigFiles();
  const checked = validateNginxConfig({ binary, file, staged: file, mainFile, timeout });
  await expect(checked).rejects.toThrow(OperatorError);
  await expect(checked).rejects.toThrow(
    `cannot validate ${file}: too many levels of symbolic links (${loop})`,
  );
});
