import { appendFileSync, existsSync, readFileSync } from "node:fs";

/** A row of the fault injection table in docker/README.md. */
export interface FaultResult {
  readonly stack: string;
  /** The injected fault, such as "a web container is stopped". */
  readonly breaks: string;
  /** The observed behaviour, such as "drained, then stopped". */
  readonly happens: string;
  /** Reaction time in ms, or undefined if not applicable. */
  readonly took: number | undefined;
  /** Number of lost requests, or undefined if there was no load. */
  readonly lost: number | undefined;
  /** Total number of requests sent. */
  readonly of: number | undefined;
}

const file = process.env.DOCKER_FIGURES;

/** Records a row for the table that `npm run test:docker` prints at the end. */
export function recordFaultResult(result: FaultResult): void {
  if (file !== undefined) appendFileSync(file, `${JSON.stringify(result)}\n`);
}

/** Renders the rows recorded in `path` as a Markdown table. */
export function renderResultTable(path: string): string {
  if (!existsSync(path)) return "no figures";
  const results = readFileSync(path, "utf8")
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as FaultResult);
  const rows = results.map(({ stack, breaks, happens, took, lost, of }) =>
    [stack, breaks, happens, formatTime(took), formatLoss(lost, of)].join(" | "),
  );
  return [
    "| stack | what breaks | what happens | how fast | requests lost |",
    "|---|---|---|---|---|",
    ...rows.map((row) => `| ${row} |`),
  ].join("\n");
}

function formatTime(millis: number | undefined): string {
  if (millis === undefined) return "–";
  return millis < 1_000 ? `${Math.round(millis)} ms` : `${(millis / 1_000).toFixed(1)} s`;
}

function formatLoss(lost: number | undefined, of: number | undefined): string {
  if (lost === undefined) return "–";
  return of === undefined ? String(lost) : `${lost} of ${of}`;
}
