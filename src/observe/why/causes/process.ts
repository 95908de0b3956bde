import { sum, type Testimony, tellers } from "../account.js";
import type { Evidence } from "../evidence.js";
import type { Rule, Words } from "../verdict.js";

/** Matches a dead process on a live host, which refuses connections to the gossip port. */
export const processGone: Rule = (evidence, words, name) => {
  const refusals = evidence.all("probe").filter(({ deed }) => deed.tcp === "refused");
  const verdicts = evidence.all("gone").filter(({ deed }) => deed.why === "refused");
  const who = tellers([...refusals, ...verdicts]);
  if (who.length === 0) return undefined;
  const because = [
    `its host refused the connections of ${words.names(who)}`,
    answersBefore(evidence, words),
  ];
  if (ranThroughout(evidence)) {
    return {
      cause: "path",
      confidence: "likely",
      members: who,
      summary: `Something refuses TCP connections to ${name}, though its agent ran all the time.`,
      because: [...because, `its agent ran on, as it says itself`],
      advice: `Look for a firewall that rejects TCP to the gossip port of ${name}.`,
    };
  }
  const { over } = evidence.episode;
  const is = over ? "was" : "is";
  return {
    cause: "process-gone",
    confidence: verdicts.length > 0 ? "certain" : "likely",
    summary: `The agent of ${name} ${is} not running; its host ${is} there.`,
    because,
    advice: over
      ? undefined
      : `On the host of ${name}: see why the process ended (killed, out of memory, crashed), and start it.`,
  };
};

/**
 * Matches a foreign listener: the gossip port accepts connections but closes them without a reply.
 */
export const stranger: Rule = (evidence, words, name) => {
  const closed = evidence.lost("closed");
  if (closed.length === 0 || closed.length * 2 < evidence.probes("lost").length) return undefined;
  return {
    cause: "stranger",
    confidence: "likely",
    summary: `Something else listens where ${name} was, or it has another key.`,
    because: [
      `connections of ${words.names(tellers(closed))} were taken and closed without an answer`,
      answersBefore(evidence, words),
    ],
    advice: `See on the host of ${name} what listens on its gossip port, and compare keys and labels.`,
  };
};

/**
 * Matches a stalled process: it reports a stall itself, or its kernel accepted connections that
 * were never answered.
 */
export const stoodStill: Rule = (evidence, words, name) => {
  const { own } = evidence;
  const stalls = own === undefined ? [] : evidence.stallsOf(own);
  const longest = stalls.toSorted((one, other) => other.deed.took - one.deed.took)[0];
  if (longest !== undefined && explainsSilence(stalls, evidence)) {
    const { how, took } = longest.deed;
    const because = [
      `it says so itself: ${stallWords[how]} for ${words.span(took)}, until ${words.clock(longest.at)}`,
      silenceOf(evidence, words),
    ];
    if (how === "busy") {
      const summary = `${name} was too busy to answer.`;
      const advice = `On the host of ${name}: look at the processor load, and at what the agent was doing (log).`;
      return { cause: "overloaded", confidence: "certain", summary, because, advice };
    }
    const summary = `${name} stood still: its process${how === "clock" ? " or machine" : ""} was paused.`;
    const advice = `On the host of ${name}: look for SIGSTOP, a suspended or migrated virtual machine, a frozen container, swapping.`;
    return { cause: "paused", confidence: "certain", summary, because, advice };
  }
  const silent = evidence.lost("silent");
  if (silent.length === 0 || silent.length < evidence.lost("unreachable").length) return undefined;
  return {
    cause: "paused",
    confidence: "likely",
    summary: evidence.episode.over
      ? `The process of ${name} stood still.`
      : `The process of ${name} is there and does nothing: stopped, frozen, or hanging.`,
    because: [silenceOf(evidence, words), answersBefore(evidence, words)],
    advice: `On the host of ${name}: look for SIGSTOP (state T), a frozen container, a debugger, a disk that hangs.`,
  };
};

/** Matches late acks without any worse symptom. */
export const slow: Rule = (evidence, words, name) => {
  const late = evidence.probes("late");
  if (late.length === 0) return undefined;
  const count = sum(late);
  const who = tellers(late);
  const worst = Math.max(...late.map(({ deed }) => deed.took));
  return {
    cause: "overloaded",
    confidence: who.length > 1 ? "likely" : "possible",
    summary: `${name} answered late: overloaded, or a slow network.`,
    because: [
      `acks came late to ${words.names(who)}, ${words.times(count)}, after up to ${words.span(worst)}`,
    ],
    advice: "Look at the processor load there, and at the network between these members.",
  };
};

/**
 * Returns true if the stalls cover at least half of the outage. Short stalls are common on a busy
 * host and do not explain a long outage.
 */
function explainsSilence(stalls: readonly Testimony<"stalled">[], evidence: Evidence): boolean {
  const { silence } = evidence;
  if (silence === undefined) {
    // No probe failed completely. A stall delays acks, so it does not explain acks that were lost
    // on one path.
    return evidence.all("probe").every(({ deed }) => deed.outcome === "late");
  }
  const covered = stalls.reduce((total, { at, deed }) => {
    const begin = Math.max(silence.from, at - deed.took);
    return total + Math.max(0, Math.min(silence.until, at) - begin);
  }, 0);
  return covered * 2 >= silence.until - silence.from;
}

const stallWords = {
  paused: "it got no processor time",
  busy: "it was at work and got to nothing else",
  clock: "its clock jumped, as after a suspend,",
} as const;

/**
 * Returns true if the subject's own report shows that its agent has been running since before the
 * incident.
 */
function ranThroughout({ episode, own }: Evidence): boolean {
  if (own === undefined) return false;
  const started = own.facts.some(
    ({ at, deed }) => deed.kind === "started" && at >= episode.begin - 1_000,
  );
  return !started && own.reach < episode.begin;
}

function silenceOf(evidence: Evidence, words: Words): string | false {
  const who = tellers(evidence.lost("silent"));
  if (who.length === 0) return false;
  return `its kernel took the connections of ${words.names(who)}, and nothing answered on them`;
}

/**
 * Describes the subject's last ack before the first failed probe, or returns false if there is
 * none.
 */
export function answersBefore(evidence: Evidence, words: Words): string | false {
  const missedAt = evidence.probes("lost")[0]?.at ?? evidence.episode.begin;
  const [last] = evidence.others
    .flatMap(({ from, roundTrips }) => roundTrips.map((trip) => ({ ...trip, from })))
    .filter(({ at }) => at <= missedAt)
    .sort((one, other) => other.at - one.at);
  if (last === undefined) return false;
  return `its last answer to a ping was at ${words.clock(last.at)}, to ${words.name(last.from)} in ${words.span(last.rtt)}`;
}
