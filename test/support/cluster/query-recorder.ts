import type { Bytes, Instant } from "../../../src/base/units.ts";
import type {
  QueryListener,
  QueryParams,
  RunningQuery,
} from "../../../src/serf/queries/query-manager.ts";
import type { ClusterNode, SerfCluster } from "./serf-cluster.ts";

/** Records the acks and responses of one query in arrival order. */
export class QueryRecorder implements QueryListener {
  readonly acks: string[] = [];
  /** Responses, formatted as `name: payload`. */
  readonly responses: string[] = [];
  /** Time of each `handleDone` call. */
  readonly done: Instant[] = [];

  handleAck(_now: Instant, from: string): void {
    this.acks.push(from);
  }

  handleResponse(_now: Instant, from: string, payload: Bytes): void {
    this.responses.push(`${from}: ${Buffer.from(payload).toString()}`);
  }

  handleDone(now: Instant): void {
    this.done.push(now);
  }
}

/** Builds the parameters of an unfiltered query, with optional overrides. */
export function makeQueryParams(overrides: Partial<QueryParams> = {}): QueryParams {
  return {
    name: "load",
    payload: undefined,
    filterNodes: [],
    filterTags: new Map(),
    requestAck: true,
    relayFactor: 0,
    timeout: undefined,
    ...overrides,
  };
}

/** Starts a query on `node` and flushes the resulting packets. */
export function startRecordedQuery(
  cluster: SerfCluster,
  node: ClusterNode,
  overrides: Partial<QueryParams> = {},
): QueryRecorder & { readonly query: RunningQuery } {
  const recorder = new QueryRecorder();
  const query = node.serf.query(cluster.now, makeQueryParams(overrides), recorder);
  cluster.flush(node);
  return Object.assign(recorder, { query });
}

/** Responds to every pending query on each of `nodes`. */
export function respondToQueries(
  cluster: SerfCluster,
  nodes: readonly ClusterNode[],
  text = "yes",
): void {
  for (const node of nodes) {
    for (const event of node.events.splice(0)) {
      if (event.kind !== "query") continue;
      node.serf.respond(cluster.now, event.id, Uint8Array.from(Buffer.from(text)));
    }
    cluster.flush(node);
  }
}
