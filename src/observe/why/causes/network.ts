import { countOccurrences } from "../../../base/collections.js";
import { compareStrings } from "../../../base/compare-texts.js";
import { type Account, sum, tellers } from "../account.js";
import type { Evidence } from "../evidence.js";
import type { Rule } from "../verdict.js";
import { answersBefore } from "./process.js";

/**
 * Matches outbound packet loss: the subject learned that it was suspected, but no member received
 * its refutation.
 */
export const unheardThere: Rule = (evidence, words, name) => {
  const unanswered = evidence.answerInVain;
  if (unanswered === undefined) return undefined;
  return {
    cause: "one-way",
    confidence: "certain",
    summary: `Packets to ${name} arrived, packets from it did not: a one-way cut.`,
    because: [
      `it heard at ${words.clock(unanswered.at)} that ${words.name(unanswered.deed.by)} accused it, and answered`,
      "none of the others heard that answer",
    ],
    advice: `Look at what filters or routes packets from ${name}: firewall, address translation, security group.`,
  };
};

/**
 * Matches inbound packet loss: peers received packets from the subject while their pings to it
 * failed.
 */
export const heardHere: Rule = (evidence, words, name) => {
  const heard = evidence
    .lost("unreachable", "untried")
    .filter(({ deed }) => deed.heard === true)
    // Ignore a ping that was in flight when the partition healed: it is lost although packets
    // arrive again.
    .filter(
      ({ at, deed }) => (evidence.wellAfter(at - deed.took) ?? Number.POSITIVE_INFINITY) > at,
    );
  const count = sum(heard);
  const accusations = evidence.heardAccusing;
  const deaf = evidence.lossesOf(evidence.own).some(({ unheard }) => unheard);
  if (count < 2 && accusations.length === 0 && !(count > 0 && deaf)) return undefined;
  const who = [...tellers(heard), ...accusations];
  return {
    cause: "one-way",
    confidence: deaf ? "certain" : "likely",
    summary: `Packets from ${name} arrive at the others, packets to it do not: a one-way cut.`,
    because: [
      `${words.names(who)} heard it while pings to it got lost`,
      deaf && "it says itself that it heard nobody",
    ],
    advice: `Look at what filters or routes packets to ${name}: firewall, address translation, security group.`,
  };
};

/** Matches an isolated subject, which lost contact with the other members too. */
export const cutOff: Rule = (evidence, words, name) => {
  const { others } = evidence;
  const losses = evidence.lossesOf(evidence.own).filter(({ how }) => how === "lost");
  const deaf = losses.some(({ unheard }) => unheard);
  const lost = new Set(losses.map((loss) => loss.node));
  const lostAll = lost.size > 1 && others.every(({ from }) => lost.has(from));
  if (!deaf && !lostAll) return undefined;
  const losers = tellers(evidence.probes("lost"));
  return {
    cause: "cut-off",
    confidence: lostAll ? "certain" : "likely",
    summary: `${name} was cut off from the network, on its side.`,
    because: [
      `it lost ${words.names(lost)} itself${deaf ? ", and heard nobody at all" : ""}`,
      losers.length > 0 && `${words.names(losers)} got no answer of it either`,
    ],
    advice: `Look at the link, switch port and network settings of ${name}.`,
  };
};

/** Matches a partition: the same members lost the subject and some of its peers together. */
export const partition: Rule = (evidence, words) => {
  const { losers, node } = evidence;
  const mates = matesOf(evidence, losers);
  if (mates.length === 0) return undefined;
  const witnesses = [evidence.own, ...mates.map((mate) => evidence.account(mate))].filter(
    (account) => account !== undefined,
  );
  const lostUs = witnesses.filter((account) => {
    const lost = account.losses.filter(({ how }) => how === "lost").map((loss) => loss.node);
    return losers.some(({ from }) => lost.includes(from)) && !lost.includes(node);
  });
  const here = words.names(tellers(losers));
  const there = words.names([node, ...mates]);
  return {
    cause: "partition",
    confidence: lostUs.length > 0 ? "certain" : "likely",
    members: mates,
    summary: `The network was split: ${there} on one side, ${here} on the other.`,
    because: [
      `${here} lost ${there} at about the same time`,
      lostUs.length > 0
        ? `${words.names(tellers(lostUs))} lost ${losers.length === 1 ? "it" : "them"} in turn, but not each other`
        : "none of those answered, so it may also be that they lost power or network together",
    ],
    advice: "Look at what connects the two sides: switch, router, tunnel, zone.",
  };
};

/** Matches a host that did not respond at all. */
export const hostGone: Rule = (evidence, words, name) => {
  const lost = evidence.lost("unreachable", "untried");
  const who = tellers(lost);
  const told = evidence.all("gone").filter(({ deed }) => deed.state === "failed");
  if (who.length === 0 && told.length === 0) return undefined;
  const { over } = evidence.episode;
  const helpers = new Set(lost.flatMap(({ deed }) => deed.helpers));
  return {
    cause: "host-gone",
    confidence: who.length > 1 ? "likely" : "possible",
    summary: `Nothing ${over ? "was" : "is"} heard of the host of ${name}: off, hanging, or cut off.`,
    because: [
      who.length > 0
        ? `neither pings nor connections of ${words.names(who)} were answered`
        : `${words.names(told.map(({ deed }) => deed.by))} declared it failed`,
      helpers.size > 0 && `nor were pings of helpers (${words.names(helpers)})`,
      answersBefore(evidence, words),
    ],
    advice: over ? undefined : `See whether the host of ${name} is up, and its network.`,
  };
};

/** Returns the members that at least half of the detectors also lost at about the same time. */
function matesOf(evidence: Evidence, losers: readonly Account[]): string[] {
  const counts = countOccurrences(
    losers.flatMap((one) => evidence.alsoMissed(one, "lost", "told")),
  );
  const others = new Set(tellers(losers));
  // A member that the subject also lost was not on its side; each may have been isolated
  // separately.
  for (const node of evidence.alsoMissed(evidence.own, "lost")) others.add(node);
  return [...counts]
    .filter(([name, count]) => !others.has(name) && count * 2 >= losers.length)
    .map(([name]) => name)
    .sort(compareStrings);
}
