import type { AgentEvent, AgentEventOfKind } from "../observe/agent-event.js";
import { formatElapsed, pluralize } from "./format.js";

/** The categories by which the timeline can be filtered. */
export const timelineTopics = [
  "Members",
  "Suspicions",
  "Pings",
  "Handlers",
  "Balancer",
  "Agent",
] as const;

export type TimelineTopic = (typeof timelineTopics)[number];

/**
 * Severity of a timeline entry: `bad` and `good` are membership changes, `warn` may lead to one,
 * and `quiet` is an intermediate step.
 */
export type Tone = "bad" | "warn" | "good" | "info" | "quiet";

/** A sentence fragment: plain text or a clickable member name. */
export type SentencePart = string | { readonly member: string };

export interface EventDescription {
  readonly topic: TimelineTopic;
  readonly tone: Tone;
  readonly summary: readonly SentencePart[];
  /** The cause or evidence. Empty if there is none to show. */
  readonly cause: readonly SentencePart[];
}

/** A describer for each event kind. `self` is the name of the agent that serves the page. */
const describers: {
  readonly [Kind in AgentEvent["kind"]]: (
    deed: AgentEventOfKind<Kind>,
    self: string,
  ) => EventDescription;
} = {
  probe: describeProbe,
  suspected({ by, node, unheard }, self) {
    let cause = "told by gossip";
    if (by === self) cause = "our own verdict: it must refute in time, or it counts as failed";
    if (unheard) cause = "kept to ourselves, because we hear nobody";
    return describe("Suspicions", "warn", [memberLink(by), " suspects ", memberLink(node)], cause);
  },
  confirmed({ by, confirmations, node }) {
    const cause = pluralize(confirmations, "confirmation");
    return describe(
      "Suspicions",
      "warn",
      [memberLink(by), " suspects ", memberLink(node), " too"],
      cause,
    );
  },
  cleared({ after, node, why }) {
    const how = why === "refuted" ? "it refuted" : "we were cut off and hear again";
    const cause = `${how} after ${formatElapsed(after)}`;
    return describe("Suspicions", "good", [memberLink(node), " is no longer suspected"], cause);
  },
  accused: ({ by, of }) =>
    describe(
      "Suspicions",
      "warn",
      [memberLink(by), ` called us ${of}`],
      "we are here, and refuted that",
    ),
  gone({ by, confirmations, node, state, why }, self) {
    if (state === "left")
      return describe("Members", "info", [memberLink(node), " left"], "on purpose");
    const failed = (...cause: SentencePart[]) =>
      describe("Members", "bad", [memberLink(node), " failed"], ...cause);
    if (why === "refused") return failed("its host refuses connections: the process is gone");
    if (why === "told") return failed("told by ", by === self ? "ourselves" : memberLink(by));
    const agreed = confirmations > 0 ? `, with ${pluralize(confirmations, "confirmation")}` : "";
    return failed(`nobody refuted the suspicion in time${agreed}`);
  },
  appeared({ address, before, from, node }) {
    const where = from === undefined ? address : `${address}, before at ${from}`;
    if (before === undefined)
      return describe("Members", "good", [memberLink(node), " joined"], where);
    return describe(
      "Members",
      "good",
      [memberLink(node), " is back"],
      `had ${before}; at ${where}`,
    );
  },
  moved({ from, node, to }) {
    const cause = `from ${from} to ${to}: its host has another address, or it was restarted elsewhere`;
    return describe("Members", "info", [memberLink(node), " moved"], cause);
  },
  strayed({ held, node, seen }) {
    const cause = `it is at ${seen}, and the others look for it at ${held}`;
    return describe("Members", "bad", [memberLink(node), " is not where it says"], cause);
  },
  contested({ claimed, held, node }) {
    const cause = `${held} and ${claimed} both answer by it; each needs a name of its own`;
    return describe("Members", "bad", ["Two agents have the name ", memberLink(node)], cause);
  },
  told({ count, event, nodes }) {
    const summary = [...formatMemberList(nodes, count), ` ${memberEventLabels[event]}`];
    if (event === "member-update") return describe("Members", "info", summary, "its tags");
    if (event === "member-reap") {
      return describe("Members", "info", summary, "gone for so long that it is not awaited");
    }
    return describe("Handlers", "quiet", ["Told handlers: ", ...summary], event);
  },
  handler({ count, event, failure, nodes, script, took }) {
    const subjects = count > 0 ? [" of ", ...formatMemberList(nodes, count)] : [];
    const cause = [`for ${event}`, ...subjects, `, took ${formatElapsed(took)}`];
    if (failure === undefined)
      return describe("Handlers", "info", [`Handler ${script} ran`], ...cause);
    return describe("Handlers", "bad", [`Handler ${script} failed`], `${failure}; `, ...cause);
  },
  applied({ balancer, cause, count, failure, nodes, took, way }) {
    const trigger = count > 0 ? [cause, " (", ...formatMemberList(nodes, count), ")"] : [cause];
    if (failure !== undefined) {
      return describe(
        "Balancer",
        "bad",
        [`Balancer ${balancer}: not applied`],
        `${failure}; `,
        ...trigger,
      );
    }
    const summary = [`Balancer ${balancer} ${applyMethodLabels[way]}`];
    const tone = way === "none" ? "quiet" : "info";
    return describe("Balancer", tone, summary, ...trigger, `, took ${formatElapsed(took)}`);
  },
  health({ score }) {
    if (score === 0) return describe("Agent", "good", ["This agent is in good health again"]);
    const cause = "it is late itself, and so gives others more time";
    return describe("Agent", "warn", [`This agent's health score is ${score}`], cause);
  },
  stalled: ({ how, took }) =>
    describe(
      "Agent",
      "warn",
      [`This agent stood still for ${formatElapsed(took)}`],
      stallLabels[how],
    ),
  started: ({ address }) => describe("Agent", "info", ["This agent started"], `as ${address}`),
  leaving: () => describe("Agent", "info", ["This agent began to leave"], "on purpose"),
};

