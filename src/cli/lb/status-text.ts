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
import { type Column, tableLines } from "../live/table.js";
import { troubleFirst } from "../output.js";

/**
 * Renders the human-readable status, unhealthy balancers first. `now` is an ISO timestamp like
 * {@link LbStatus.at} and is used for relative times. Server tables are shrunk to `width` as far as
 * their addresses allow.
 */
export function statusText(status: LbStatus, now: string, width: number): string {
  if (status.balancers.length === 0) return "There are no balancers.\n";
  const balancers = troubleFirst(status.balancers, isBalancerHealthy).map((balancer) =>
    balancerText(balancer, now, width),
  );
  // Status files written by earlier versions have no `virtualIp` field.
  const { virtualIp } = status as Partial<LbStatus>;
  return [...(virtualIp ? [virtualIpText(virtualIp, now)] : []), ...balancers].join("\n");
}

function virtualIpText(status: VirtualIpStatus, now: string): string {
  const { address, interface: name, state, holder, rivals, term, since, reason, trouble } = status;
  const number = term === null ? "" : `, term ${term}`;
  const lines = [
    `address ${address} on ${name ?? "no interface"}: ${state} for ${timeSpan(since, now)}`,
    ...factLines({
      problem: trouble,
      holder: holder === null ? "nobody" : `${nodeText(holder)}${number}`,
      also: rivals.length === 0 ? null : `${nodesText(rivals)}, and should not`,
      because: reason,
    }),
  ];
  return `${lines.map(escapeControls).join("\n")}\n`;
}

function balancerText(balancer: BalancerStatus, now: string, width: number): string {
  const { name, kind, condition, since, file, dryRun, reason, last, next, waits } = balancer;
  const title = `${name} (${kind}): ${condition} for ${timeSpan(since, now)}${dryRun ? ", dry run" : ""}`;
  const facts = factLines({
    problem: reason,
    version: versionText(balancer, now),
    file,
    last: last && lastText(last, now),
    error: last !== null && reason === null ? earlierError(last, now) : null,
    next: next && nextText(next, now),
    waits,
    held: balancer.holds.map((hold) => {
      const whom = hold.nodes.length === 0 ? "" : ` [${nodesText(hold.nodes)}]`;
      const rest = hold.until === null ? "" : `, for ${timeSpan(now, hold.until)}`;
      return `${hold.pool}, ${hold.kind}: ${hold.reason}${whom}${rest}`;
    }),
    damped: balancer.damped.map(({ node, penalty, until }) => {
      const rest = until === null ? "" : `, held out for ${timeSpan(now, until)}`;
      return `${node}: penalty ${penalty.toFixed(1)}${rest}`;
    }),
    refused: balancer.refused.map((one) => `${nodeText(one.node)} in ${one.pool}: ${one.reason}`),
    "old ones": balancer.lingering === 0 ? null : `${balancer.lingering} still serve`,
    counts: countsText(balancer),
  });
  const pools = balancer.pools.flatMap((pool) => poolText(pool, now, width));
  return `${[title, ...facts, ...pools].map(escapeControls).join("\n")}\n`;
}

/** Renders one labelled line per value, omitting null fields. */
function factLines(facts: Record<string, string | readonly string[] | null>): string[] {
  return Object.entries(facts).flatMap(([name, texts]) =>
    [texts ?? []].flat().map((text) => `  ${name.padEnd(9)} ${text}`),
  );
}

function versionText(
  { version, applied, appliedAt, written }: BalancerStatus,
  now: string,
): string {
  if (version === null) return "none wanted yet";
  if (version === applied) {
    return `${version}, served${appliedAt === null ? "" : ` for ${timeSpan(appliedAt, now)}`}`;
  }
  return `${version} wanted, ${written ?? "none"} in the file, ${applied ?? "none"} served wholly`;
}

