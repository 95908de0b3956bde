/** Monotonic counters of Serf activity since startup. */
export class SerfCounters {
  joins = 0;
  leaves = 0;
  failures = 0;
  updates = 0;
  reaps = 0;
  /** Members that rejoined within `flapTimeout` of failing. */
  flaps = 0;
  /** Members that were rejected because the table was full. */
  membersRefused = 0;
  conflicts = 0;

  messagesReceived = 0;
  /** User messages and push/pull states that could not be decoded. */
  undecodable = 0;
  /** Broadcasts that were dropped because they do not fit in a packet. */
  unsendable = 0;

  /** User events delivered, both local and remote. */
  userEvents = 0;
  /** New queries received, whether or not their filters match the local node. */
  queries = 0;
  /**
   * Numbers of events and queries that were dropped as duplicates (`duplicates`), as too old
   * (`tooOld`), or because a buffer was full (`overflows`).
   */
  duplicates = 0;
  tooOld = 0;
  overflows = 0;

  /**
   * Numbers of acks and responses received for local queries. At most one ack and one response are
   * counted per member and query.
   */
  queryAcks = 0;
  queryResponses = 0;
  /** Duplicate acks and responses, such as those that also arrive through a relay. */
  duplicateQueryAcks = 0;
  duplicateQueryResponses = 0;

  acksSent = 0;
  responsesSent = 0;
}
