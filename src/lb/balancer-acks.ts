import { balancerTagName } from "../base/member.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { DrainResponse } from "./host.js";
import type { LbMember } from "./model.js";
import { parseDrainResponses } from "./queries.js";

/**
 * The drain state that a node waits for every balancer to report: `out` (removed from rotation) or
 * `serving` (back in rotation).
 */
export type DrainTargetState = "out" | "serving";

type BalancerMember = Pick<LbMember, "name" | "tags">;

/** The most recent drain state that one balancer reported for the node. */
export interface BalancerDrainAck {
  readonly member: string;
  /** Name of the balancer, or an empty string if the member did not report a name. */
  readonly balancer: string;
  /** The reported state, or undefined if the balancer has not responded. */
  readonly state: DrainResponse["state"] | undefined;
  /** Number of in-flight requests on the node. */
  readonly inUse: number;
  /** Whether the caller can stop waiting for this balancer. */
  readonly done: boolean;
}

/** The cluster operations that `waitForBalancerDrainAcks` needs. */
export interface BalancerDrainAckDeps {
  now(): Instant;
  sleep(delay: Millis): Promise<void>;
  /** Returns the members that are currently alive and have the {@link balancerTagName} tag. */
  balancers(): readonly BalancerMember[] | Promise<readonly BalancerMember[]>;
  /** Sends the query. Resolves when all awaited members have responded or the query times out. */
  query(query: DrainQuery, onResponse: (response: DrainQueryResponse) => void): Promise<void>;
}

type DrainQuery = ReturnType<typeof createDrainQuery>;

/** A query response. An ack has no payload. */
type DrainQueryResponse = { readonly from: string; readonly payload?: Uint8Array };

/**
 * Builds the drain query for `node`. It filters by tag, because a list of member names could exceed
 * the query size limit.
 */
function createDrainQuery(node: string, awaited: readonly string[], timeout: Millis) {
  const filterTags = new Map([[balancerTagName, "."]]);
  return { name: "lb-drained", payload: node, filterTags, timeout, awaited };
}

/**
 * Bounds of the interval between queries. The interval backs off, because every member rebroadcasts
 * each query.
 */
const minQueryInterval: Millis = 200;
const maxQueryInterval: Millis = seconds(1);

/** Maximum time to wait for the responses to one query. */
const queryTimeout: Millis = seconds(1);

/**
 * Time after which we stop waiting for a balancer that cannot reach the target state. This applies
 * if its proxy is unreachable (and so balances no traffic), or if it reports "out" while other
 * balancers serve the node (the node is probably in none of its pools).
 */
const gracePeriod: Millis = seconds(2);

/**
 * Polls all balancers until each reports the `target` state for `node`, or until `timeout` expires.
 * Calls `onChange` whenever the reported states change.
 *
 * Balancers that fail or leave during the wait are dropped, and balancers that join are included.
 */
export async function waitForBalancerDrainAcks(
  node: string,
  target: DrainTargetState,
  timeout: Millis,
  cluster: BalancerDrainAckDeps,
  onChange: (state: readonly BalancerDrainAck[]) => void = () => {},
): Promise<readonly BalancerDrainAck[]> {
  const startedAt = cluster.now();
  let members: QueriedMembers = new Map();
  const pendingAt = (now: Instant): readonly string[] => {
    const missing = collectAcks(members, target, now).filter(({ done }) => !done);
    return [...new Set(missing.map(({ member }) => member))];
  };
  let interval = minQueryInterval;
  let lastReported = "[]";
  const reportChanges = (): readonly BalancerDrainAck[] => {
    const state = collectAcks(members, target, cluster.now());
    const text = JSON.stringify(state);
    if (text !== lastReported) onChange(state);
    lastReported = text;
    return state;
  };
  for (;;) {
    const queriedAt = cluster.now();
    members = refreshMembers(members, await cluster.balancers());
    const pending = pendingAt(queriedAt);
    const remaining = startedAt + timeout - queriedAt;
    if (pending.length === 0 || remaining <= 0) return reportChanges();
    const query = createDrainQuery(node, pending, Math.min(queryTimeout, remaining));
    await cluster.query(query, ({ from, payload }) => {
      if (payload === undefined) return;
      const member = members.get(from);
      const responses = parseDrainResponses(payload).filter((response) => response.node === node);
      if (member && responses.length > 0)
        member.latest = timestampResponses(responses, member.latest, cluster.now());
      reportChanges();
    });
    const now = cluster.now();
    if (pendingAt(now).length === 0) return reportChanges();
    await cluster.sleep(Math.max(0, Math.min(queriedAt + interval, startedAt + timeout) - now));
    interval = Math.min(maxQueryInterval, interval * 1.5);
  }
}

/**
 * The latest response from each balancer on one member. `since` is the time at which the balancer
 * first reported its current state.
 */
type ResponsesByBalancer = ReadonlyMap<string, DrainResponse & { readonly since: Instant }>;

/** The queried members, by name. `names` lists the balancers in the member's tag. */
type QueriedMembers = Map<
  string,
  { readonly names: readonly string[]; latest: ResponsesByBalancer }
>;

function refreshMembers(
  previous: QueriedMembers,
  present: readonly BalancerMember[],
): QueriedMembers {
  const members: QueriedMembers = new Map();
  for (const { name, tags } of present) {
    const names = (tags.get(balancerTagName) ?? "")
      .split(",")
      .filter((balancer) => balancer !== "");
    if (names.length > 0)
      members.set(name, { names, latest: previous.get(name)?.latest ?? new Map() });
  }
  return members;
}

function timestampResponses(
  responses: readonly DrainResponse[],
  previous: ResponsesByBalancer,
  now: Instant,
): ResponsesByBalancer {
  const unchangedSince = ({ balancer, state }: DrainResponse): Instant => {
    const last = previous.get(balancer);
    return last?.state === state ? last.since : now;
  };
  return new Map(
    responses.map((response) => [
      response.balancer,
      { ...response, since: unchangedSince(response) },
    ]),
  );
}

function collectAcks(
  members: QueriedMembers,
  target: DrainTargetState,
  now: Instant,
): BalancerDrainAck[] {
  const responses = [...members.values()].flatMap(({ latest }) => [...latest.values()]);
  const isServed = responses.some(({ state }) => state === "serving");
  return [...members].flatMap(([member, { names, latest }]) => {
    // Wait only for the balancers listed in the member's tag, because the others carry no traffic.
    // If none of the responses uses a listed name, as can happen when a handler script responds,
    // wait for the names that responded instead.
    const usesTaggedNames = latest.size === 0 || names.some((name) => latest.has(name));
    return (usesTaggedNames ? names : [...latest.keys()]).map((balancer) => {
      const { state, inUse = 0, since = now } = latest.get(balancer) ?? {};
      const isExempt = state === "unknown" || (state === "out" && isServed);
      const done = state === target || (isExempt && now - since >= gracePeriod);
      return { member, balancer, state, inUse, done };
    });
  });
}
