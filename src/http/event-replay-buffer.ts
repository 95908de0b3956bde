import { isUtf8 } from "node:buffer";
import { randomBytes } from "node:crypto";
import type { InferFields } from "../base/json/json-schema.ts";
import type { AgentEvent } from "../observe/agent-event.ts";
import type { EventHistoryEntry } from "../observe/event-history.ts";
import type {
  HistoryEntryJson,
  payloadFields,
  ServerSentEvents,
} from "../observe/server-sent-events.ts";
import type { AgentStreamEvent } from "../rpc/api.ts";
import type { HttpServerDeps } from "./host.ts";

/** Maximum number of members per event. Larger batches are split to bound the event size. */
const membersPerEvent = 50;

/** The SSE event name for each kind of agent event. Unlisted kinds are sent as `deed`. */
const streamEventNames: {
  readonly [Kind in AgentEvent["kind"]]?: "suspicion" | "handler" | "balancer";
} = {
  suspected: "suspicion",
  confirmed: "suspicion",
  cleared: "suspicion",
  accused: "suspicion",
  handler: "handler",
  applied: "balancer",
};

interface BufferedEvent {
  readonly text: string;
  readonly at: string;
}

/**
 * The position at which a stream resumes, plus a `reset` event to send first if the requested
 * position is unavailable.
 */
export interface EventStreamResumePoint {
  /** Sequence number of the next event to send. */
  readonly seq: number;
  readonly reset: ServerSentEvents["reset"] | undefined;
}

/** A bounded buffer of recent events, serialised once in SSE format and shared by all streams. */
export class EventReplayBuffer {
  /** Random ID of this agent process, used to recognise event IDs from a previous one. */
  readonly #epoch = randomBytes(6).toString("hex");
  readonly #maxChars: number;
  /**
   * The buffered events. Their total length is at most `#maxChars` characters, unless a single
   * event exceeds it. Memory use can be two bytes per character for non-ASCII text.
   */
  readonly #events: BufferedEvent[] = [];
  #size = 0;
  /** Sequence number of the next event, starting at 1. */
  #nextSeq = 1;
  readonly #onEvent: () => void;

  constructor(maxChars: number, onEvent = () => {}) {
    this.#onEvent = onEvent;
    this.#maxChars = maxChars;
  }

  /** Appends an event history entry. */
  appendEntry(entry: EventHistoryEntry): void {
    const data = toHistoryEntryJson(entry);
    this.append(streamEventNames[entry.deed.kind] ?? "deed", data.at, data);
  }

  /** Appends a member event, user event or query. */
  appendRecord(
    record: AgentStreamEvent,
    host: Pick<HttpServerDeps, "describe" | "wallClock">,
  ): void {
    const at = host.wallClock();
    if (record.kind === "member") {
      for (let first = 0; first < record.members.length; first += membersPerEvent) {
        const members = host.describe(record.members.slice(first, first + membersPerEvent));
        this.append("member", at, { at, event: record.event, members });
      }
    } else if (record.kind === "user") {
      const { coalesce, ltime, name, payload } = record;
      this.append("user", at, { at, name, ltime, coalesce, ...toPayloadJson(payload) });
    } else {
      this.append("query", at, { at, name: record.name, ltime: record.ltime });
    }
  }

  append<Name extends keyof ServerSentEvents>(
    name: Name,
    at: string,
    data: ServerSentEvents[Name],
  ): void {
    const id = this.idBefore(this.#nextSeq + 1);
    const text = `id: ${id}\nevent: ${name}\ndata: ${JSON.stringify(data)}\n\n`;
    this.#events.push({ text, at });
    this.#size += text.length;
    this.#nextSeq += 1;
    while (this.#size > this.#maxChars && this.#events.length > 1) {
      this.#size -= this.#events.shift()?.text.length ?? 0;
    }
    this.#onEvent();
  }

  get nextSeq(): number {
    return this.#nextSeq;
  }

  /**
   * Returns the SSE ID of the event before `seq`. A client that reconnects with this ID resumes at
   * `seq`.
   */
  idBefore(seq: number): string {
    return `${this.#epoch}-${seq - 1}`;
  }

  /**
   * Returns about `size` characters of events starting at `seq`, or undefined if that event has
   * been evicted.
   */
  readFrom(
    seq: number,
    size: number,
  ): { readonly text: string; readonly next: number } | undefined {
    const first = this.#firstSeq;
    if (seq < first) return undefined;
    let text = "";
    let next = seq;
    while (next < this.#nextSeq && text.length < size) {
      text += this.#events[next - first]?.text ?? "";
      next += 1;
    }
    return { text, next };
  }

  /** Returns the resume point after event `id`, or undefined if `id` is not in our ID format. */
  resumeAfter(id: string): EventStreamResumePoint | undefined {
    const [, epoch, count] = /^([0-9a-f]{12})-(\d{1,15})$/.exec(id) ?? [];
    if (count === undefined) return undefined;
    const seq = Number(count) + 1;
    const nextSeq = this.#nextSeq;
    if (epoch !== this.#epoch || seq > nextSeq)
      return { seq: nextSeq, reset: { why: "restarted" } };
    if (seq < this.#firstSeq) return { seq: nextSeq, reset: { why: "forgotten" } };
    return { seq, reset: undefined };
  }

  /**
   * Returns the resume point for events at or after `at`. It includes a reset if some of them may
   * have been evicted.
   */
  resumeSince(at: string): EventStreamResumePoint {
    const index = this.#events.findIndex((event) => event.at >= at);
    const isComplete = index !== 0 || this.#firstSeq === 1;
    return {
      seq: index < 0 ? this.#nextSeq : this.#firstSeq + index,
      reset: isComplete ? undefined : { why: "forgotten" },
    };
  }

  get #firstSeq(): number {
    return this.#nextSeq - this.#events.length;
  }
}

export function toHistoryEntryJson({ at, deed: event, seq }: EventHistoryEntry): HistoryEntryJson {
  return { seq, at: new Date(at).toISOString(), deed: event };
}

/** Returns a payload's JSON fields: base64, plus text if it is valid UTF-8. */
export function toPayloadJson(bytes: Uint8Array): InferFields<typeof payloadFields> {
  const buffer = Buffer.from(bytes);
  const payload = isUtf8(buffer) ? buffer.toString() : null;
  return { payload, payloadBase64: buffer.toString("base64") };
}
