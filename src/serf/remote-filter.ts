import type { Bytes, Instant } from "../base/units.ts";
import type { QueryMessage } from "../wire/serf-messages.ts";

/** `sourceNode` is chosen by the sender, so no decision may depend on it. */
export type RemoteQueryMessage = Pick<QueryMessage, "name" | "payload" | "sourceNode">;

export type QueryDecision =
  /** See `QueryEvent.requiresNamedFilter`. */
  | { readonly kind: "accept"; readonly requiresNamedFilter: boolean }
  /** The query is acked and answered with an error, but has no effect. */
  | { readonly kind: "reject"; readonly response: Bytes }
  /** The query gets neither an ack nor a response. */
  | { readonly kind: "drop" };

/**
 * Decides which user events and queries from the network take effect on the local node. Those that
 * the node sends itself never pass through it. A refused message is still deduplicated and relayed.
 *
 * The methods are called while an input is being handled, so they must not send input to the node.
 */
export interface RemoteFilter {
  acceptsEvent(now: Instant, name: string): boolean;
  /** Called only if the query's node and tag filters match the local node. */
  judgeQuery(now: Instant, query: RemoteQueryMessage): QueryDecision;
}

export const acceptAll: RemoteFilter = {
  acceptsEvent: () => true,
  judgeQuery: () => ({ kind: "accept", requiresNamedFilter: false }),
};
