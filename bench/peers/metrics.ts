/** A measured quantity and its performance target. */
export interface Metric {
  readonly title: string;
  readonly unit: string;
  /** Target ratio to Serf or to the bare Node.js baseline, if any. */
  readonly target?: Target;
  /** Whether the worst sample must also be no worse than the baseline's worst. */
  readonly checkWorst?: boolean;
}

export interface Target {
  readonly baseline: "serf" | "floor";
  readonly bound: "at most" | "at least";
  readonly factor: number;
}

const noMoreThanSerf: Target = { baseline: "serf", bound: "at most", factor: 1 };
const noLessThanSerf: Target = { baseline: "serf", bound: "at least", factor: 1 };
const nearNode: Target = { baseline: "floor", bound: "at most", factor: 1.5 };

/** All metrics, in display order. */
export const metrics = {
  start: { title: "start to RPC ready", unit: "ms", target: nearNode },
  cli: { title: "`members` on the command line", unit: "ms", target: nearNode },
  handler: { title: "event to start of its handler", unit: "ms" },
  rss: {
    title: "memory, resident",
    unit: "MB",
    target: { baseline: "floor", bound: "at most", factor: 1.35 },
  },
  pss: { title: "memory, shared in part", unit: "MB" },
  own: { title: "memory, not shared", unit: "MB" },
  cpu: {
    title: "CPU, idle",
    unit: "ms/s",
    target: { baseline: "serf", bound: "at most", factor: 1.5 },
  },
  packets: { title: "UDP packets sent, idle", unit: "/s", target: noMoreThanSerf },
  udp: { title: "UDP sent, idle", unit: "B/s", target: noMoreThanSerf },
  tcp: { title: "TCP sent, idle", unit: "B/s", target: noMoreThanSerf },
  converge: {
    title: "join at once, all see all",
    unit: "ms",
    target: noMoreThanSerf,
    checkWorst: true,
  },
  eventFirst: { title: "event, at the first other", unit: "ms", target: noMoreThanSerf },
  eventMedian: { title: "event, at half of all", unit: "ms", target: noMoreThanSerf },
  eventLast: { title: "event, at the last", unit: "ms", target: noMoreThanSerf, checkWorst: true },
  eventMissed: {
    title: "events that at least one member missed",
    unit: "%",
    target: noMoreThanSerf,
  },
  queryLast: { title: "query, all acks", unit: "ms", target: noMoreThanSerf, checkWorst: true },
  queryMissed: { title: "query, acks missing", unit: "%", target: noMoreThanSerf },
  lost: { title: "events lost", unit: "%", target: noMoreThanSerf },
  drained: { title: "burst of 5 s, last arrival", unit: "s" },
  withoutLoss: { title: "events without loss (below 0.01 %)", unit: "/s", target: noLessThanSerf },
  falseFailed: { title: "five stopped, healthy ones failed", unit: "", target: noMoreThanSerf },
  stoppedFailed: { title: "five stopped, stopped ones failed", unit: "" },
  leaveLast: { title: "leave, known to all", unit: "ms", target: noMoreThanSerf, checkWorst: true },
  leaveGone: { title: "leave, process gone", unit: "ms", target: noMoreThanSerf },
  leaveFailed: { title: "leave, shown as failed", unit: "agents", target: noMoreThanSerf },
  killFirst: { title: "kill -9, first to see it", unit: "ms", target: noMoreThanSerf },
  killLast: {
    title: "kill -9, last to see it",
    unit: "ms",
    target: { baseline: "serf", bound: "at most", factor: 0.4 },
    checkWorst: true,
  },
  membersTime: { title: "RPC `members`", unit: "ms", target: noMoreThanSerf },
  membersRate: { title: "RPC `members`", unit: "/s", target: noLessThanSerf },
  membersCpu: { title: "RPC `members`, CPU of the agent", unit: "ms", target: noMoreThanSerf },
  membersTaken: { title: "taking members in by push/pull", unit: "ms", target: noMoreThanSerf },
  membersGrowth: { title: "memory more than before", unit: "MB", target: noMoreThanSerf },
} as const satisfies Record<string, Metric>;

export type MetricName = keyof typeof metrics;

/** One measured value of a metric. */
export interface Sample {
  readonly figure: MetricName;
  readonly value: number;
  /** A parameter of the measurement, such as `200/s`. Each variant gets its own row. */
  readonly variant?: string;
}
