import { expect, test } from "vitest";
import { compareWithSerf, readManual } from "./compare.ts";
import { scenarios } from "./scenarios.ts";

compareWithSerf(scenarios.filter(({ isSlow }) => !isSlow));

test("every extension of SWIM and Serf has a scenario", () => {
  const section = /^## Extensions.*?^## /ms.exec(readManual("architecture.md"))?.[0] ?? "";
  const documented = Array.from(section.matchAll(/^\| ([^|(]+) \(`src/gm), ([, name]) => name);
  expect(new Set(scenarios.flatMap(({ extensions = [] }) => extensions))).toEqual(
    new Set(documented),
  );
});
