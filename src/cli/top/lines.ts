import type { Millis } from "../../base/units.js";
import { formatStatusAge } from "../../lb/report/read-status.js";
import type { BalancerStatus } from "../../lb/report/status.js";
import type { HandlerRun, HandlerState } from "../../observe/handler-run.js";
import { lastRunWasWell } from "../handlers/text.js";
import { compareTrouble, type Picture, statusCell, statusSummary } from "../live/live-view.js";
import { type Cell, type Column, cut, type Paint, tableLines } from "../live/table.js";
import { escapeControls, escapeField, troubleFirst } from "../output.js";
import type { MemberReading, TopReading } from "./reading.js";

/** Sort orders of the member table. Ties are broken by name. */
export const orders = ["trouble", "name", "rtt"] as const;
export type SortOrder = (typeof orders)[number];

const mebibyte = 1024 * 1024;

/**
 * Renders one frame of `top`: the agent, member counts, up to `maxComponents` balancers and
 * handlers, and the member table.
 */
export function topPicture(
  reading: TopReading,
  order: SortOrder,
  width: number,
  paint: Paint,
  most: number,
): Picture {
  const now = new Date();
  const { balancers, handlers } = reading;
  const parts = [
    ...troubleFirst(balancers ?? [], ({ ok }) => ok).map((one) => balancerCells(one)),
    ...troubleFirst(handlers ?? [], lastRunWasWell).map((one) => handlerCells(one, now)),
  ];
  const rows = tableLines(partColumns, parts.slice(0, most), width, paint).slice(1);
  const more = parts.length - most;
  const [titles = "", ...body] = memberLines(reading.members, order, now, width, paint);
  const head = [
    paint(cut(agentLine(reading, now), width), "bold"),
    cut(healthLine(reading), width),
    ...rows,
    ...(more > 0 ? [paint(`and ${more} more`, "dim")] : []),
    "",
    titles,
  ];
  return { head, body, foot: `q quits, s sorts (by ${order}), arrows scroll` };
}

const partColumns = ["", "", "", ""].map((title) => ({ title }));

/** Renders the member table, including its header. */
export function memberLines(
  members: readonly MemberReading[],
  order: SortOrder,
  now: Date,
  width: number,
  paint: Paint,
): string[] {
  const isSuspecting = members.some(({ suspectedBy }) => suspectedBy.length > 0);
  const rows = members.toSorted(comparisons[order]).map((member): Cell[] => {
    const tags = Object.entries(member.tags).map(([key, value]) => `${key}=${value}`);
    return [
      { text: escapeField(member.name) },
      { text: member.address },
      statusCell(shownStatus(member)),
      { text: millis(member.rttMillis) },
      { text: millis(member.lastRttMillis) },
      { text: String(member.lostProbes ?? "-"), styles: member.lostProbes ? ["yellow"] : [] },
      ...(isSuspecting ? [suspicionCell(member, now)] : []),
      { text: escapeControls(tags.join(",")), styles: ["dim"] },
    ];
  });
  const shown = isSuspecting ? columns : columns.filter((column) => column !== suspicionColumn);
  return tableLines(shown, rows, width, paint);
}

/** Shown only while at least one member is suspect. */
const suspicionColumn: Column = { title: "SUSPECTED BY" };

const columns: readonly Column[] = [
  { title: "NAME", shrinks: true },
  { title: "ADDRESS" },
  { title: "STATUS" },
  { title: "RTT", right: true },
  { title: "PING", right: true },
  { title: "LOST", right: true },
  suspicionColumn,
  { title: "TAGS" },
];

function suspicionCell({ suspectedBy, suspectedSince }: MemberReading, now: Date): Cell {
  if (suspectedBy.length === 0) return { text: "" };
  const [first = "", ...others] = suspectedBy.map(escapeField);
  const more = others.length === 0 ? "" : ` +${others.length}`;
  const age = suspectedSince === null ? "" : ` ${formatStatusAge(suspectedSince, now)}`;
  return { text: `${first}${more}${age}`, styles: ["yellow"] };
}

