import type { AgentEvent, AgentEventOfKind } from "../observe/deed.js";
import { howMany, timeTaken } from "./format.js";

/** The categories by which the timeline can be filtered. */
export const topics = ["Members", "Suspicions", "Pings", "Handlers", "Balancer", "Agent"] as const;

export type Topic = (typeof topics)[number];

/**
 * Severity of a timeline entry: `bad` and `good` are membership changes, `warn` may lead to one,
 * and `quiet` is an intermediate step.
 */
export type Tone = "bad" | "warn" | "good" | "info" | "quiet";

/** A sentence fragment: plain text or a clickable member name. */
export type Part = string | { readonly member: string };

export interface DeedWords {
  readonly topic: Topic;
  readonly tone: Tone;
  readonly what: readonly Part[];
  /** The cause or evidence. Empty if there is none to show. */
  readonly cause: readonly Part[];
}

/** A describer for each event kind. `self` is the name of the agent that serves the page. */
const rows: {
  readonly [Kind in AgentEvent["kind"]]: (deed: AgentEventOfKind<Kind>, self: string) => DeedWords;
} = {
  probe,
  suspected({ by, node, unheard }, self) {
    let cause = "told by gossip";
    if (by === self) cause = "our own verdict: it must refute in time, or it counts as failed";
    if (unheard) cause = "kept to ourselves, because we hear nobody";
    return say("Suspicions", "warn", [at(by), " suspects ", at(node)], cause);
  },
  confirmed({ by, confirmations, node }) {
    const cause = howMany(confirmations, "confirmation");
    return say("Suspicions", "warn", [at(by), " suspects ", at(node), " too"], cause);
  },
  cleared({ after, node, why }) {
    const how = why === "refuted" ? "it refuted" : "we were cut off and hear again";
    const cause = `${how} after ${timeTaken(after)}`;
    return say("Suspicions", "good", [at(node), " is no longer suspected"], cause);
  },
  accused: ({ by, of }) =>
    say("Suspicions", "warn", [at(by), ` called us ${of}`], "we are here, and refuted that"),
  gone({ by, confirmations, node, state, why }, self) {
    if (state === "left") return say("Members", "info", [at(node), " left"], "on purpose");
    const failed = (...cause: Part[]) => say("Members", "bad", [at(node), " failed"], ...cause);
    if (why === "refused") return failed("its host refuses connections: the process is gone");
    if (why === "told") return failed("told by ", by === self ? "ourselves" : at(by));
    const agreed = confirmations > 0 ? `, with ${howMany(confirmations, "confirmation")}` : "";
    return failed(`nobody refuted the suspicion in time${agreed}`);
  },
  appeared({ address, before, from, node }) {
    const where = from === undefined ? address : `${address}, before at ${from}`;
    if (before === undefined) return say("Members", "good", [at(node), " joined"], where);
    return say("Members", "good", [at(node), " is back"], `had ${before}; at ${where}`);
  },
  moved({ from, node, to }) {
    const cause = `from ${from} to ${to}: its host has another address, or it was restarted elsewhere`;
    return say("Members", "info", [at(node), " moved"], cause);
  },
  strayed({ held, node, seen }) {
    const cause = `it is at ${seen}, and the others look for it at ${held}`;
    return say("Members", "bad", [at(node), " is not where it says"], cause);
  },
  contested({ claimed, held, node }) {
    const cause = `${held} and ${claimed} both answer by it; each needs a name of its own`;
    return say("Members", "bad", ["Two agents have the name ", at(node)], cause);
  },
  told({ count, event, nodes }) {
    const what = [...memberParts(nodes, count), ` ${toldWords[event]}`];
    if (event === "member-update") return say("Members", "info", what, "its tags");
    if (event === "member-reap") {
      return say("Members", "info", what, "gone for so long that it is not awaited");
    }
    return say("Handlers", "quiet", ["Told handlers: ", ...what], event);
  },
  handler({ count, event, failure, nodes, script, took }) {
    const whom = count > 0 ? [" of ", ...memberParts(nodes, count)] : [];
    const cause = [`for ${event}`, ...whom, `, took ${timeTaken(took)}`];
    if (failure === undefined) return say("Handlers", "info", [`Handler ${script} ran`], ...cause);
    return say("Handlers", "bad", [`Handler ${script} failed`], `${failure}; `, ...cause);
  },
  applied({ balancer, cause, count, failure, nodes, took, way }) {
    const why = count > 0 ? [cause, " (", ...memberParts(nodes, count), ")"] : [cause];
    if (failure !== undefined) {
      return say("Balancer", "bad", [`Balancer ${balancer}: not applied`], `${failure}; `, ...why);
    }
    const what = [`Balancer ${balancer} ${wayWords[way]}`];
    const tone = way === "none" ? "quiet" : "info";
    return say("Balancer", tone, what, ...why, `, took ${timeTaken(took)}`);
  },
  health({ score }) {
    if (score === 0) return say("Agent", "good", ["This agent is in good health again"]);
    const cause = "it is late itself, and so gives others more time";
    return say("Agent", "warn", [`This agent's health score is ${score}`], cause);
  },
  stalled: ({ how, took }) =>
    say("Agent", "warn", [`This agent stood still for ${timeTaken(took)}`], stallWords[how]),
  started: ({ address }) => say("Agent", "info", ["This agent started"], `as ${address}`),
  leaving: () => say("Agent", "info", ["This agent began to leave"], "on purpose"),
};

