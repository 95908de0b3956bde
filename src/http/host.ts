import type { Log } from "../base/log.js";
import { type Millis, seconds } from "../base/units.js";
import type { LbStatus } from "../lb/report/status.js";
import type { Entry } from "../observe/chronicle.js";
import type { MemberInfo } from "../observe/member-info.js";
import type { RpcApi, RpcMember, Unsubscribe } from "../rpc/api.js";

/** How much clients may have of the agent. */
export interface HttpLimits {
  /** Open at one address at the same time; then idle ones make way, and without any further ones are closed. */
  readonly connections: number;
  /** Event streams at the same time, at all addresses. */
  readonly streams: number;
  readonly headerBytes: number;
  readonly bodyBytes: number;
  /** Until the headers, and then the whole request, are there. */
  readonly headersTimeout: Millis;
  readonly requestTimeout: Millis;
  /** A connection on which nothing happens, or whose client takes nothing. */
  readonly idleTimeout: Millis;
  /** Between two requests. */
  readonly keepAliveTimeout: Millis;
  /** Requests that a client sends before it has the answer to the first. */
  readonly pipelined: number;
  /** Requests that wait for their turn. */
  readonly waiting: number;
  /** Answers that clients have not taken yet, all together. */
  readonly unsentBytes: number;
  /** Queries that were asked over HTTP and are not over. */
  readonly queries: number;
  /** What is kept of the past for event streams that come back. */
  readonly eventBytes: number;
  /** Between two comments on an event stream that has nothing to say. */
  readonly heartbeat: Millis;
  /** How long the reader of an event stream may take nothing. */
  readonly stallTimeout: Millis;
  /** How long requests that are under way are waited for when the server ends. */
  readonly closeTimeout: Millis;
}

export const httpLimits = (connections: number): HttpLimits => ({
  connections,
  // As many more clients can always ask something.
  streams: Math.ceil((connections * 5) / 6),
  headerBytes: 16_384,
  bodyBytes: 65_536,
  headersTimeout: seconds(10),
  requestTimeout: seconds(20),
  idleTimeout: seconds(60),
  keepAliveTimeout: seconds(15),
  pipelined: 16,
  waiting: 1_024,
  unsentBytes: 32 * 1_048_576,
  queries: 64,
  eventBytes: 1_048_576,
  heartbeat: seconds(15),
  stallTimeout: seconds(30),
  closeTimeout: seconds(1),
});

/** All that the HTTP server asks of the agent. */
export interface HttpHost {
  readonly log: Log;
  /** What clients have to send for what changes anything; empty: only Unix sockets are for that. */
  readonly token: string;
  /** Names of the server that only the operator knows. */
  readonly names: readonly string[];
  readonly api: Pick<RpcApi, "ask" | "query" | "subscribe" | "userEvent">;
  /** ISO 8601 in UTC. */
  wallClock(): string;
  /** Tells of each entry of the chronicle from now on. */
  follow(sink: (entry: Entry) => void): Unsubscribe;
  /** The members as they are now, with what was measured of them. */
  describe(members: readonly RpcMember[]): readonly MemberInfo[];
  readiness(): AgentReadiness;
  /** Undefined: nothing is balanced. */
  lbStatus(): LbStatus | undefined;
  /** Carries an order out, which is a text of JSON; says in one line what was done. Throws OperatorError. */
  lbOrder(order: string): string;
  metrics(): Promise<MetricsText>;
}

export interface AgentReadiness {
  readonly joined: boolean;
  readonly settled: boolean;
  readonly leaving: boolean;
}

interface MetricsText {
  readonly contentType: string;
  readonly text: string;
}
