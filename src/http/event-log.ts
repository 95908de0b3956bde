import { isUtf8 } from "node:buffer";
import { randomBytes } from "node:crypto";
import type { Entry } from "../observe/chronicle.js";
import type { Deed } from "../observe/deed.js";
import type { StreamEvents, TimedEntry } from "../observe/topics.js";
import type { StreamRecord } from "../rpc/api.js";
import type { HttpHost } from "./host.js";

/** Members in one event; of more there are several, so that no event is too long for its readers. */
const membersPerEvent = 50;

/** Which event tells of a deed; all others `deed`. */
const eventOf: { readonly [Kind in Deed["kind"]]?: "suspicion" | "handler" | "balancer" } = {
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

/** Where a stream goes on, and what it is told first because it does not go on where it should. */
export interface Resumption {
  /** The next event that it gets. */
  readonly seq: number;
  readonly reset: StreamEvents["reset"] | undefined;
}

/** The last events, as text that all streams send alike: one copy, however many readers there are. */
export class EventLog {
  /** Of this run of the agent: ids of another one mean nothing to it. */
  readonly #epoch = randomBytes(6).toString("hex");
  readonly #limit: number;
  /** At most `#limit` characters, or one event; a text in which there is more than ASCII takes twice as much. */
  readonly #kept: Kept[] = [];
  #size = 0;
  /** Of the event that comes next; they count from 1. */
  #next = 1;
  readonly #onEvent: () => void;

  constructor(limit: number, onEvent = () => {}) {
    this.#onEvent = onEvent;
    this.#limit = limit;
  }

  /** Notes an entry of the chronicle. */
  noteEntry(entry: Entry): void {
    const data = timed(entry);
    this.append(eventOf[entry.deed.kind] ?? "deed", data.at, data);
  }

  /** Notes an event of the cluster. */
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

  /** The id that stands for having got everything before event `seq`. */
  idBefore(seq: number): string {
    return `${this.#epoch}-${seq - 1}`;
  }

  /** Events from `seq` on, about `size` characters; undefined if they are forgotten. */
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

  /** What follows the event `id`; undefined if `id` is none of ours, of whatever run. */
  after(id: string): Resumption | undefined {
    const [, epoch, count] = /^([0-9a-f]{12})-(\d{1,15})$/.exec(id) ?? [];
    if (count === undefined) return undefined;
    const seq = Number(count) + 1;
    const live = this.#next;
    if (epoch !== this.#epoch || seq > live) return { seq: live, reset: { why: "restarted" } };
    if (seq < this.#first) return { seq: live, reset: { why: "forgotten" } };
    return { seq, reset: undefined };
  }

  /** What has happened at `at` or later, as far as it is kept; a reset says that it may not be all. */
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

export function timed({ at, deed, seq }: Entry): TimedEntry {
  return { seq, at: new Date(at).toISOString(), deed };
}

/** A payload in JSON: as a text, if it is one, and in base64. */
export function shownPayload(bytes: Uint8Array): { payload: string | null; payloadBase64: string } {
  const buffer = Buffer.from(bytes);
  const payload = isUtf8(buffer) ? buffer.toString() : null;
  return { payload, payloadBase64: buffer.toString("base64") };
}