/** Describes an agent event for the timeline, from the point of view of the agent `self`. */
export function describeDeed<Kind extends AgentEvent["kind"]>(
  deed: AgentEventOfKind<Kind> & { readonly kind: Kind },
  self: string,
): DeedWords {
  const kind: Kind = deed.kind;
  if (Object.hasOwn(rows, kind)) return rows[kind](deed, self);
  // A newer agent may send event kinds that this page does not know.
  return say("Agent", "quiet", [String(kind ?? "something")]);
}

function probe(deed: AgentEventOfKind<"probe">): DeedWords {
  const { delay, helpers, nacks, node, outcome, took, tcp, unheard } = deed;
  const asked = memberParts(helpers);
  const only = (how: string, ...cause: Part[]) =>
    say("Pings", "warn", [at(node), ` answered only ${how}`], ...cause);
  if (outcome === "late") {
    return say("Pings", "quiet", ["Late answer from ", at(node)], `after ${timeTaken(took)}`);
  }
  if (outcome === "helped") {
    return only("through others", "the direct ping was lost; asked ", ...asked);
  }
  if (outcome === "tcp") return only("over TCP", "UDP is blocked or lost on the way to it");
  const cause: Part[] = [unheard ? "we heard nobody at all meanwhile" : "direct ping lost"];
  if (helpers.length > 0) cause.push("; asked ", ...asked);
  if (nacks > 0) cause.push(`, ${nacks === 1 ? "one" : nacks} got no answer either`);
  if (tcp !== "untried") cause.push(`; ${tcpWords[tcp]}`);
  if (delay !== undefined) cause.push(`; our own timers came ${timeTaken(delay)} late`);
  return say("Pings", "warn", ["No answer from ", at(node)], ...cause);
}

const tcpWords = {
  acked: "TCP answered",
  silent: "TCP connects and stays silent, as with a stopped process",
  closed: "TCP connects and is ended without an answer, as by another program that listens there",
  refused: "TCP is refused: nobody listens there",
  unreachable: "TCP cannot reach it",
} as const;

/**
 * Returns the failure cause that `event` implies for the headline, or undefined if it implies none.
 */
export function failureCause(deed: AgentEvent): string | undefined {
  if (deed.kind === "probe") return silences[deed.tcp];
  return deed.kind === "gone" && deed.why === "refused" ? silences.refused : undefined;
}

/** The failure cause for each outcome of the TCP fallback ping. */
const silences = {
  refused: "its host refuses connections",
  unreachable: "its host cannot be reached",
  silent: "its process takes connections and does not answer",
  closed: "something else answers at its address",
  acked: "it answers over TCP, and UDP is blocked or lost",
  untried: "it stopped answering",
} as const;

const toldWords = {
  "member-join": "joined",
  "member-leave": "left",
  "member-failed": "failed",
  "member-update": "changed",
  "member-reap": "forgotten",
} as const;

const stallWords = {
  paused: "it got no processor: the process or its machine was stopped",
  busy: "it was at work on something else",
  clock: "the wall clock jumped, as after a suspend",
} as const;

const wayWords = { none: "left alone", runtime: "changed at run time", reload: "reloaded" };

function say(topic: Topic, tone: Tone, what: readonly Part[], ...cause: Part[]): DeedWords {
  return { topic, tone, what, cause };
}

function at(member: string): Part {
  return { member };
}

/** Formats names as `a, b and 3 more`, with each listed name clickable. */
export function memberParts(names: readonly string[], count = names.length): Part[] {
  if (names.length === 0) return [howMany(count, "member")];
  const shown = names.slice(0, count > 3 ? 2 : 3);
  const rest = count - shown.length;
  const parts = shown.flatMap((name, index): Part[] => {
    if (index === 0) return [at(name)];
    return [rest === 0 && index === shown.length - 1 ? " and " : ", ", at(name)];
  });
  return rest > 0 ? [...parts, ` and ${rest} more`] : parts;
}

/** Joins sentence parts into plain text. */
export function plainText(parts: readonly Part[]): string {
  return parts.map((part) => (typeof part === "string" ? part : part.member)).join("");
}

/** Like {@link formatMemberList}, but returns plain text. */
export const memberNames = (names: readonly string[]): string => plainText(memberParts(names));
