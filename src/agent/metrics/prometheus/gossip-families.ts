import type { TrafficCounter, TrafficStats } from "../../../swim/counters.ts";
import {
  countByLabel,
  createMetricFamiliesFromFields,
  type MetricFamilies,
  type MetricValue,
} from "./metric-family.ts";

const statuses = ["alive", "leaving", "left", "failed"] as const;

export const gossipMetricFamilies: MetricFamilies = {
  // Membership and local health.
  "gossipd_members{status}": {
    help: "Number of known members, including the local member, by status.",
    read: ({ serf }) => countByLabel(statuses, serf.members(), ({ status }) => status),
  },
  gossipd_members_suspected: {
    help: "Number of members currently suspected of having failed.",
    read: ({ serf }) => serf.countByState().suspect,
  },
  "gossipd_member_changes_total{change}": {
    help: "Total number of membership changes, by type. A flap is recorded when a member rejoins shortly after failing.",
    read: ({ serf: { counters } }) => ({
      join: counters.joins,
      leave: counters.leaves,
      failed: counters.failures,
      update: counters.updates,
      reap: counters.reaps,
      flap: counters.flaps,
    }),
  },
  ...createMetricFamiliesFromFields(({ joinState }) => joinState, {
    hasJoined:
      "gossipd_joined Whether the agent has joined the cluster (1) or is still trying to join (0). The value is also 1 if no seeds are configured.",
    isSettled:
      "gossipd_settled Whether membership is stable (1) or not (0). Membership is stable if the agent has joined, no member is suspected and nothing has changed for two seconds.",
  }),
  ...createMetricFamiliesFromFields(({ now, serf }) => serf.health(now()), {
    isolated:
      "gossipd_isolated Whether the agent is isolated (1) or not (0). The agent is isolated if it expects other members to be alive but cannot reach any of them.",
    awareness:
      "gossipd_health_score Lifeguard local health score, from 0 (healthy) to 7 (most degraded).",
  }),
  ...createMetricFamiliesFromFields(({ serf }) => serf.swimCounters, {
    conflicts:
      "gossipd_name_conflicts_total Total number of name conflicts detected. A conflict occurs when members at two different addresses use the same name.",
  }),
  ...createMetricFamiliesFromFields(({ serf }) => serf.counters, {
    membersRefused:
      "gossipd_members_refused_total Total number of new members rejected because the member table was full.",
  }),

  // Failure detector metrics. Probe outcomes are in event-metrics.ts, because they are derived from
  // the event history.
  "gossipd_claims_total{claim}": {
    help: "Total number of alive, suspect and dead messages accepted from other members. The `claim` label is the message type.",
    read: ({ serf: { swimCounters: counters } }) => ({
      alive: counters.aliveClaims,
      suspect: counters.suspectClaims,
      dead: counters.deadClaims,
    }),
  },
  ...createMetricFamiliesFromFields(({ serf }) => serf.swimCounters, {
    claimsRefused:
      "gossipd_claims_refused_total Total number of membership updates rejected because they were invalid or the member table was full.",
    probes: "gossipd_probes_total Total number of probes started.",
    probesFailed:
      "gossipd_probes_failed_total Total number of probes that received neither a direct nor an indirect ack. A failed probe marks the target as suspect.",
    probesDegraded:
      "gossipd_probes_degraded_total Total number of probes whose interval was extended because local health was degraded.",
    suspicionsDegraded:
      "gossipd_suspicions_unconfirmed_total Total number of suspicions that timed out with fewer confirmations than expected.",
    suspicionsShortened:
      "gossipd_suspicions_shortened_total Total number of members that this agent declared failed without waiting for the suspicion timeout, because they had crashed.",
    refutations:
      "gossipd_refutations_total Total number of times this node refuted a report that it was suspect or dead.",
    pingsRelayed:
      "gossipd_pings_relayed_total Total number of indirect pings sent on behalf of other members.",
  }),

  // Network traffic and broadcast queues.
  "gossipd_packets_total{direction,kind}": {
    help: "Total number of UDP gossip packets, by direction and kind. The `kind` label is the type of the first message in the packet.",
    read: ({ serf }) => readByKind(getPacketTraffic(serf.swimCounters.traffic), "count"),
  },
  "gossipd_packet_bytes_total{direction,kind}": {
    help: "Total size of UDP gossip packets in bytes, excluding IP and UDP headers.",
    read: ({ serf }) => readByKind(getPacketTraffic(serf.swimCounters.traffic), "bytes"),
  },
  gossipd_packet_send_errors_total: {
    help: "Total number of UDP packets that could not be sent because of a local error.",
    read: ({ driver }) => driver.sendErrors,
  },
  "gossipd_decode_failures_total{reason}": {
    help: "Total number of packets and streams that could not be decoded, by reason.",
    read: ({ serf: { counters, swimCounters } }) => ({
      ...swimCounters.decodeErrors,
      payload: counters.undecodable,
    }),
  },
  "gossipd_streams_total{direction}": {
    help: "Total number of TCP gossip connections, by direction.",
    read: ({ serf: { swimCounters: counters } }) => ({
      accepted: counters.streamsAccepted,
      dialled: counters.streamsDialled,
    }),
  },
  gossipd_streams: {
    help: "Number of open TCP gossip connections.",
    read: ({ serf }) => serf.resourceCounts().openStreams,
  },
  "gossipd_stream_bytes_total{direction}": {
    help: "Total number of bytes transferred over TCP gossip connections, by direction.",
    read: ({ serf: { swimCounters: counters } }) => ({
      received: counters.streamBytesReceived,
      sent: counters.streamBytesSent,
    }),
  },
  "gossipd_stream_messages_total{direction,kind}": {
    help: "Total number of complete gossip messages transferred over TCP, by direction and kind.",
    read: ({ serf }) => readByKind(serf.swimCounters.traffic.streamed, "count"),
  },
  "gossipd_stream_message_bytes_total{direction,kind}": {
    help: "Total size in bytes of complete gossip messages transferred over TCP, by direction and kind.",
    read: ({ serf }) => readByKind(serf.swimCounters.traffic.streamed, "bytes"),
  },
  "gossipd_queue_depth{queue}": {
    help: "Number of messages waiting to be broadcast, by queue.",
    read: ({ serf }) => {
      const { eventQueue: event, intentQueue: intent, queryQueue: query } = serf.stats();
      return { claim: serf.queuedBroadcasts, event, intent, query };
    },
  },
  ...createMetricFamiliesFromFields(({ serf }) => serf.swimCounters, {
    streamsRefused:
      "gossipd_streams_refused_total Total number of TCP gossip connections rejected or closed because of the connection limit.",
    pushPulls:
      "gossipd_push_pulls_total Total number of push/pull state syncs initiated by this node.",
    pushPullsFailed:
      "gossipd_push_pulls_failed_total Total number of failed push/pull state syncs initiated by this node.",
  }),

  // User events, queries and responses.
  "gossipd_messages_ignored_total{reason}": {
    help: "Total number of user events and queries that were ignored because they were duplicates, were too old or did not fit in a buffer.",
    read: ({ serf: { counters } }) => ({
      duplicate: counters.duplicates,
      late: counters.tooOld,
      overflow: counters.overflows,
    }),
  },
  "gossipd_remote_control_refused_total{kind}": {
    help: "Total number of commands, user events and queries from other members that were refused because of -remote-control, by kind.",
    read: ({ remoteControl }) => remoteControl.refusals,
  },
  "gossipd_query_answers_received_total{answer}": {
    help: "Total number of acks and responses received for this node's queries, excluding duplicates. The `answer` label is ack or response.",
    read: ({ serf: { counters } }) => ({
      ack: counters.queryAcks,
      response: counters.queryResponses,
    }),
  },
  "gossipd_query_answers_sent_total{answer}": {
    help: "Total number of query acks and responses sent by this node. The `answer` label is ack or response.",
    read: ({ serf: { counters } }) => ({
      ack: counters.acksSent,
      response: counters.responsesSent,
    }),
  },
  gossipd_queries_running: {
    help: "Number of this node's queries that are still awaiting responses.",
    read: ({ serf }) => serf.resourceCounts().queriesRunning,
  },
  gossipd_coordinates_rejected_total: {
    help: "Total number of network coordinate updates rejected because the coordinate or round-trip time was invalid.",
    read: ({ serf }) => serf.coordinateCounters.rejected,
  },
  ...createMetricFamiliesFromFields(({ serf }) => serf.counters, {
    userEvents: "gossipd_user_events_total Total number of user events delivered to this node.",
    queries: "gossipd_queries_total Total number of queries received by this node.",
    unsendable:
      "gossipd_messages_unsendable_total Total number of messages dropped because they were too large for a packet.",
  }),
};

type Directions = Record<"received" | "sent", Readonly<Record<string, TrafficCounter>>>;

function getPacketTraffic({ received, sent }: TrafficStats): Directions {
  return { received, sent };
}

function readByKind(directions: Directions, field: keyof TrafficCounter): MetricValue {
  return Object.entries(directions).map(([direction, kinds]) => [
    direction,
    Object.entries(kinds).map(([kind, counter]) => [kind, counter[field]]),
  ]);
}
