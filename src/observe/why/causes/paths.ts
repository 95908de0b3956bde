import { sum, type Testimony, tellers } from "../account.js";
import type { Evidence } from "../evidence.js";
import type { Rule, Ruling, Words } from "../verdict.js";

/**
 * Matches a false positive caused by the only member that suspected the subject, because that
 * member was stalled or isolated.
 */
export const accuserAtFault: Rule = (evidence, words, name) => {
  const accusers = evidence.accusers;
  const [only] = accusers;
  if (only === undefined || accusers.length > 1) return undefined;
  const account = evidence.account(only);
  if (account === undefined) return undefined;
  const accuser = words.name(only);
  const [stall] = evidence.stallsOf(account);
  const fault = { cause: "accuser", members: [only] } as const;
  if (stall !== undefined) {
    return {
      ...fault,
      confidence: "certain",
      summary: `${accuser} accused ${name} because ${accuser} itself stood still.`,
      because: [
        `${accuser} says that it ${stall.deed.how === "busy" ? "was busy" : "got no processor time"} for ${words.span(stall.deed.took)}, until ${words.clock(stall.at)}`,
        "nobody else lost it",
      ],
      advice: `Look at the host of ${accuser}.`,
    };
  }
  const late = evidence.probes("lost").find(({ deed }) => (deed.delay ?? 0) * 2 >= deed.took);
  if (late?.deed.delay !== undefined) {
    return {
      ...fault,
      confidence: "likely",
      summary: `${accuser} accused ${name} because ${accuser} itself was late.`,
      because: [
        `its own timers came ${words.span(late.deed.delay)} late then, so an answer may have waited there`,
        "nobody else lost it",
      ],
      advice: `Look at the processor load of ${accuser}.`,
    };
  }
  const losses = evidence.lossesOf(account).filter(({ how }) => how === "lost");
  const deaf =
    losses.some(({ unheard }) => unheard) ||
    evidence.probes("lost").some(({ deed }) => deed.unheard);
  const others = evidence.others.filter(({ from }) => from !== only);
  if (!deaf && losses.length < 2) return undefined;
  // The last remaining member cannot distinguish its own isolation from the failure of all its
  // peers.
  if (others.length === 0 && evidence.own === undefined && !evidence.episode.over) return undefined;
  return {
    ...fault,
    confidence: deaf ? "certain" : "likely",
    summary: `${accuser} was cut off itself, and could not reach ${name} for that.`,
    because: [
      deaf
        ? `${accuser} heard nobody at all then`
        : `${accuser} lost ${words.names(losses.map((loss) => loss.node))} as well`,
      "nobody else lost it",
    ],
    advice: `Look at the link of ${accuser}.`,
  };
};

/** Matches a suspicion that the subject refuted, with no further evidence. */
export const refuted: Rule = (evidence, words, name) => {
  const { accusers, episode } = evidence;
  if (accusers.length === 0 || !episode.over || evidence.goneAt !== undefined) return undefined;
  return {
    cause: accusers.length === 1 ? "path" : "unknown",
    confidence: "possible",
    members: accusers,
    summary:
      accusers.length === 1
        ? `Packets between ${words.names(accusers)} and ${name} got lost for a moment.`
        : `${name} did not answer for a moment.`,
    because: [`${words.names(accusers)} accused it, and it refuted that`],
  };
};

/**
 * Matches a faulty path between two members: one member's probes failed while those of others
 * succeeded.
 */
export const pairPath: Rule = (evidence, words, name) => {
  const { goneAt } = evidence;
  const troubled = [...evidence.probes("lost"), ...evidence.probes("helped")];
  const [first] = troubled.toSorted((one, other) => one.at - other.at);
  if (goneAt !== undefined || first === undefined || tellers(troubled).length > 1) return undefined;
  const only = first.from;
  const fine = evidence
    .answered(first.at - first.deed.took, evidence.episode.end)
    .filter((one) => one !== only);
  if (fine.length === 0) return undefined;
  const verdict = ofOne(evidence, words, only, troubled);
  if (verdict.cause === "accuser") return verdict;
  const meanwhile = `${words.names(fine)} had answers of ${name} meanwhile`;
  return { ...verdict, because: [...verdict.because, meanwhile] };
};

