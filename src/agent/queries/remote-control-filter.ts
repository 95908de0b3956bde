import { isDrainingOrInMaintenance, listBalancerNames } from "../../base/cluster/member.ts";
import {
  classifyQuery,
  formatRefusal,
  parseRemoteControl,
  type RemoteControlKind,
} from "../../base/cluster/remote-control.ts";
import { tryParseJsonObject } from "../../base/json/json-object.ts";
import type { LogFields, StructuredLogger } from "../../base/log.ts";
import { TokenBucket } from "../../base/time/token-bucket.ts";
import { type Instant, type Millis, minutes } from "../../base/units.ts";
import { encodeKeyFailure } from "../../serf/queries/key-query-handler.ts";
import type { QueryDecision, RemoteFilter, RemoteQueryMessage } from "../../serf/remote-filter.ts";
import type { Serf } from "../../serf/serf.ts";
import { encodeText } from "../../wire/text.ts";
import type { LbComponent } from "../components/lb-component.ts";
import type { ReloadableSettings } from "../config/reloadable-settings.ts";
import { parseStateRequest } from "./builtin-queries.ts";

export interface RemoteControlFilterDeps {
  readonly log: StructuredLogger;
  readonly liveSettings: Pick<ReloadableSettings, "settings">;
  readonly serf: Pick<Serf, "local" | "member">;
  readonly lbComponent: Pick<LbComponent, "configuredNames">;
}

type RefusalLogLevel = "warn" | "debug";

/** After a burst of this many lines, one refusal of each kind is logged per interval. */
const logBurst = 5;
const logInterval: Millis = minutes(1);

/** Maximum length of a logged value that the sender chose. */
const maxLoggedLength = 128;

const drop: QueryDecision = { kind: "drop" };

/** Enforces `-remote-control`, and logs the commands of other members. */
export class RemoteControlFilter implements RemoteFilter {
  /** Number of refusals since start-up. */
  readonly refusals: Record<RemoteControlKind, number> = {
    lb: 0,
    state: 0,
    keys: 0,
    events: 0,
    queries: 0,
  };
  readonly #deps: RemoteControlFilterDeps;
  /** Each kind has its own limit, so that a flood of events cannot hide a refused command. */
  readonly #logLimits = new Map<RemoteControlKind, TokenBucket>();

  constructor(deps: RemoteControlFilterDeps) {
    this.#deps = deps;
  }

