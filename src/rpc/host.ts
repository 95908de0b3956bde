import type { Log } from "../base/log.js";
import { seconds } from "../base/units.js";
import type { RpcApi } from "./api.js";

/** What the sessions of a server have in common. */
export interface RpcHost {
  readonly api: RpcApi;
  readonly log: Log;
  readonly limits: RpcLimits;
  /** Undefined if any client may send commands. */
  readonly isToken: ((text: string) => boolean) | undefined;
  readonly counters: RpcCounters;
  /**
   * The agent should exit: the answer to a client's leave is flushed, or the client did not take it in time.
   * Called again for every other client that asked to leave.
   */
  readonly onLeft: () => void;
}

/** What a server did so far. */
export type RpcCounters = Record<"accepted" | "refused" | "requests" | "droppedRecords", number>;

/** What one client, and all of them together, may take from an agent. */
export const rpcLimits = {
  /** Beyond this, strangers make way; if there are none, the server turns new clients away. Each holds at most about twice `requestBytes` of requests. */
  connections: 256,
  /** Longest header or body of a request. */
  requestBytes: 256 * 1024,
  /**
   * How long a connection may take to shake hands and to authenticate, and a request that has begun to
   * be complete.
   */
  requestTimeout: seconds(10),
  /** How long the last bytes to a client may take when a connection ends. */
  flushTimeout: seconds(1),
  /** Records that wait for a slow client in each of its subscriptions; further ones are dropped. */
  queuedRecords: 512,
  /** Streams of one connection. */
  streams: 64,
  /** Queries of one connection that may still be answered; the oldest is forgotten first. */
  pendingQueries: 1024,
  /** Queries that one connection has asked and that are not over. */
  runningQueries: 256,
};

export type RpcLimits = Readonly<typeof rpcLimits>;
