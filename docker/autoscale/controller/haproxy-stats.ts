/** HAProxy's aggregate statistics for one backend. */
export interface BackendStats {
  /** Requests that are being served or are queued. */
  readonly inFlight: number;
  /** The subset of `inFlight` that is waiting for a server. */
  readonly queued: number;
  /** Total requests since HAProxy started. */
  readonly requests: number;
}

/**
 * Extracts the statistics of `backend` from HAProxy's CSV output (management guide, section 9.1).
 * Columns are looked up by their header names. Returns undefined if the backend is missing or the
 * input is malformed.
 */
export function parseBackendStats(csv: string, backend: string): BackendStats | undefined {
  const [head = "", ...rows] = csv.split("\n", 10_000);
  const names = head.replace(/^# /, "").split(",");
  const column = (row: readonly string[], name: string): string => row[names.indexOf(name)] ?? "";
  const row = rows
    .map((line) => line.split(","))
    .find((cells) => column(cells, "pxname") === backend && column(cells, "svname") === "BACKEND");
  if (row === undefined) return undefined;
  const [inFlight, queued, requests] = ["scur", "qcur", "req_tot"].map((name) =>
    Number(column(row, name) || Number.NaN),
  );
  if (!isCount(inFlight) || !isCount(queued) || !isCount(requests)) return undefined;
  return { inFlight, queued, requests };
}

function isCount(value: number | undefined): value is number {
  return value !== undefined && Number.isSafeInteger(value) && value >= 0;
}
