import type { TrafficCounter, TrafficStats } from "../../swim/counters.js";
import { countByLabel, fieldFamilies, type MetricFamilies, type MetricValue } from "./family.js";

const statuses = ["alive", "leaving", "left", "failed"] as const;

export const gossipFamilies: MetricFamilies = {
  // Membership and local health.
  "gossipd_members{status}": {
    help: "Members that are remembered, ourselves included, by status",
    read: ({ serf }) => countByLabel(statuses, serf.members(), ({ status }) => status),
  },
  gossipd_members_suspected: {
    help: "Members that are suspected of having failed",
    read: ({ serf }) => serf.countByState().suspect,
  },
  "gossipd_member_changes_total{change}": {
    help: "What became known of members since the start; a flap is one that came back soon after it had failed",
    read: ({ serf: { counters } }) => ({
      join: counters.joins,
      leave: counters.leaves,
      failed: counters.failures,
      update: counters.updates,
      reap: counters.reaps,
      flap: counters.flaps,
    }),
  },
  ...fieldFamilies(({ joinState }) => joinState, {
    hasJoined:
      "gossipd_joined 1 if the members that are seen are all there is, 0 while there is a seed to join",
    isSettled:
      "gossipd_settled 1 if joined, nobody is suspected, and for two seconds nothing has changed of the members",
  }),
  ...fieldFamilies(({ now, serf }) => serf.health(now()), {
    isolated: "gossipd_isolated 1 if there should be others and nobody is heard",
    awareness: "gossipd_health_score Lifeguard's score of our own health: 0 is well, 8 the worst",
  }),
  ...fieldFamilies(({ serf }) => serf.swimCounters, {
    conflicts: "gossipd_name_conflicts_total Claims that a name which is taken is somewhere else",
  }),
  ...fieldFamilies(({ serf }) => serf.counters, {
    membersRefused:
      "gossipd_members_refused_total Names that the full table of members had no place for",
  }),

  // Failure detector. Probe outcomes are counted separately from the event history.
  "gossipd_claims_total{claim}": {
    help: "Claims of others that were believed",
    read: ({ serf: { swimCounters: counters } }) => ({
      alive: counters.aliveClaims,
      suspect: counters.suspectClaims,
      dead: counters.deadClaims,
    }),
  },
  ...fieldFamilies(({ serf }) => serf.swimCounters, {
    claimsRefused:
      "gossipd_claims_refused_total Claims that no member could have made, and names that found no place",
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

  // Network traffic and broadcast queues.
  "gossipd_packets_total{direction,kind}": {
    help: "Gossip packets over UDP, by what their first message is for",
    read: ({ serf }) => byKind(packetTraffic(serf.swimCounters.traffic), "count"),
  },
  "gossipd_packet_bytes_total{direction,kind}": {
    help: "Bytes of gossip packets over UDP, without the headers of IP and UDP",
    read: ({ serf }) => byKind(packetTraffic(serf.swimCounters.traffic), "bytes"),
  },
  gossipd_packet_send_errors_total: {
    help: "Packets that our own machine did not send",
    read: ({ driver }) => driver.sendErrors,
  },
  "gossipd_decode_failures_total{reason}": {
    help: "Packets and streams that were no message, by what was wrong with them",
    read: ({ serf: { counters, swimCounters } }) => ({
      ...swimCounters.faults,
      payload: counters.undecodable,
    }),
  },
  "gossipd_streams_total{direction}": {
    help: "Gossip connections over TCP, by who began them",
    read: ({ serf: { swimCounters: counters } }) => ({
      accepted: counters.streamsAccepted,
      dialled: counters.streamsDialled,
    }),
  },
  gossipd_streams: {
    help: "Gossip connections that are open",
    read: ({ serf }) => serf.resourceCounts().openStreams,
  },
  "gossipd_stream_bytes_total{direction}": {
    help: "Bytes of gossip over TCP",
    read: ({ serf: { swimCounters: counters } }) => ({
      received: counters.streamBytesReceived,
      sent: counters.streamBytesSent,
    }),
  },
  "gossipd_stream_messages_total{direction,kind}": {
    help: "Whole messages of gossip over TCP",
    read: ({ serf }) => byKind(serf.swimCounters.traffic.streamed, "count"),
  },
  "gossipd_stream_message_bytes_total{direction,kind}": {
    help: "Bytes of whole messages of gossip over TCP",
    read: ({ serf }) => byKind(serf.swimCounters.traffic.streamed, "bytes"),
  },
  "gossipd_queue_depth{queue}": {
    help: "What waits to be gossiped",
    read: ({ serf }) => {
      const { eventQueue: event, intentQueue: intent, queryQueue: query } = serf.stats();
      return { claim: serf.queuedBroadcasts, event, intent, query };
    },
  },
  ...fieldFamilies(({ serf }) => serf.swimCounters, {
    streamsRefused:
      "gossipd_streams_refused_total Gossip connections that were refused or cut because there were too many",
    pushPulls: "gossipd_push_pulls_total Exchanges of the whole state that we began",
    pushPullsFailed:
      "gossipd_push_pulls_failed_total Exchanges of the whole state that we began and that failed",
  }),

  // User events, queries and responses.
  "gossipd_messages_ignored_total{reason}": {
    help: "User events and queries that were heard before, came too late or found no room",
    read: ({ serf: { counters } }) => ({
      duplicate: counters.duplicates,
      late: counters.tooOld,
      overflow: counters.overflows,
    }),
  },
  "gossipd_query_answers_received_total{answer}": {
    help: "Answers to queries of ours, each counted once",
    read: ({ serf: { counters } }) => ({
      ack: counters.queryAcks,
      response: counters.queryResponses,
    }),
  },
  "gossipd_query_answers_sent_total{answer}": {
    help: "Answers of ours to queries",
    read: ({ serf: { counters } }) => ({
      ack: counters.acksSent,
      response: counters.responsesSent,
    }),
  },
  gossipd_queries_running: {
    help: "Queries of ours whose answers are awaited",
    read: ({ serf }) => serf.resourceCounts().queriesRunning,
  },
  gossipd_coordinates_rejected_total: {
    help: "Coordinates and round-trip times of others that cannot be",
    read: ({ serf }) => serf.coordinateCounters.rejected,
  },
  ...fieldFamilies(({ serf }) => serf.counters, {
    userEvents: "gossipd_user_events_total User events that were delivered here",
    queries: "gossipd_queries_total Queries that were taken in here",
    unsendable: "gossipd_messages_unsendable_total Messages that are too long for any packet",
  }),
};

type Directions = Record<"received" | "sent", Readonly<Record<string, TrafficCounter>>>;

function packetTraffic({ received, sent }: TrafficStats): Directions {
  return { received, sent };
}

function byKind(directions: Directions, field: keyof TrafficCounter): MetricValue {
  return Object.entries(directions).map(([direction, kinds]) => [
    direction,
    Object.entries(kinds).map(([kind, tally]) => [kind, tally[field]]),
  ]);
}
