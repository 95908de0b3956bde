import { readinessLabels } from "../base/cluster/readiness.ts";
import type { AgentEvent, AgentEventOfKind } from "../observe/agent-event.ts";
import type { HandlerRun } from "../observe/handler-run.ts";
import { formatElapsed, pluralize } from "./format.ts";

/** The categories by which the timeline can be filtered. */
export const timelineCategories = [
  "Members",
  "Suspicions",
  "Probes",
  "Handlers",
  "Balancer",
  "Agent",
] as const;

export type TimelineCategory = (typeof timelineCategories)[number];

/**
 * The severity of a timeline entry, which determines its colour: `bad` for failures, `warn` for
 * possible problems, `good` for joins and recoveries, `info` for routine events, and `quiet` for
 * intermediate steps that are hidden by default.
 */
export type TimelineSeverity = "bad" | "warn" | "good" | "info" | "quiet";

/** A sentence fragment: plain text or a clickable member name. */
export type SentencePart = string | { readonly member: string };

export interface EventDescription {
  readonly topic: TimelineCategory;
  readonly tone: TimelineSeverity;
  readonly summary: readonly SentencePart[];
  /** The cause or evidence. Empty if there is none to show. */
  readonly cause: readonly SentencePart[];
}

/** A describer for each event kind. `self` is the name of the agent that serves the page. */
const describers: {
  readonly [Kind in AgentEvent["kind"]]: (
    event: AgentEventOfKind<Kind>,
    self: string,
  ) => EventDescription;
} = {
  probe: describeProbe,
  suspected({ by, node, unheard: whileIsolated }, self) {
    let cause = "Received through gossip";
    if (by === self)
      cause =
        "Probe failed; the member will be marked as failed unless it refutes the suspicion in time";
    if (whileIsolated) cause = "Not broadcast, because this agent cannot reach any member";
    return describe(
      "Suspicions",
      "warn",
      [toMemberLink(by), " suspects ", toMemberLink(node)],
      cause,
    );
  },
  confirmed({ by, confirmations, node }) {
    const cause = pluralize(confirmations, "confirmation");
    return describe(
      "Suspicions",
      "warn",
      [toMemberLink(by), " also suspects ", toMemberLink(node)],
      cause,
    );
  },
  cleared({ after, node, why: reason }) {
    const outcome = reason === "refuted" ? "Refuted" : "This agent regained connectivity";
    const cause = `${outcome} after ${formatElapsed(after)}`;
    return describe("Suspicions", "good", [toMemberLink(node), " is no longer suspected"], cause);
  },
  accused: ({ by, of }) =>
    describe(
      "Suspicions",
      "warn",
      [toMemberLink(by), ` reported this agent as ${of}`],
      "This agent refuted the report",
    ),
  gone({ by, confirmations, node, state, why: reason }, self) {
    if (state === "left")
      return describe("Members", "info", [toMemberLink(node), " left"], "Announced leave");
    const failed = (...cause: SentencePart[]) =>
      describe("Members", "bad", [toMemberLink(node), " failed"], ...cause);
    if (reason === "refused") return failed("Connection refused; the agent is not running");
    if (reason === "closed") return failed("Connection closed; the agent stopped responding");
    if (reason === "told")
      return failed("Reported by ", by === self ? "this agent" : toMemberLink(by));
    const suffix = confirmations > 0 ? ` (${pluralize(confirmations, "confirmation")})` : "";
    return failed(`Suspicion timed out${suffix}`);
  },
  appeared({ address, before, from, node }) {
    const location = `Address ${address}${from === undefined ? "" : ` (was ${from})`}`;
    if (before === undefined)
      return describe("Members", "good", [toMemberLink(node), " joined"], location);
    return describe(
      "Members",
      "good",
      [toMemberLink(node), " rejoined"],
      `${location}; previous status: ${before}`,
    );
  },
  moved({ from, node, to }) {
    const cause = `From ${from} to ${to}`;
    return describe("Members", "info", [toMemberLink(node), " changed address"], cause);
  },
  strayed({ held: advertisedAddress, node, seen: observedAddress }) {
    const cause = `The member advertises ${advertisedAddress}, but its packets come from ${observedAddress}`;
    return describe("Members", "bad", [toMemberLink(node), " advertises the wrong address"], cause);
  },
  contested({ claimed: conflictingAddress, held: knownAddress, node }) {
    const cause = `Used by both ${knownAddress} and ${conflictingAddress}; give each agent a unique name with -node`;
    return describe("Members", "bad", ["Duplicate node name ", toMemberLink(node)], cause);
  },
  told({ changes, count, event, nodes }) {
    const summary = [...formatMemberLinks(nodes, count), ` ${memberEventLabels[event]}`];
    if (event === "member-update")
      return describe("Members", "info", summary, ...formatTagChanges(nodes, changes));
    if (event === "member-reap") {
      return describe(
        "Members",
        "info",
        summary,
        "Removed from the member list after the retention period",
      );
    }
    return describe("Handlers", "quiet", [`Emitted ${event}`], ...formatMemberLinks(nodes, count));
  },
  handler({ count, event, failure, nodes, script, took: duration }) {
    const subjects = count > 0 ? [" (", ...formatMemberLinks(nodes, count), ")"] : [];
    const cause = [`Event ${event}`, ...subjects, `, took ${formatElapsed(duration)}`];
    if (failure === undefined)
      return describe("Handlers", "info", [`Handler ${script} succeeded`], ...cause);
    return describe("Handlers", "bad", [`Handler ${script} failed`], ...cause, `: ${failure}`);
  },
  applied({ balancer, cause, count, failure, nodes, target, took: duration, way: method }) {
    const subjects = count > 0 ? [" (", ...formatMemberLinks(nodes, count), ")"] : [];
    if (target === "virtual-ip")
      return describe("Balancer", failure === undefined ? "info" : "bad", [
        `Virtual IP ${cause}`,
        ...subjects,
      ]);
    const trigger = [`Trigger: ${cause}`, ...subjects];
    if (failure !== undefined) {
      return describe(
        "Balancer",
        "bad",
        [`Balancer ${balancer} failed to sync`],
        `${failure}. `,
        ...trigger,
      );
    }
    const summary = [describeBalancerChange(balancer, target, method)];
    const tone = method === "none" ? "quiet" : "info";
    return describe("Balancer", tone, summary, ...trigger, `, took ${formatElapsed(duration)}`);
  },
  health({ score }) {
    if (score === 0) return describe("Agent", "good", ["Local health recovered"]);
    const cause = "Probe timeouts are extended to avoid false suspicions";
    return describe("Agent", "warn", [`Local health degraded (score ${score})`], cause);
  },
  stalled: ({ how: stallKind, took: duration }) =>
    describe(
      "Agent",
      "warn",
      [`This agent stalled for ${formatElapsed(duration)}`],
      stallLabels[stallKind],
    ),
  readiness: ({ readiness, reason }) =>
    describe(
      "Agent",
      reason === undefined ? "info" : "warn",
      [`This member is ${readinessLabels[readiness]}`],
      reason ?? "",
    ),
  started: ({ address }) => describe("Agent", "info", ["This agent started"], `Address ${address}`),
  leaving: () => describe("Agent", "info", ["This agent is leaving the cluster"], "Graceful leave"),
};

