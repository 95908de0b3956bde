import { memberEventKinds } from "../base/cluster/member.ts";
import * as json from "../base/json/json-schema.ts";
import type { EventHistoryEntry } from "./event-history.ts";
import { memberInfoSchema } from "./member-info.ts";
import { agentEventKinds } from "./why/event-descriptors.ts";

/** Payloads of the server-sent events of `GET /v1/events`, by event name. */
export interface ServerSentEvents {
  readonly member: json.Infer<typeof memberEvent>;
  readonly user: json.Infer<typeof userEvent>;
  readonly query: json.Infer<typeof queryEvent>;
  /** A suspicion was raised, confirmed or cleared, or the local node was suspected. */
  readonly suspicion: HistoryEntryJson;
  /** A handler run finished. */
  readonly handler: HistoryEntryJson;
  /** A balancer reconciliation finished. */
  readonly balancer: HistoryEntryJson;
  /** Any other event history entry. */
  readonly deed: HistoryEntryJson;
  readonly reset: json.Infer<typeof reset>;
}

/** A history entry as served over HTTP, with an ISO 8601 timestamp. */
export type HistoryEntryJson = Omit<EventHistoryEntry, "at"> & { readonly at: string };

const agentEvent = json
  .object({
    kind: json.oneOf(...agentEventKinds),
    node: json.string.optional.describe("The member that the event refers to."),
  })
  .annotate({ additionalProperties: true })
  .describe(
    "An event that the agent observed or an action that it took. The other fields depend on `kind`.",
  );

export const historyEntrySchema = json.component("Entry", "An event history entry.", {
  seq: json.integer.describe("Sequence number, starting at 1."),
  at: json.dateTime,
  deed: json.named("Deed", agentEvent),
});

export const payloadFields = {
  payload: json.string.nullable.describe(
    "The payload as a string, or null if it is not valid UTF-8.",
  ),
  payloadBase64: json.string,
};

/**
 * More than fifty members are split across several events. Reaped members have their last known
 * state, without measurements.
 */
const memberEvent = json.component(
  "MemberEvent",
  "The `member` event is sent when members join, leave, fail, are updated or are reaped. It contains the current state of those members.",
  {
    at: json.dateTime,
    event: json.string.annotate({ enum: memberEventKinds }),
    members: json.array(memberInfoSchema),
  },
);

const messageFields = { at: json.dateTime, name: json.string, ltime: json.integer };

const userEvent = json.component(
  "UserEvent",
  "The `user` event is sent when the agent receives a user event.",
  { ...messageFields, coalesce: json.boolean, ...payloadFields },
);

/** The payload is omitted because it is meant only for responders. */
const queryEvent = json.component(
  "QueryEvent",
  "The `query` event is sent when the agent receives a query.",
  messageFields,
);

/**
 * `restarted` means that the position belongs to a previous agent process, and `forgotten` that it
 * has been evicted.
 */
const reset = json.component(
  "Reset",
  "The `reset` event is sent when the stream cannot resume from the requested position. The client should fetch the current state again.",
  { why: json.oneOf("restarted", "forgotten") },
);

export const serverSentEventSchema = json.named(
  "Event",
  json
    .anyOf(memberEvent, userEvent, queryEvent, historyEntrySchema, reset)
    .describe("The data of a server-sent event."),
);
