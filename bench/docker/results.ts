import { readFileSync } from "node:fs";

/** A measurement by a scenario in test/docker. A results file has one per line, as JSON. */
export interface ScenarioResult {
  readonly stack: string;
  /** The injected fault or change, such as "Web container killed". */
  readonly scenario: string;
  /** What was measured, such as "until the replacement serves". */
  readonly measured: string;
  readonly millis?: number | undefined;
  /** The time to stay under. Tests only record it, because the time depends on the machine. */
  readonly targetMillis?: number | undefined;
  /** Request counts, if the scenario ran under load. */
  readonly requests?: { readonly lost: number; readonly total: number };
}

export function readResults(path: string): ScenarioResult[] {
  return readFileSync(path, "utf8")
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as ScenarioResult);
}

/** Renders the results as a Markdown table, with each time next to its target. */
export function renderResults(results: readonly ScenarioResult[]): string {
  const rows = results.map(({ stack, scenario, measured, millis, targetMillis, requests }) => [
    stack,
    scenario,
    measured,
    formatTime(millis),
    formatTarget(millis, targetMillis),
    requests === undefined ? "–" : `${requests.lost} of ${requests.total}`,
  ]);
  return [
    ["Stack", "Scenario", "Measured", "Time", "Target", "Requests lost"],
    ["---", "---", "---", "---:", "---", "---:"],
    ...rows,
  ]
    .map((cells) => `| ${cells.join(" | ")} |\n`)
    .join("");
}

function formatTime(millis: number | undefined): string {
  if (millis === undefined) return "–";
  return millis < 1_000 ? `${Math.round(millis)} ms` : `${(millis / 1_000).toFixed(1)} s`;
}

function formatTarget(millis: number | undefined, targetMillis: number | undefined): string {
  if (millis === undefined || targetMillis === undefined) return "–";
  return `${targetMillis / 1_000} s, ${millis < targetMillis ? "met" : "missed"}`;
}
