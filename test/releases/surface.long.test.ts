import { join, resolve } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { hasFullLoopbackRange, requireLoopbackRange } from "../support/harness/loopback.js";
import { findLostLines } from "./baseline.js";
import { findCoverageGaps, findUnderivedFields } from "./json/coverage.js";
import { deriveJsonSurface, type JsonSurface } from "./json/derive.js";
import { jsonOutputs } from "./json/outputs.js";
import { withAgent } from "./live/agent.js";
import { sampleJson } from "./live/json-samples.js";
import { observeSurface } from "./live/observe.js";

const root = resolve(import.meta.dirname, "../..");
const baseline = join(root, "test/fixtures/baseline");

let json: JsonSurface;
let observed: readonly string[];
let samples: ReadonlyMap<string, unknown>;
let clusterStatus: string;

beforeAll(async () => {
  json = deriveJsonSurface(root);
  if (!(await hasFullLoopbackRange())) return;
  await withAgent(root, async (agent) => {
    observed = await observeSurface(agent);
    clusterStatus = (await agent.run(["lb", "status", "-all"], agent.clientEnv)).stdout;
    samples = await sampleJson(agent);
  });
});

// A failure here means that a change breaks users' programs. Restore the public name in the code; do not edit
// the recorded lines, unless the commit explains why the release's behaviour was a bug.
describe("compatibility baseline", () => {
  test("the current build still supports the released flags, settings, exit codes, RPC, HTTP routes, metrics and handler input", () => {
    requireLoopbackRange();
    expect(findLostLines(join(baseline, "surface.txt"), observed)).toEqual([]);
  });

  test("piped lb status -all prints only rows and summaries for a healthy cluster", () => {
    requireLoopbackRange();
    expect(clusterStatus).toMatch(
      /^(\S+ +\S+ +wants \w+ +serves \w+ +ok\n)+(\S+: agree, 1 of 1 on \w+\n)+$/,
    );
  });

  test("the current build still has every field and enum value of the released JSON", () => {
    expect(findLostLines(join(baseline, "json.txt"), json.lines)).toEqual([]);
  });
});

describe("JSON output schema extraction", () => {
  test("extracts a schema for every command with -format, every HTTP route and every event kind", () => {
    requireLoopbackRange();
    expect(findCoverageGaps(json, observed)).toEqual([]);
  });

  test("extracts at least one schema entry for each registered JSON output", () => {
    const isFound = (name: string) => json.lines.some((line) => line.startsWith(`${name} | `));
    expect(jsonOutputs.filter(({ name }) => !isFound(name))).toEqual([]);
  });

  test("the extracted schema includes every field that a running agent and its commands return", () => {
    requireLoopbackRange();
    const underived = [...samples].flatMap(([name, sample]) =>
      findUnderivedFields(json, name, sample),
    );
    expect(underived).toEqual([]);
  });

  test.for([
    ["command", "flag bogus -format VALUE", "gossipd bogus"],
    ["route", "http GET /v1/bogus gives 200", "GET /v1/bogus"],
    ["event kind", 'http Deed.kind may be "bogus"', '"bogus"'],
  ] as const)("reports a %s that is missing from the extracted JSON schema", ([, line, name]) => {
    requireLoopbackRange();
    expect(findCoverageGaps(json, [...observed, line])).toContainEqual(
      expect.stringContaining(name),
    );
  });
});
