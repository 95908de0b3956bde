import { formatHostPort } from "../../base/address.js";
import { formatDuration } from "../../base/duration.js";
import { escapeControls } from "../../base/escape-controls.js";
import { formatTruncatedList } from "../../base/phrases.js";
import { isBalancerHealthy } from "../../lb/report/read-status.js";
import type {
  BalancerStatus,
  LastReconcile,
  LbStatus,
  NextAction,
  PoolStatus,
  ServerStatus,
  VirtualIpStatus,
} from "../../lb/report/status.js";
import { type Column, renderTable } from "../live/table.js";
import { sortUnhealthyFirst } from "../output.js";

/**
 * Renders the human-readable status, unhealthy balancers first. `now` is an ISO timestamp like
 * {@link LbStatus.at} and is used for relative times. Server tables are shrunk to `width` as far as
 * their addresses allow.
 */
export function formatLbStatus(status: LbStatus, now: string, width: number): string {
  if (status.balancers.length === 0) return "There are no balancers.\n";
  const balancers = sortUnhealthyFirst(status.balancers, isBalancerHealthy).map((balancer) =>
    formatBalancer(balancer, now, width),
  );
  // Status files written by earlier versions have no `virtualIp` field.
  const { virtualIp } = status as Partial<LbStatus>;
  return [...(virtualIp ? [formatVirtualIp(virtualIp, now)] : []), ...balancers].join("\n");
}

function formatVirtualIp(status: VirtualIpStatus, now: string): string {
  const { address, interface: name, state, holder, rivals, term, since, reason, trouble } = status;
  const termNote = term === null ? "" : `, term ${term}`;
  const lines = [
    `address ${address} on ${name ?? "no interface"}: ${state} for ${formatTimeSpan(since, now)}`,
    ...formatFields({
      problem: trouble,
      holder: holder === null ? "nobody" : `${truncateNodeName(holder)}${termNote}`,
      also: rivals.length === 0 ? null : `${formatNodeNames(rivals)}, and should not`,
      because: reason,
    }),
  ];
  return `${lines.map(escapeControls).join("\n")}\n`;
}

function formatBalancer(balancer: BalancerStatus, now: string, width: number): string {
  const { name, kind, condition, since, file, dryRun, reason, last, next, waits } = balancer;
  const title = `${name} (${kind}): ${condition} for ${formatTimeSpan(since, now)}${dryRun ? ", dry run" : ""}`;
  const fields = formatFields({
    problem: reason,
    version: formatVersion(balancer, now),
    file,
    last: last && formatLastSync(last, now),
    error: last !== null && reason === null ? formatLastError(last, now) : null,
    next: next && formatNextAction(next, now),
    waits,
    held: balancer.holds.map((hold) => {
      const nodeList = hold.nodes.length === 0 ? "" : ` [${formatNodeNames(hold.nodes)}]`;
      const remaining = hold.until === null ? "" : `, for ${formatTimeSpan(now, hold.until)}`;
      return `${hold.pool}, ${hold.kind}: ${hold.reason}${nodeList}${remaining}`;
    }),
    damped: balancer.damped.map(({ node, penalty, until }) => {
      const remaining = until === null ? "" : `, held out for ${formatTimeSpan(now, until)}`;
      return `${node}: penalty ${penalty.toFixed(1)}${remaining}`;
    }),
    refused: balancer.refused.map(
      (rejection) =>
        `${truncateNodeName(rejection.node)} in ${rejection.pool}: ${rejection.reason}`,
    ),
    "old ones": balancer.lingering === 0 ? null : `${balancer.lingering} still serve`,
    counts: formatCounters(balancer),
  });
  const pools = balancer.pools.flatMap((pool) => formatPool(pool, now, width));
  return `${[title, ...fields, ...pools].map(escapeControls).join("\n")}\n`;
}

/** Renders one labelled line per value, omitting null fields. */
function formatFields(fields: Record<string, string | readonly string[] | null>): string[] {
  return Object.entries(fields).flatMap(([name, values]) =>
    [values ?? []].flat().map((text) => `  ${name.padEnd(9)} ${text}`),
  );
}

