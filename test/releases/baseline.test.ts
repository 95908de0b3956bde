import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { tempDir } from "../support/temp-dir.js";
import { extendBaseline, findLostLines } from "./baseline.js";

test("still requires a line after a release that lacks it has been recorded", () => {
  const file = join(tempDir(), "surface.txt");
  writeFileSync(file, "dropped\nkept\n");
  extendBaseline(file, ["kept", "added"]);
  expect(findLostLines(file, ["kept"])).toEqual(["added", "dropped"]);
});
