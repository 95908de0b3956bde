import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { lazyImport } from "../../../src/base/lazy-import.ts";

test("throws an error that says to restart the agent when a lazily imported ES module is missing", async () => {
  const missingPath = "../../../src/base/gone.js";
  const loading = lazyImport(
    () => import(/* @vite-ignore */ `file://${import.meta.dirname}/${missingPath}`),
  );
  await expect(loading).rejects.toThrow(OperatorError);
  await expect(loading).rejects.toThrow("restart the agent");
});

test("throws an error that says to restart the agent when a lazily imported CommonJS module is missing", async () => {
  const load = async (): Promise<unknown> => createRequire(import.meta.url)("./gone.cjs");
  await expect(lazyImport(load)).rejects.toThrow("restart the agent");
});

test("rethrows other load errors unchanged", async () => {
  const error = new Error("unexpected error");
  await expect(lazyImport(() => Promise.reject(error))).rejects.toBe(error);
});
