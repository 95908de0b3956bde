import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { surfaceOf } from "./surface.js";

const releases = fileURLToPath(new URL("../fixtures/releases/", import.meta.url));

// A line leaves such a list only with a commit that says which wrong result it was.
test.for(readdirSync(releases))(
  "all that release %s offers is still there",
  { timeout: 120_000 },
  async (release) => {
    const today = new Set(await surfaceOf(fileURLToPath(new URL("../../", import.meta.url))));
    const offered = readFileSync(`${releases}${release}/surface.txt`, "utf8").trimEnd().split("\n");
    expect(offered.filter((line) => !today.has(line))).toEqual([]);
  },
);
