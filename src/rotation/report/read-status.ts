import { join } from "node:path";
import { OperatorError, withErrorPrefix } from "../../base/errors.ts";
import { tryParseJson } from "../../base/json/json-object.ts";
import { formatDuration } from "../../base/time/duration.ts";
import { readRegularFile } from "../../system/files/read-text.ts";
import { judgeServer, type MemberVerdict } from "../model/verdict.ts";
import type { BalancerStatus, LbStatus } from "./status.ts";

/** Returns the path of the status file in a state directory. */
export function getStatusFilePath(stateDir: string): string {
  return join(stateDir, "status.json");
}

/** Maximum size of a status file, which is enough for more than 10,000 servers. */
const maxBytes = 64 * 1024 * 1024;

/** Reads a status file. Throws OperatorError if it is unreadable or malformed. */
export function readLbStatus(path: string): LbStatus {
  return withErrorPrefix(`Cannot read load balancer status from ${path}`, () =>
    parseLbStatus(readRegularFile(path, maxBytes)),
  );
}

function parseLbStatus(text: string): LbStatus {
  const value = tryParseJson(text);
  if (value === undefined) throw new OperatorError("invalid JSON");
  // The file is not validated in full, because it is in a private directory that only the load
  // balancer writes to.
  const status = value as (Partial<LbStatus> & { readonly format?: number }) | null;
  if ((status?.format ?? 1) !== 1)
    throw new OperatorError("written by a newer version of gossipd; use that version to read it");
  if (!Array.isArray(status?.balancers)) throw new OperatorError("not a status file");
  return { ...(status as LbStatus), balancers: status.balancers.map(addMissingVerdicts) };
}

/** Migrates a stored status without verdicts, by deriving them from its other fields. */
function addMissingVerdicts(balancer: BalancerStatus): BalancerStatus {
  if (Object.hasOwn(balancer, "unserved")) return balancer;
  const { applied, process, refused, version } = balancer;
  const isApplied = applied === version;
  const unserved = refused.map((item): MemberVerdict => ({ ...item, verdict: "rejected" }));
  const pools = balancer.pools.map((pool) => {
    const servers = pool.servers.map((server) => {
      const { node, served, weight } = server;
      const desired = server.desired ? { ...server, ...server.desired } : undefined;
      // A proxy that cannot list its servers confirms only the version as a whole.
      const isAssumed = served === null && isApplied && desired?.admission === "ready";
      const entry = isAssumed ? ({ state: "ready", weight, up: true, inUse: 0 } as const) : served;
      const live = process === null ? undefined : [entry ?? []].flat();
      const judgement = judgeServer({ desired, live, isApplied });
      if (judgement.remedy !== undefined) unserved.push({ pool: pool.name, node, ...judgement });
      return { ...server, verdict: judgement.verdict, reason: judgement.reason };
    });
    return { ...pool, servers };
  });
  return { ...balancer, pools, unserved };
}

/** Returns a one-line reason why the status is stale, or undefined if it is current. */
export function describeStatusStaleness(
  { at, keeper }: LbStatus,
  now: Date,
  isRunning: (pid: number) => boolean,
): string | undefined {
  if (keeper === null) return undefined;
  const age = formatStatusAge(at, now);
  if (keeper.stopped) return `the balancer was stopped ${age} ago`;
  if (!isRunning(keeper.pid))
    return `process ${keeper.pid}, which wrote the status ${age} ago, is no longer running`;
  if (now.getTime() > Date.parse(keeper.renewedBy)) {
    return `process ${keeper.pid} is running but has not updated the status for ${age}`;
  }
  return undefined;
}

/** Formats the time since `at`, rounded to whole seconds. */
export function formatStatusAge(at: string, now: Date): string {
  const age = now.getTime() - Date.parse(at);
  return formatDuration(Math.max(0, Math.round(age / 1_000) * 1_000) || 0);
}

/** Returns true if the balancer is in sync or converging, with no errors or active safeguards. */
export function isBalancerHealthy({ ok, condition, holds }: BalancerStatus): boolean {
  return ok && holds.length === 0 && !["paused", "failed", "warming up"].includes(condition);
}