/** Matches lossy paths: direct pings fail but indirect pings through relays succeed. */
export const lossyPaths: Rule = (evidence, words, name) => {
  const helped = evidence.probes("helped");
  if (helped.length === 0 || sum(helped) < sum(evidence.lost("unreachable", "refused"))) {
    return undefined;
  }
  const who = tellers(helped);
  const [only] = who;
  if (who.length === 1 && only !== undefined) return ofOne(evidence, words, only, helped);
  const wide = who.length > 2 && who.length * 2 > evidence.others.length;
  return {
    cause: "path",
    confidence: sum(helped) > who.length ? "likely" : "possible",
    members: wide ? [] : who,
    summary: wide
      ? `Packets to or from ${name} get lost now and then.`
      : `Packets between ${words.names(who)} and ${name} get lost; others reach it.`,
    because: reasons(helped, words),
    advice: wide
      ? `Look at the link of ${name}.`
      : `Look at the way between ${words.names(who)} and ${name}: routes, firewalls, a lossy link.`,
  };
};

/** Matches blocked UDP: only the TCP fallback ping succeeded. */
export const udpBlocked: Rule = (evidence, words, name) => {
  const found = evidence.probes("tcp");
  const count = sum(found);
  if (count === 0 || count < sum(evidence.probes("lost"))) return undefined;
  const who = tellers(found);
  const { begin, end } = evidence.episode;
  const fine = evidence.answered(begin, end + 60_000).filter((one) => !who.includes(one));
  const because = [
    `pings of ${words.names(who)} over UDP got lost, ${words.times(count)}, and over TCP they were answered`,
    fine.length > 0 && `${words.names(fine)} reached it over UDP as well`,
  ];
  const [only] = who;
  const elsewhere = only === undefined ? [] : evidence.alsoMissed(evidence.account(only), "tcp");
  if (who.length === 1 && only !== undefined && elsewhere.length > 1) {
    return {
      cause: "accuser",
      confidence: "likely",
      members: [only],
      summary: `UDP to and from ${words.name(only)} is blocked, not that of ${name}.`,
      because: [...because, `${words.name(only)} has the same with ${words.names(elsewhere)}`],
      advice: `Let UDP through to the gossip port of ${words.name(only)}, in both directions.`,
    };
  }
  const between =
    fine.length > 0 ? `between ${words.names(who)} and ${name}` : `to or from ${name}`;
  return {
    cause: "udp-blocked",
    confidence: count > 1 ? "certain" : "likely",
    members: fine.length > 0 ? who : [],
    summary: `UDP is blocked ${between}; TCP works.`,
    because,
    advice: `Let UDP through to the gossip port, as well as TCP, in both directions (firewall, security group).`,
  };
};

/** Diagnoses the case in which `prober` is the only member whose probes of the subject failed. */
function ofOne(
  evidence: Evidence,
  words: Words,
  only: string,
  troubled: readonly Testimony<"probe">[],
): Ruling {
  const [name, other] = [words.name(evidence.node), words.name(only)];
  const because = reasons(troubled, words);
  const elsewhere = evidence.alsoMissed(evidence.account(only), "helped", "lost");
  if (elsewhere.length > 1) {
    return {
      cause: "accuser",
      confidence: "likely",
      members: [only],
      summary: `Packets get lost at ${other}, not at ${name}.`,
      because: [...because, `${other} has the same with ${words.names(elsewhere)}`],
      advice: `Look at the link of ${other}.`,
    };
  }
  return {
    cause: "path",
    confidence: sum(troubled) > 1 ? "likely" : "possible",
    members: [only],
    summary: `Packets between ${other} and ${name} get lost, in one direction or both.`,
    because,
    advice: `Look at the way between ${other} and ${name}: routes, firewalls, a lossy link.`,
  };
}

function reasons(troubled: readonly Testimony<"probe">[], words: Words): Ruling["because"] {
  const who = words.names(tellers(troubled));
  const helped = troubled.filter(({ deed }) => deed.outcome === "helped");
  const helpers = helped.flatMap(({ deed }) => deed.helpers);
  const heard = troubled.filter(({ deed }) => deed.heard === true);
  return [
    `pings of ${who} got lost, ${words.times(sum(troubled))}`,
    helpers.length > 0 &&
      `helpers (${words.names(helpers)}) had an answer, ${words.times(sum(helped))}`,
    troubled.some(({ deed }) => deed.tcp === "acked") && "TCP passed, so it is UDP that gets lost",
    heard.length > 0 && `packets of it came to ${words.names(tellers(heard))} meanwhile`,
  ];
}
