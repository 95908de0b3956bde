import { counted, counter, counters, type Family, gauge, gauges } from "./family.js";

/** Who is there, and what we think of ourselves. */
export const memberFamilies: readonly Family[] = [
  gauges(
    "gossipd_members",
    "Members that are remembered, ourselves included, by status",
    "status",
    ({ serf }) => {
      const counts = { alive: 0, leaving: 0, left: 0, failed: 0 };
      for (const { status } of serf.members()) if (status !== "none") counts[status] += 1;
      return counts;
    },
  ),
  gauge(
    "gossipd_members_suspected",
    "Members that are suspected of having failed",
    ({ serf }) => serf.instances().suspect,
  ),
  counters(
    "gossipd_member_changes_total",
    "What became known of members since the start; a flap is one that came back soon after it had failed",
    "change",
    ({ serf: { counters: of } }) => ({
      join: of.joins,
      leave: of.leaves,
      failed: of.failures,
      update: of.updates,
      reap: of.reaps,
      flap: of.flaps,
    }),
  ),
  gauge(
    "gossipd_joined",
    "1 if the members that are seen are all there is, 0 while there is a seed to join",
    ({ isJoined }) => Number(isJoined()),
  ),
  gauge(
    "gossipd_settled",
    "1 if joined, nobody is suspected, and for two seconds nothing has changed of the members",
    ({ isSettled }) => Number(isSettled()),
  ),
  gauge("gossipd_isolated", "1 if there should be others and nobody is heard", ({ now, serf }) =>
    Number(serf.health(now()).isolated),
  ),
  gauge(
    "gossipd_health_score",
    "Lifeguard's score of our own health: 0 is well, 8 the worst",
    ({ now, serf }) => serf.health(now()).awareness,
  ),
  ...counted(({ serf }) => serf.swimCounters, {
    conflicts: "gossipd_name_conflicts_total Claims that a name which is taken is somewhere else",
  }),
  ...counted(({ serf }) => serf.counters, {
    membersRefused:
      "gossipd_members_refused_total Names that the full table of members had no place for",
  }),
];

/** What the failure detector does; how its probes ended is told by the chronicle. */
export const detectorFamilies: readonly Family[] = [
  counters(
    "gossipd_claims_total",
    "Claims of others that were believed",
    "claim",
    ({ serf: { swimCounters: of } }) => ({
      alive: of.aliveClaims,
      suspect: of.suspectClaims,
      dead: of.deadClaims,
    }),
  ),
  counter(
    "gossipd_claims_refused_total",
    "Claims that no member could have made, and names that found no place",
    ({ serf }) => serf.swimCounters.claimsRefused,
  ),
  ...counted(({ serf }) => serf.swimCounters, {
    probes: "gossipd_probes_total Probes of members that were begun",
    probesFailed:
      "gossipd_probes_failed_total Probes that nobody got an answer to: the member is suspected",
    probesDegraded:
      "gossipd_probes_degraded_total Probes whose interval was stretched because of our own bad health",
    suspicionsDegraded:
      "gossipd_suspicions_unconfirmed_total Suspicions that ran out before all the confirmations came that were hoped for",
    suspicionsShortened:
      "gossipd_suspicions_shortened_total Suspicions that ended early because the host of the member refused connections",
    refutations: "gossipd_refutations_total Claims that we ourselves had failed which we refuted",
    pingsRelayed: "gossipd_pings_relayed_total Pings that we sent for other members",
  }),
];