/** Describes an agent event for the timeline, from the point of view of the agent `self`. */
export function describeAgentEvent<Kind extends AgentEvent["kind"]>(
  event: AgentEventOfKind<Kind> & { readonly kind: Kind },
  self: string,
): EventDescription {
  const kind: Kind = event.kind;
  if (Object.hasOwn(describers, kind)) return describers[kind](event, self);
  // A newer agent may send event kinds that this page does not know.
  return describe("Agent", "quiet", [String(kind ?? "Unknown event")]);
}

function describeProbe(event: AgentEventOfKind<"probe">): EventDescription {
  const {
    delay,
    helpers: relays,
    nacks,
    node,
    outcome,
    took: duration,
    tcp,
    unheard: whileIsolated,
  } = event;
  const relayParts = formatMemberLinks(relays);
  const describePartialAck = (route: string, ...cause: SentencePart[]) =>
    describe("Probes", "warn", [toMemberLink(node), ` is only reachable ${route}`], ...cause);
  if (outcome === "late") {
    return describe(
      "Probes",
      "quiet",
      ["Late ack from ", toMemberLink(node)],
      `Received after ${formatElapsed(duration)}`,
    );
  }
  if (outcome === "helped") {
    return describePartialAck(
      "indirectly",
      "Direct ping timed out; indirect ping sent via ",
      ...relayParts,
    );
  }
  if (outcome === "tcp")
    return describePartialAck("over TCP", "UDP packets are being blocked or dropped");
  const cause: SentencePart[] = [
    whileIsolated ? "No packets received from any member" : "Direct ping timed out",
  ];
  if (relays.length > 0) cause.push("; indirect ping sent via ", ...relayParts);
  if (nacks > 0) cause.push(` (${pluralize(nacks, "nack")})`);
  if (tcp !== "untried") cause.push(`; ${tcpOutcomeLabels[tcp]}`);
  if (delay !== undefined) cause.push(`; local timers fired ${formatElapsed(delay)} late`);
  return describe("Probes", "warn", ["Probe of ", toMemberLink(node), " failed"], ...cause);
}

