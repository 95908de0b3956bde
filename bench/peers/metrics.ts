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
  start: { title: "Start-up until RPC is ready", unit: "ms", target: nearNode },
  cli: { title: "`members` command", unit: "ms", target: nearNode },
  handler: { title: "Event until its handler starts", unit: "ms" },
  rss: {
    title: "Memory, RSS",
    unit: "MiB",
    target: { baseline: "floor", bound: "at most", factor: 1.35 },
  },
  pss: { title: "Memory, PSS", unit: "MiB" },
  uss: { title: "Memory, private", unit: "MiB" },
  cpu: {
    title: "Idle CPU",
    unit: "ms/s",
    target: { baseline: "serf", bound: "at most", factor: 1.5 },
  },
  packets: { title: "Idle UDP packets sent", unit: "/s", target: noMoreThanSerf },
  udp: { title: "Idle UDP traffic", unit: "B/s", target: noMoreThanSerf },
  tcp: { title: "Idle TCP traffic", unit: "B/s", target: noMoreThanSerf },
  converge: {
    title: "Simultaneous join until converged",
    unit: "ms",
    target: noMoreThanSerf,
    checkWorst: true,
  },
  eventFirst: { title: "Event until the first member", unit: "ms", target: noMoreThanSerf },
  eventMedian: { title: "Event until half of the members", unit: "ms", target: noMoreThanSerf },
  eventLast: {
    title: "Event until the last member",
    unit: "ms",
    target: noMoreThanSerf,
    checkWorst: true,
  },
  eventMissed: {
    title: "Events missed by any member",
    unit: "%",
    target: noMoreThanSerf,
  },
  newcomerEvent: {
    title: "New member's event until the first member",
    unit: "ms",
    target: noMoreThanSerf,
  },
  queryLast: {
    title: "Query until the last ack",
    unit: "ms",
    target: noMoreThanSerf,
    checkWorst: true,
  },
  queryMissed: { title: "Query acks missing", unit: "%", target: noMoreThanSerf },
  lost: { title: "Events lost in a burst", unit: "%", target: noMoreThanSerf },
  drained: { title: "5 s burst until the last event", unit: "s" },
  withoutLoss: {
    title: "Highest event rate with under 0.01 % loss",
    unit: "/s",
    target: noLessThanSerf,
  },
  falseFailed: {
    title: "Five agents paused: healthy members marked failed",
    unit: "",
    target: noMoreThanSerf,
  },
  stoppedFailed: { title: "Five agents paused: paused members marked failed", unit: "" },
  leaveLast: {
    title: "Leave until all members know",
    unit: "ms",
    target: noMoreThanSerf,
    checkWorst: true,
  },
  leaveGone: { title: "Leave until the process exits", unit: "ms", target: noMoreThanSerf },
  leaveFailed: { title: "Leave reported as a failure", unit: "agents", target: noMoreThanSerf },
  killFirst: { title: "Crash until the first member knows", unit: "ms", target: noMoreThanSerf },
  killLast: {
    title: "Crash until all members know",
    unit: "ms",
    target: { baseline: "serf", bound: "at most", factor: 0.4 },
    checkWorst: true,
  },
  membersTime: { title: "RPC `members`", unit: "ms", target: noMoreThanSerf },
  membersRate: { title: "RPC `members`", unit: "/s", target: noLessThanSerf },
  membersCpu: { title: "RPC `members`, agent CPU", unit: "ms", target: noMoreThanSerf },
  membersMerge: { title: "Merging a push/pull", unit: "ms", target: noMoreThanSerf },
  membersGrowth: { title: "RSS growth 2 s after the merge", unit: "MiB", target: noMoreThanSerf },
} as const satisfies Record<string, Metric>;

export type MetricName = keyof typeof metrics;

/** One measured value of a metric. */
export interface Sample {
  readonly metric: MetricName;
  readonly value: number;
  /** A parameter of the measurement, such as `200/s`. Each variant gets its own row. */
  readonly variant?: string;
}