function agentLine({ encrypted, node, self }: TopReading, now: Date): string {
  const secret = encrypted ? "encrypted" : "not encrypted";
  if (self === null)
    return [escapeField(node), secret, "an agent of Serf tells no more"].join("  ");
  const state = self.joined ? (self.settled ? "settled" : "not settled") : "not joined";
  return [
    escapeField(node),
    self.address,
    `gossipd ${escapeControls(self.version)}`,
    `up ${formatStatusAge(self.startedAt, now)}`,
    escapeControls(self.profile),
    secret,
    self.isolated ? "hears nobody" : state,
    ...(self.dns ?? []).map((address) => `dns ${address}`),
  ].join("  ");
}

function healthLine({ health, members, self }: TopReading): string {
  const line = [statusSummary(members.map(shownStatus))];
  if (health !== null) line.push(`health ${health}${health === 0 ? " (well)" : ""}`);
  if (self !== null) {
    const { p50, p99 } = self.loopDelayMillis;
    line.push(`loop delay ${millis(p50)} (p99 ${millis(p99)})`);
    line.push(`${Math.round(self.rssBytes / mebibyte)} MiB`);
  }
  return line.join("  ");
}

function balancerCells({ condition, name, ok, pools, reason }: BalancerStatus): Cell[] {
  const wanted = pools
    .flatMap((pool) => pool.servers)
    .filter(({ desired }) => desired?.admission === "ready");
  // A proxy without a runtime socket confirms the config as a whole and reports no per-server
  // state.
  const isWhole = condition === "in step" && wanted.every(({ served }) => served === null);
  const up = wanted.filter(({ served }) => served?.state === "ready" && served.up).length;
  return [
    { text: `balancer ${escapeField(name)}` },
    { text: condition, styles: ok ? ["green"] : ["red"] },
    { text: isWhole ? `${wanted.length} served` : `${up} of ${wanted.length} up` },
    { text: escapeControls(reason ?? ""), styles: ["red"] },
  ];
}

function handlerCells(state: HandlerState, now: Date): Cell[] {
  const { counts, lastRun, resting, running, script, waiting } = state;
  const pause = resting === null ? "idle" : `retry ${resting.attempt}`;
  const doing = running === null ? pause : `runs for ${formatStatusAge(running.startedAt, now)}`;
  const queue = waiting === 0 ? "" : `, ${waiting} waiting`;
  const failed = counts.failures === 0 ? "" : `, ${counts.failures} failed`;
  return [
    { text: `handler ${escapeControls(script)}` },
    { text: `${doing}${queue}`, styles: resting === null ? [] : ["yellow"] },
    { text: `${counts.runs} runs${failed}` },
    lastCell(lastRun, now),
  ];
}

function lastCell(run: HandlerRun | null, now: Date): Cell {
  if (run === null) return { text: "" };
  const words = `last ${run.result} ${formatStatusAge(run.startedAt, now)} ago`;
  if (run.failure === null) return { text: words };
  return { text: `${words}: ${escapeControls(run.failure)}`, styles: ["red"] };
}

function millis(time: Millis | null): string {
  if (time === null) return "-";
  return `${time < 100 ? time.toFixed(time < 10 ? 2 : 1) : Math.round(time)}ms`;
}

/** Returns the status to display, which is `suspected` for an alive member under suspicion. */
function shownStatus({ status, suspectedBy }: MemberReading): string {
  return status === "alive" && suspectedBy.length > 0 ? "suspected" : status;
}

/** Members arrive sorted by name and the sort is stable, so `name` needs no comparison. */
const comparisons: Record<SortOrder, (one: MemberReading, other: MemberReading) => number> = {
  trouble: (one, other) =>
    compareTrouble(shownStatus(one), shownStatus(other)) ||
    (other.lostProbes ?? 0) - (one.lostProbes ?? 0),
  name: () => 0,
  rtt: (one, other) => (other.rttMillis ?? -1) - (one.rttMillis ?? -1),
};

export function nextOrder(order: SortOrder): SortOrder {
  return orders[(orders.indexOf(order) + 1) % orders.length] ?? "trouble";
}