const tcpOutcomeLabels = {
  acked: "TCP ping succeeded",
  silent: "TCP connection established but no response received (the process may be frozen)",
  closed: "TCP connection closed without a response (another program may be using the port)",
  refused: "TCP connection refused",
  unreachable: "host unreachable over TCP",
} as const;

/**
 * Returns the cause of a member's failure that `event` indicates, for use in the overview's
 * headline. Returns undefined if the event does not indicate one.
 */
export function getFailureCause(event: AgentEvent): string | undefined {
  if (event.kind === "probe") return failureCauses[event.tcp];
  if (event.kind !== "gone") return undefined;
  if (event.why === "closed") return "connection closed";
  return event.why === "refused" ? failureCauses.refused : undefined;
}

/** The failure cause for each outcome of the TCP fallback ping. */
const failureCauses = {
  refused: "connection refused",
  unreachable: "host unreachable",
  silent: "accepts connections but does not respond",
  closed: "another program may be using its port",
  acked: "reachable over TCP but not UDP",
  untried: "no response to probes",
} as const;

const memberEventLabels = {
  "member-join": "joined",
  "member-leave": "left",
  "member-failed": "failed",
  "member-update": "updated",
  "member-reap": "reaped",
} as const;

const stallLabels = {
  paused: "The process received no CPU time because it or its host was paused or overloaded",
  busy: "The event loop was blocked",
  clock: "The system clock jumped, for example after a suspend",
} as const;

const applyMethodLabels = {
  none: "made no changes to the proxy",
  runtime: "updated the proxy without a reload",
  reload: "reloaded the proxy",
};

/** The agent knows only how a script has exited, and not what it has done to the proxy. */
function describeBalancerChange(
  balancer: string,
  target: "handlers" | "command" | undefined,
  method: keyof typeof applyMethodLabels,
): string {
  if (target === "handlers")
    return method === "reload"
      ? "The handler pool's scripts succeeded"
      : "The handler pool is in sync";
  if (target === "command" && method === "reload")
    return `The reload command of balancer ${balancer} succeeded`;
  return `Balancer ${balancer} ${applyMethodLabels[method]}`;
}

/** Lists the changes of an update, by member if there are several. */
function formatTagChanges(
  nodes: readonly string[],
  changes: readonly string[] = [],
): SentencePart[] {
  const changed = nodes.flatMap((node, index) =>
    changes[index] ? { node, text: changes[index] } : [],
  );
  return changed.flatMap(({ node, text }, index) =>
    nodes.length === 1 ? text : [index === 0 ? "" : "; ", toMemberLink(node), ` (${text})`],
  );
}

/** The signal that ended a run is not its cause if the agent has sent it, as after a timeout. */
export function describeRunResult({ failure, result }: HandlerRun): string {
  return result === "failed" ? (failure ?? result) : result;
}

function describe(
  topic: TimelineCategory,
  tone: TimelineSeverity,
  summary: readonly SentencePart[],
  ...cause: SentencePart[]
): EventDescription {
  return { topic, tone, summary, cause };
}

function toMemberLink(member: string): SentencePart {
  return { member };
}

/** Formats names as `a, b and 3 more`, with each listed name clickable. */
export function formatMemberLinks(names: readonly string[], count = names.length): SentencePart[] {
  if (names.length === 0) return [pluralize(count, "member")];
  const shown = names.slice(0, count > 3 ? 2 : 3);
  const rest = count - shown.length;
  const parts = shown.flatMap((name, index): SentencePart[] => {
    if (index === 0) return [toMemberLink(name)];
    return [rest === 0 && index === shown.length - 1 ? " and " : ", ", toMemberLink(name)];
  });
  return rest > 0 ? [...parts, ` and ${rest} more`] : parts;
}

/** Joins sentence parts into plain text. */
export function sentenceToPlainText(parts: readonly SentencePart[]): string {
  return parts.map((part) => (typeof part === "string" ? part : part.member)).join("");
}

/** Like {@link formatMemberLinks}, but returns plain text. */
export const formatMemberNames = (names: readonly string[]): string =>
  sentenceToPlainText(formatMemberLinks(names));
