import type { AgentDiagnosticInfo, ApplicationStatus } from "./agent-setup.js";
import type { EventHistoryEntry } from "./event-history.js";
import type {
  HandlerRerunResult,
  HandlerRun,
  HandlerRunResult,
  HandlerStatus,
} from "./handler-run.js";
import type { LocalAgentInfo, MemberInfo } from "./member-info.js";
import type { AddressDiagnosis, Reachability, SeedProbe } from "./reachability.js";
import type { Resolution } from "./resolution.js";
import type { MemberListDigestResponse } from "./view/view-query.js";

/**
 * The introspection methods that gossipd adds to the Serf RPC API, served by the `ask` RPC command
 * and over HTTP. Each method declares its JSON request (`ask`) and response (`answer`).
 */
export interface IntrospectionMethods {
  /** Returns the status of the supervised application. */
  readonly application: {
    readonly ask: Record<never, never>;
    /** The response. `application` is null if the agent does not supervise one. */
    readonly answer: { readonly application: ApplicationStatus | null };
  };
  /** Returns the event history, oldest first. */
  readonly chronicle: {
    readonly ask: {
      /** Limits the result to events that concern this member or the whole cluster. */
      readonly node?: string;
      /** Maximum age of the events, in milliseconds. */
      readonly within?: number;
    };
    readonly answer: { readonly entries: readonly EventHistoryEntry[] };
  };
  /** Returns the status of each handler, in configuration order. */
  readonly handlers: {
    readonly ask: Record<never, never>;
    readonly answer: {
      readonly handlers: readonly HandlerStatus[];
      /** Path of the journal file, or null if runs are kept only in memory. */
      readonly journal: string | null;
    };
  };
  /** Returns the recorded handler runs that match the filter, oldest first. */
  readonly "handlers-log": {
    readonly ask: {
      readonly id?: number;
      readonly script?: string;
      /**
       * Limits the result to runs that received this member. A run can be missed if its recorded
       * member list was truncated.
       */
      readonly node?: string;
      readonly results?: readonly HandlerRunResult[];
      /** Maximum time since the run started, in milliseconds. */
      readonly within?: number;
      /** Maximum number of runs to return; the most recent are kept. */
      readonly limit?: number;
    };
    readonly answer: { readonly runs: readonly HandlerRun[] };
  };
  /**
   * Reruns a handler for its original event, using the current member state. If `id` is given,
   * reruns that run. If `script` is given, reruns its last failed run, or its last run if none
   * failed. Otherwise reruns the last failed run of any handler.
   */
  readonly "handlers-rerun": {
    readonly ask: {
      readonly id?: number;
      readonly script?: string;
      /** Maximum time to wait for the run to finish, in milliseconds (default 0). */
      readonly wait?: number;
    };
    readonly answer: HandlerRerunResult;
  };
  /** Returns all known members, sorted by name. */
  readonly members: {
    /** Optional regular expression filters, as for `members -name`, `-status` and `-tag`. */
    readonly ask: {
      readonly name?: string;
      readonly status?: string;
      readonly tags?: Readonly<Record<string, string>>;
    };
    readonly answer: { readonly members: readonly MemberInfo[] };
  };
  /**
   * Explains the DNS response for a name. A name outside the cluster domain is treated as relative
   * to it.
   */
  readonly resolve: { readonly ask: { readonly name: string }; readonly answer: Resolution };
  readonly self: { readonly ask: Record<never, never>; readonly answer: LocalAgentInfo };
  /** Returns the configuration that `gossipd doctor` checks. */
  readonly setup: { readonly ask: Record<never, never>; readonly answer: AgentDiagnosticInfo };
  /** Checks whether the agent can reach a member right now. */
  readonly reach: {
    readonly ask: { readonly node: string };
    /** `reach` is null if the member is unknown. */
    readonly answer: { readonly reach: Reachability | null; readonly local?: AddressDiagnosis };
  };
  /** Checks whether the agent can reach its configured seeds right now. */
  readonly seeds: {
    readonly ask: Record<never, never>;
    readonly answer: { readonly seeds: readonly SeedProbe[] };
  };
  /** Returns a digest of the member list, which is equal on all agents that have the same view. */
  readonly view: { readonly ask: object; readonly answer: MemberListDigestResponse };
}

export type IntrospectionMethodName = keyof IntrospectionMethods;

/**
 * Payloads of the server-sent events of `GET /v1/events`, by event name. Times are ISO 8601 in UTC.
 */
export interface ServerSentEvents {
  /**
   * Members joined, left, failed, were updated or were reaped. More than fifty members are split
   * across several events.
   */
  readonly member: {
    readonly at: string;
    /** One of `member-join`, `member-leave`, `member-failed`, `member-update` or `member-reap`. */
    readonly event: string;
    /**
     * The current state of the members. Reaped members have their last known state, without
     * measurements.
     */
    readonly members: readonly MemberInfo[];
  };
  readonly user: {
    readonly at: string;
    readonly name: string;
    readonly ltime: number;
    readonly coalesce: boolean;
    /** The payload as text, or null if it is not valid UTF-8. */
    readonly payload: string | null;
    readonly payloadBase64: string;
  };
  /** A member sent a query. The payload is omitted because it is meant only for responders. */
  readonly query: { readonly at: string; readonly name: string; readonly ltime: number };
  /** A suspicion was raised, confirmed or cleared, or the local node was suspected. */
  readonly suspicion: HistoryEntryJson;
  /** A handler run finished. */
  readonly handler: HistoryEntryJson;
  /** A balancer reconciliation finished. */
  readonly balancer: HistoryEntryJson;
  /** Any other event history entry. */
  readonly deed: HistoryEntryJson;
  /**
   * The stream could not resume at the requested position, so the client must refetch its state.
   * `restarted` means that the position belongs to a previous agent process, and `forgotten` that
   * it has been evicted.
   */
  readonly reset: { readonly why: "restarted" | "forgotten" };
}

/** A history entry as served over HTTP, with an ISO 8601 timestamp. */
export type HistoryEntryJson = Omit<EventHistoryEntry, "at"> & { readonly at: string };
