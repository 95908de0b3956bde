import { describe, expect, it } from "vitest";
import { missingPrograms } from "../../support/system/programs.ts";
import { createCertificate } from "./certificate.ts";
import { compareWithHandWritten } from "./compare.ts";
import { keywordGroups, listServerKeywords, untestedKeywords } from "./haproxy-keywords.ts";
import { createHaproxySubject, haproxyDimensions, isValidHaproxyCase } from "./haproxy-subject.ts";
import { selectCombinations } from "./sample.ts";

const isMissing = missingPrograms("haproxy", "openssl").length > 0;

describe.skipIf(isMissing)("a managed block in HAProxy behaves like hand-written servers", () => {
  if (isMissing) return;
  const certificate = createCertificate();
  const keywords = listServerKeywords();

  it("accounts for every server keyword of the installed HAProxy", () => {
    const context = { certificate, neighbour: { name: "", ip: "", weight: 1 }, name: "web1" };
    const options = Object.values(keywordGroups).flatMap((group) => group(context));
    const known = new Set([
      ...options.map((option) => option.split(" ")[0]),
      ...Object.values(untestedKeywords).flat(),
    ]);
    expect(keywords).toContain("check");
    expect([...keywords].filter((keyword) => !known.has(keyword))).toEqual([]);
  });

  it.each(selectCombinations(haproxyDimensions, isValidHaproxyCase, 4))("%s", (_, combination) =>
    compareWithHandWritten(createHaproxySubject(combination, certificate, keywords), certificate),
  );
});