  acceptsEvent(now: Instant, name: string): boolean {
    if (this.#allows("events")) return true;
    // A user event does not name its sender.
    this.#recordRefusal(now, "events", { event: name });
    return false;
  }

  judgeQuery(now: Instant, query: RemoteQueryMessage): QueryDecision {
    switch (classifyQuery(query.name)) {
      case "unrestricted":
        return this.#accept();
      case "lb":
        return this.#judgeBalancerCommand(now, query);
      case "state":
        return this.#judgeStateCommand(now, query);
      case "keys":
        return this.#judgeKeyCommand(now, query);
      case "queries":
        if (this.#allows("queries")) return this.#accept();
        this.#recordRefusal(now, "queries", { query: query.name, from: query.sourceNode });
        return drop;
    }
  }

  #judgeBalancerCommand(now: Instant, { payload, sourceNode }: RemoteQueryMessage): QueryDecision {
    const request = tryParseJsonObject(new TextDecoder().decode(payload)) ?? {};
    const { admission, balancer, kind: command, node: member, pool } = request;
    // The command reaches every member, and an error from any of them makes it fail.
    if (!this.#runsBalancer(balancer)) return this.#allows("lb") ? this.#accept() : drop;
    const fields = { command, balancer, pool, member, admission, from: sourceNode };
    // The `drain` command only sets the deadline of a drain, which the member's own tag starts.
    const isPartOfDrain = command === "drain" && this.#isDraining(member);
    if (!this.#allows("lb") && !isPartOfDrain) return this.#reject(now, "lb", fields);
    this.#logAccepted("lb", fields);
    return this.#accept();
  }

  /** An accepted command is logged where the state is changed. */
  #judgeStateCommand(now: Instant, { payload, sourceNode }: RemoteQueryMessage): QueryDecision {
    if (this.#allows("state")) return this.#accept();
    const state = parseStateRequest(payload, this.#deps.serf.local.name);
    return state === undefined ? drop : this.#reject(now, "state", { state, from: sourceNode });
  }

  #judgeKeyCommand(now: Instant, { name, sourceNode }: RemoteQueryMessage): QueryDecision {
    const fields = { command: name.replace("_serf_", ""), from: sourceNode };
    const isChange = name !== "_serf_list-keys";
    // `gossipd doctor` lists the keys, so that refusal is routine on a correct site.
    if (!this.#allows("keys"))
      return this.#reject(now, "keys", fields, isChange ? "warn" : "debug");
    if (isChange) this.#logAccepted("keys", fields);
    return this.#accept();
  }

  #allows(kind: RemoteControlKind): boolean {
    return parseRemoteControl(this.#deps.liveSettings.settings.remoteControl).includes(kind);
  }

  /**
   * Whether this member runs the named balancer, or any if there is no name. The balancers of
   * `gossipd lb watch` and of handler scripts are known only from the member's tag.
   */
  #runsBalancer(name: unknown): boolean {
    const { lbComponent, serf } = this.#deps;
    const names = [...lbComponent.configuredNames, ...listBalancerNames(serf.local.tags)];
    return typeof name === "string" ? names.includes(name) : names.length > 0;
  }

  #isDraining(name: unknown): boolean {
    const member = typeof name === "string" ? this.#deps.serf.member(name) : undefined;
    return member !== undefined && isDrainingOrInMaintenance(member.tags);
  }

  /**
   * A built-in query that the agent does not answer itself goes on to handlers and streams, where
   * `gossipd lb watch` and lb-drained.sh wait for it. Without `queries`, that must not become a way
   * to run a handler that takes every query.
   */
  #accept(): QueryDecision {
    return { kind: "accept", requiresNamedFilter: !this.#allows("queries") };
  }

  /** Uses each command's usual error response, which Serf also understands. */
  #reject(
    now: Instant,
    kind: "lb" | "state" | "keys",
    fields: LogFields,
    level?: RefusalLogLevel,
  ): QueryDecision {
    this.#recordRefusal(now, kind, fields, level);
    const reason = formatRefusal(this.#deps.serf.local.name, kind);
    const response = kind === "keys" ? encodeKeyFailure(reason) : encodeText(`error: ${reason}\n`);
    return { kind: "reject", response };
  }

  #logAccepted(kind: RemoteControlKind, fields: LogFields): void {
    this.#deps.log.info({ kind, ...truncateFields(fields) }, "accepted remote control");
  }

  #recordRefusal(
    now: Instant,
    kind: RemoteControlKind,
    fields: LogFields,
    level: RefusalLogLevel = "warn",
  ): void {
    this.refusals[kind] += 1;
    const limit = this.#logLimits.get(kind) ?? new TokenBucket(1, logInterval, logBurst);
    this.#logLimits.set(kind, limit);
    // Routine refusals must not use up the limit, which would hide a refused change.
    if (level === "warn" && !limit.tryConsume(now, 1)) return;
    const total = this.refusals[kind];
    this.#deps.log[level]({ kind, ...truncateFields(fields), total }, "refused remote control");
  }
}

/** Shortens the values that a sender chose, and omits those that are not strings. */
function truncateFields(fields: LogFields): LogFields {
  const entries = Object.entries(fields).flatMap(([key, value]) =>
    typeof value === "string" ? [[key, value.slice(0, maxLoggedLength)]] : [],
  );
  return Object.fromEntries(entries);
}