function lastText(last: LastReconcile, now: string): string {
  const way = last.way === "none" ? "" : ` by ${last.way}`;
  const took = formatDuration(last.tookMillis);
  return `${last.cause}: ${last.result}${way} in ${took}, ${timeSpan(last.at, now)} ago`;
}

function earlierError(last: LastReconcile, now: string): string | null {
  if (last.lastError === null || last.failedAt === null) return null;
  return `${last.lastError}, ${timeSpan(last.failedAt, now)} ago`;
}

function nextText(next: NextAction, now: string): string {
  const when = next.at === null ? "" : `, in ${timeSpan(now, next.at)}`;
  return `${next.what}${when}, waits for ${next.waitsFor}`;
}

function countsText({ counters }: BalancerStatus): string {
  const { passes, changes, reloads, failures, rollbacks, drift } = counters;
  return `${passes} rounds, ${changes} changes, ${reloads} reloads, ${failures} failures, ${rollbacks} rolled back, ${drift} drifts`;
}

interface ServerColumn extends Column {
  readonly textOf: (server: ServerStatus, now: string) => string;
  /** The column is hidden if every cell has this value. */
  readonly usual?: string;
}

const columns: readonly ServerColumn[] = [
  { title: "SERVER", shrinks: true, textOf: ({ node }) => (node === "" ? "?" : node) },
  { title: "ADDRESS", textOf: ({ ip, port }) => formatHostPort(ip, port) },
  { title: "WEIGHT", right: true, usual: "100", textOf: ({ weight }) => String(weight) },
  {
    title: "WANTED",
    textOf: ({ desired }) =>
      desired === null ? "gone" : `${desired.admission} (${desired.cause})`,
  },
  { title: "FILE", usual: "yes", textOf: ({ inFile }) => (inFile ? "yes" : "no") },
  {
    title: "SERVED",
    shrinks: true,
    usual: "-",
    textOf: ({ served }) =>
      served === null ? "-" : `${served.state}${served.up ? "" : " down"} ${served.name}`,
  },
  {
    title: "IN USE",
    right: true,
    usual: "-",
    textOf: ({ served }) => (served === null ? "-" : String(served.inUse)),
  },
  { title: "FOR", textOf: ({ since }, now) => timeSpan(since, now) },
];

function poolText({ name, servers, free }: PoolStatus, now: string, width: number): string[] {
  const title = `  pool ${name}${free === 0 ? "" : `, ${free} free slots`}`;
  if (servers.length === 0) return [title, "    no servers"];
  const sorted = troubleFirst(servers, isServedAsUsual);
  const shown = columns.filter(
    ({ textOf, usual }) => usual === undefined || sorted.some((one) => textOf(one, now) !== usual),
  );
  const rows = sorted.map((server) =>
    shown.map(({ textOf }) => ({ text: escapeControls(textOf(server, now)) })),
  );
  const indent = "    ";
  const lines = tableLines(shown, rows, width - indent.length, (text) => text);
  return [title, ...lines.map((line) => `${indent}${line}`)];
}

function isServedAsUsual({ desired, inFile, served }: ServerStatus): boolean {
  const isUp = served === null || (served.state === "ready" && served.up);
  return desired?.admission === "ready" && inFile && isUp;
}

function nodesText(nodes: readonly string[]): string {
  return formatTruncatedList(nodes.map(nodeText), 10);
}

function nodeText(name: string): string {
  return name.length > 60 ? `${name.slice(0, 60)}...` : name;
}

/**
 * Formats the time between two ISO timestamps, such as `2m3s`. Negative spans are shown as zero.
 */
function timeSpan(from: string, to: string): string {
  const millis = Date.parse(to) - Date.parse(from);
  if (Number.isNaN(millis)) return "?";
  const rounded =
    millis < 10_000 ? Math.round(millis / 100) * 100 : Math.round(millis / 1_000) * 1_000;
  return formatDuration(Math.max(0, rounded));
}
