import type { HandlerRun, HandlerStatus } from "../../../src/observe/handler-run.ts";

/** Returns the status of a handler whose only run has succeeded, unless `run` overrides that. */
export function createHandlerStatus(run: Partial<HandlerRun> = {}): HandlerStatus {
  const lastRun: HandlerRun = {
    script: "/etc/gossipd/notify.sh",
    filters: ["member-update", "member-failed"],
    id: 1,
    event: "member-update",
    nodes: ["web-1"],
    count: 1,
    startedAt: new Date(Date.now() - 300_000).toISOString(),
    tookMillis: 84,
    attempt: 1,
    cause: "event",
    result: "ok",
    failure: null,
    exitStatus: 0,
    output: "",
    ...run,
  };
  const isOk = lastRun.result === "ok";
  return {
    script: lastRun.script,
    filters: lastRun.filters,
    kind: "event",
    retries: false,
    running: null,
    waiting: 0,
    resting: null,
    counts: { runs: 1, failures: isOk ? 0 : 1, timeouts: 0, retries: 0, givenUp: 0 },
    times: { sumMillis: 84, buckets: [] },
    lastRun,
    lastSuccessAt: isOk ? lastRun.startedAt : null,
    seen: null,
  };
}