function formatVersion(
  { version, applied, appliedAt, written }: BalancerStatus,
  now: string,
): string {
  if (version === null) return "none wanted yet";
  if (version === applied) {
    return `${version}, served${appliedAt === null ? "" : ` for ${formatTimeSpan(appliedAt, now)}`}`;
  }
  return `${version} wanted, ${written ?? "none"} in the file, ${applied ?? "none"} served wholly`;
}

function formatLastSync(last: LastReconcile, now: string): string {
  const method = last.way === "none" ? "" : ` by ${last.way}`;
  const duration = formatDuration(last.tookMillis);
  return `${last.cause}: ${last.result}${method} in ${duration}, ${formatTimeSpan(last.at, now)} ago`;
}

function formatLastError(last: LastReconcile, now: string): string | null {
  if (last.lastError === null || last.failedAt === null) return null;
  return `${last.lastError}, ${formatTimeSpan(last.failedAt, now)} ago`;
}

function formatNextAction(next: NextAction, now: string): string {
  const when = next.at === null ? "" : `, in ${formatTimeSpan(now, next.at)}`;
  return `${next.what}${when}, waits for ${next.waitsFor}`;
}

function formatCounters({ counters }: BalancerStatus): string {
  const { passes, changes, reloads, failures, rollbacks, drift } = counters;
  return `${passes} rounds, ${changes} changes, ${reloads} reloads, ${failures} failures, ${rollbacks} rolled back, ${drift} drifts`;
}

interface ServerColumn extends Column {
  readonly render: (server: ServerStatus, now: string) => string;
  /** The column is hidden if every cell has this value. */
  readonly defaultText?: string;
}

const columns: readonly ServerColumn[] = [
  { title: "SERVER", shrinkable: true, render: ({ node }) => (node === "" ? "?" : node) },
  { title: "ADDRESS", render: ({ ip, port }) => formatHostPort(ip, port) },
  { title: "WEIGHT", alignRight: true, defaultText: "100", render: ({ weight }) => String(weight) },
  {
    title: "WANTED",
    render: ({ desired }) =>
      desired === null ? "gone" : `${desired.admission} (${desired.cause})`,
  },
  { title: "FILE", defaultText: "yes", render: ({ inFile }) => (inFile ? "yes" : "no") },
  {
    title: "SERVED",
    shrinkable: true,
    defaultText: "-",
    render: ({ served }) =>
      served === null ? "-" : `${served.state}${served.up ? "" : " down"} ${served.name}`,
  },
  {
    title: "IN USE",
    alignRight: true,
    defaultText: "-",
    render: ({ served }) => (served === null ? "-" : String(served.inUse)),
  },
  { title: "FOR", render: ({ since }, now) => formatTimeSpan(since, now) },
];

function formatPool({ name, servers, free }: PoolStatus, now: string, width: number): string[] {
  const title = `  pool ${name}${free === 0 ? "" : `, ${free} free slots`}`;
  if (servers.length === 0) return [title, "    no servers"];
  const sorted = sortUnhealthyFirst(servers, isServerHealthy);
  const visibleColumns = columns.filter(
    ({ render, defaultText }) =>
      defaultText === undefined || sorted.some((server) => render(server, now) !== defaultText),
  );
  const rows = sorted.map((server) =>
    visibleColumns.map(({ render }) => ({ text: escapeControls(render(server, now)) })),
  );
  const indent = "    ";
  const lines = renderTable(visibleColumns, rows, width - indent.length, (text) => text);
  return [title, ...lines.map((line) => `${indent}${line}`)];
}

function isServerHealthy({ desired, inFile, served }: ServerStatus): boolean {
  const isUp = served === null || (served.state === "ready" && served.up);
  return desired?.admission === "ready" && inFile && isUp;
}

function formatNodeNames(nodes: readonly string[]): string {
  return formatTruncatedList(nodes.map(truncateNodeName), 10);
}

function truncateNodeName(name: string): string {
  return name.length > 60 ? `${name.slice(0, 60)}...` : name;
}

/**
 * Formats the time between two ISO timestamps, such as `2m3s`. Negative spans are shown as zero.
 */
function formatTimeSpan(from: string, to: string): string {
  const millis = Date.parse(to) - Date.parse(from);
  if (Number.isNaN(millis)) return "?";
  const rounded =
    millis < 10_000 ? Math.round(millis / 100) * 100 : Math.round(millis / 1_000) * 1_000;
  return formatDuration(Math.max(0, rounded));
}
