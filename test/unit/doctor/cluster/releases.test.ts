import { expect, test } from "vitest";
import { checkReleases } from "../../../../src/doctor/cluster/releases.ts";
import { summarizeFindings } from "../helpers.ts";

test.for([
  {
    releases: { self: "3.0.0", a: "3.0.0", b: "3.0.0" },
    finding: "ok: gossipd 3.0.0 on 3 members",
  },
  {
    releases: { self: "3.0.0", a: "3.0.0" },
    finding: "ok: gossipd 3.0.0 on 2 members; Serf or no response: b",
  },
  {
    releases: { self: "3.0.0", a: undefined, b: "3.1.0" },
    finding:
      "warn: self runs gossipd 3.0.0, but there is an unknown release on a; gossipd 3.1.0 on b",
  },
  {
    releases: { a: "3.0.0", b: "3.1.0" },
    finding:
      "warn: a runs gossipd 3.0.0, but there is gossipd 3.1.0 on b; Serf or no response: self",
  },
  { releases: {}, finding: expect.stringMatching(/^skipped: not checked/) },
])("reports $finding", ({ finding, releases }) => {
  const findings = checkReleases("self", ["self", "a", "b"], new Map(Object.entries(releases)));
  expect(summarizeFindings(findings)).toEqual([finding]);
});