/** Describes an agent event for the timeline, from the point of view of the agent `self`. */
export function describeAgentEvent<Kind extends AgentEvent["kind"]>(
  event: AgentEventOfKind<Kind> & { readonly kind: Kind },
  self: string,
): EventDescription {
  const kind: Kind = event.kind;
  if (Object.hasOwn(describers, kind)) return describers[kind](event, self);
  // A newer agent may send event kinds that this page does not know.
  return describe("Agent", "quiet", [String(kind ?? "something")]);
}

function describeProbe(event: AgentEventOfKind<"probe">): EventDescription {
  const { delay, helpers, nacks, node, outcome, took, tcp, unheard } = event;
  const relayParts = formatMemberList(helpers);
  const describePartialAck = (how: string, ...cause: SentencePart[]) =>
    describe("Pings", "warn", [memberLink(node), ` answered only ${how}`], ...cause);
  if (outcome === "late") {
    return describe(
      "Pings",
      "quiet",
      ["Late answer from ", memberLink(node)],
      `after ${formatElapsed(took)}`,
    );
  }
  if (outcome === "helped") {
    return describePartialAck("through others", "the direct ping was lost; asked ", ...relayParts);
  }
  if (outcome === "tcp")
    return describePartialAck("over TCP", "UDP is blocked or lost on the way to it");
  const cause: SentencePart[] = [unheard ? "we heard nobody at all meanwhile" : "direct ping lost"];
  if (helpers.length > 0) cause.push("; asked ", ...relayParts);
  if (nacks > 0) cause.push(`, ${nacks === 1 ? "one" : nacks} got no answer either`);
  if (tcp !== "untried") cause.push(`; ${tcpOutcomeLabels[tcp]}`);
  if (delay !== undefined) cause.push(`; our own timers came ${formatElapsed(delay)} late`);
  return describe("Pings", "warn", ["No answer from ", memberLink(node)], ...cause);
}

const tcpOutcomeLabels = {
  acked: "TCP answered",
  silent: "TCP connects and stays silent, as with a stopped process",
  closed: "TCP connects and is ended without an answer, as by another program that listens there",
  refused: "TCP is refused: nobody listens there",
  unreachable: "TCP cannot reach it",
} as const;

/**
 * Returns the failure cause that `event` implies for the headline, or undefined if it implies none.
 */
export function getFailureCause(event: AgentEvent): string | undefined {
  if (event.kind === "probe") return failureCauses[event.tcp];
  return event.kind === "gone" && event.why === "refused" ? failureCauses.refused : undefined;
}

/** The failure cause for each outcome of the TCP fallback ping. */
const failureCauses = {
  refused: "its host refuses connections",
  unreachable: "its host cannot be reached",
  silent: "its process takes connections and does not answer",
  closed: "something else answers at its address",
  acked: "it answers over TCP, and UDP is blocked or lost",
  untried: "it stopped answering",
} as const;

const memberEventLabels = {
  "member-join": "joined",
  "member-leave": "left",
  "member-failed": "failed",
  "member-update": "changed",
  "member-reap": "reaped",
} as const;

const stallLabels = {
  paused: "it got no processor: the process or its machine was stopped",
  busy: "it was at work on something else",
  clock: "the wall clock jumped, as after a suspend",
} as const;

const applyMethodLabels = {
  none: "left alone",
  runtime: "changed at run time",
  reload: "reloaded",
};

function describe(
  topic: TimelineTopic,
  tone: Tone,
  summary: readonly SentencePart[],
  ...cause: SentencePart[]
): EventDescription {
  return { topic, tone, summary, cause };
}

function memberLink(member: string): SentencePart {
  return { member };
}

/** Formats names as `a, b and 3 more`, with each listed name clickable. */
export function formatMemberList(names: readonly string[], count = names.length): SentencePart[] {
  if (names.length === 0) return [pluralize(count, "member")];
  const shown = names.slice(0, count > 3 ? 2 : 3);
  const rest = count - shown.length;
  const parts = shown.flatMap((name, index): SentencePart[] => {
    if (index === 0) return [memberLink(name)];
    return [rest === 0 && index === shown.length - 1 ? " and " : ", ", memberLink(name)];
  });
  return rest > 0 ? [...parts, ` and ${rest} more`] : parts;
}

/** Joins sentence parts into plain text. */
export function toPlainText(parts: readonly SentencePart[]): string {
  return parts.map((part) => (typeof part === "string" ? part : part.member)).join("");
}

/** Like {@link formatMemberList}, but returns plain text. */
export const formatMemberNames = (names: readonly string[]): string =>
  toPlainText(formatMemberList(names));
