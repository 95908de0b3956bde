import type { Log } from "../base/log.js";
import type { Member } from "../base/member.js";
import { seconds } from "../base/units.js";
import type { LbStatus } from "../lb/report/status.js";
import type { Entry } from "../observe/chronicle.js";
import type { MemberInfo } from "../observe/member-info.js";
import type { RpcApi, Unsubscribe } from "../rpc/api.js";

/** How much clients may have of the agent. */
export const httpLimits = (connections: number) => ({
  /** Open at one address at the same time; beyond this, idle ones make way, or else the server closes new ones. */
  connections,
  /** Event streams at the same time, at all addresses; they leave a sixth of the places to other requests. */
  streams: Math.ceil((connections * 5) / 6),
  headerBytes: 16_384,
  bodyBytes: 65_536,
  /** Until the headers, and then the whole request, are there. */
  headersTimeout: seconds(10),
  requestTimeout: seconds(20),
  /** A connection on which nothing happens, or whose client takes nothing. */
  idleTimeout: seconds(60),
  /** Between two requests. */
  keepAliveTimeout: seconds(15),
  /** Requests that a client sends before it has the answer to the first. */
  pipelined: 16,
  /** Requests that wait for their turn. */
  waiting: 1_024,
  /** Answers that clients have not taken yet, all together. */
  unsentBytes: 32 * 1_048_576,
  /** Queries that were asked over HTTP and are not over. */
  queries: 64,
  /** What is kept of the past for event streams that come back. */
  eventBytes: 1_048_576,
  /** Between two comments on an event stream that has nothing to say. */
  heartbeat: seconds(15),
  /** How long the reader of an event stream may take nothing. */
  stallTimeout: seconds(30),
  /** How long requests that are under way are waited for when the server ends. */
  closeTimeout: seconds(1),
});

export type HttpLimits = Readonly<ReturnType<typeof httpLimits>>;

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
  describe(members: readonly Member[]): readonly MemberInfo[];
  readiness(): { readonly joined: boolean; readonly settled: boolean; readonly leaving: boolean };
  /** Undefined: nothing is balanced. */
  lbStatus(): LbStatus | undefined;
  /** Carries an order out, which is a text of JSON; says in one line what was done. Throws OperatorError. */
  lbOrder(order: string): string;
  metrics(): Promise<{ readonly contentType: string; readonly text: string }>;
}
