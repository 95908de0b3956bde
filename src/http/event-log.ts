import { isUtf8 } from "node:buffer";
import { randomBytes } from "node:crypto";
import type { HistoryEntry } from "../observe/chronicle.js";
import type { AgentEvent } from "../observe/deed.js";
import type { HistoryEntryJson, StreamEvents } from "../observe/topics.js";
import type { StreamRecord } from "../rpc/api.js";
import type { HttpHost } from "./host.js";

/** Maximum number of members per event. Larger batches are split to bound the event size. */
const membersPerEvent = 50;

/** The SSE event name for each kind of agent event. Unlisted kinds are sent as `deed`. */
const eventOf: { readonly [Kind in AgentEvent["kind"]]?: "suspicion" | "handler" | "balancer" } = {
  suspected: "suspicion",
  confirmed: "suspicion",
  cleared: "suspicion",
  accused: "suspicion",
  handler: "handler",
  applied: "balancer",
};

interface Kept {
  readonly text: string;
  readonly at: string;
}

/**
 * The position at which a stream resumes, plus a `reset` event to send first if the requested
 * position is unavailable.
 */
export interface Resumption {
  /** Sequence number of the next event to send. */
  readonly seq: number;
  readonly reset: StreamEvents["reset"] | undefined;
}

/** A bounded buffer of recent events, serialised once in SSE format and shared by all streams. */
export class EventLog {
  /** Random ID of this agent process, used to recognise event IDs from a previous one. */
  readonly #epoch = randomBytes(6).toString("hex");
  readonly #limit: number;
  /**
   * Holds at most `#maxChars` characters, or a single event. Strings with non-ASCII characters may
   * use two bytes per character.
   */
  readonly #kept: Kept[] = [];
  #size = 0;
  /** Sequence number of the next event, starting at 1. */
  #next = 1;
  readonly #onEvent: () => void;

  constructor(limit: number, onEvent = () => {}) {
    this.#onEvent = onEvent;
    this.#limit = limit;
  }

  /** Appends an event history entry. */
  noteEntry(entry: HistoryEntry): void {
    const data = timed(entry);
    this.append(eventOf[entry.deed.kind] ?? "deed", data.at, data);
  }

  /** Appends a member event, user event or query. */
  noteRecord(record: StreamRecord, host: Pick<HttpHost, "describe" | "wallClock">): void {
    const at = host.wallClock();
    if (record.kind === "member") {
      for (let first = 0; first < record.members.length; first += membersPerEvent) {
        const members = host.describe(record.members.slice(first, first + membersPerEvent));
        this.append("member", at, { at, event: record.event, members });
      }
    } else if (record.kind === "user") {
      const { coalesce, ltime, name, payload } = record;
      this.append("user", at, { at, name, ltime, coalesce, ...shownPayload(payload) });
    } else {
      this.append("query", at, { at, name: record.name, ltime: record.ltime });
    }
  }

  append<Name extends keyof StreamEvents>(name: Name, at: string, data: StreamEvents[Name]): void {
    const id = this.idBefore(this.#next + 1);
    const text = `id: ${id}\nevent: ${name}\ndata: ${JSON.stringify(data)}\n\n`;
    this.#kept.push({ text, at });
    this.#size += text.length;
    this.#next += 1;
    while (this.#size > this.#limit && this.#kept.length > 1) {
      this.#size -= this.#kept.shift()?.text.length ?? 0;
    }
    this.#onEvent();
  }

  get next(): number {
    return this.#next;
  }

  /** Returns the event ID from which a client resumes at event `seq`. */
  idBefore(seq: number): string {
    return `${this.#epoch}-${seq - 1}`;
  }

  /**
   * Returns about `size` characters of events starting at `seq`, or undefined if that event has
   * been evicted.
   */
  from(seq: number, size: number): { readonly text: string; readonly next: number } | undefined {
    const first = this.#first;
    if (seq < first) return undefined;
    let text = "";
    let next = seq;
    while (next < this.#next && text.length < size) {
      text += this.#kept[next - first]?.text ?? "";
      next += 1;
    }
    return { text, next };
  }

  /** Returns the resume point after event `id`, or undefined if `id` is not in our ID format. */
  after(id: string): Resumption | undefined {
    const [, epoch, count] = /^([0-9a-f]{12})-(\d{1,15})$/.exec(id) ?? [];
    if (count === undefined) return undefined;
    const seq = Number(count) + 1;
    const live = this.#next;
    if (epoch !== this.#epoch || seq > live) return { seq: live, reset: { why: "restarted" } };
    if (seq < this.#first) return { seq: live, reset: { why: "forgotten" } };
    return { seq, reset: undefined };
  }

  /**
   * Returns the resume point for events at or after `at`. It includes a reset if some of them may
   * have been evicted.
   */
  since(at: string): Resumption {
    const index = this.#kept.findIndex((kept) => kept.at >= at);
    const isAll = index !== 0 || this.#first === 1;
    return {
      seq: index < 0 ? this.#next : this.#first + index,
      reset: isAll ? undefined : { why: "forgotten" },
    };
  }

  get #first(): number {
    return this.#next - this.#kept.length;
  }
}

export function timed({ at, deed, seq }: HistoryEntry): HistoryEntryJson {
  return { seq, at: new Date(at).toISOString(), deed };
}

/** Returns a payload's JSON fields: base64, plus text if it is valid UTF-8. */
export function shownPayload(bytes: Uint8Array): { payload: string | null; payloadBase64: string } {
  const buffer = Buffer.from(bytes);
  const payload = isUtf8(buffer) ? buffer.toString() : null;
  return { payload, payloadBase64: buffer.toString("base64") };
}
