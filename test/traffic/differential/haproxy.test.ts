import { describe, expect, it } from "vitest";
import { missingPrograms } from "../../support/system/programs.js";
import { createCertificate } from "./certificate.js";
import { compareWithHandWritten } from "./compare.js";
import { keywordGroups, listServerKeywords, untestedKeywords } from "./haproxy-keywords.js";
import { createHaproxySubject, haproxyDimensions, isValidHaproxyCase } from "./haproxy-subject.js";
import { selectCombinations } from "./sample.js";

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
