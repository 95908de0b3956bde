import type { ServerResponse } from "node:http";
import type { EventReplayBuffer, EventStreamResumePoint } from "./event-replay-buffer.ts";
import type { HttpLimits } from "./host.ts";
import { HttpError } from "./http-error.ts";

/**
 * Approximate number of characters per socket write. This bounds the data buffered for a slow
 * client, unless a single event is larger.
 */
const maxWriteChars = 16_384;

/** Number of streams written to per event loop iteration. */
const streamsPerTick = 50;

/** Reconnection delay that browsers are told to use, in milliseconds. */
const retryMillis = 1_000;

interface Stream {
  readonly response: ServerResponse;
  /** Sequence number of the next event to send. */
  seq: number;
  /** Time at which the socket last signalled backpressure, or undefined if it has drained. */
  stalledSince: number | undefined;
}

export const sseHeaders = {
  "content-type": "text/event-stream; charset=utf-8",
  "cache-control": "no-store",
  // Disable nginx response buffering, which would delay events.
  "x-accel-buffering": "no",
} as const;

/**
 * The open SSE streams. Each has a cursor into the replay buffer and advances only when its socket
 * has drained. A client that stalls for too long is disconnected and can resume later.
 */
export class SseStreamRegistry {
  readonly #log: EventReplayBuffer;
  readonly #limits: HttpLimits;
  /** Holds at most `limits.streams` streams. */
  readonly #streams = new Set<Stream>();
  /** Number of streams disconnected for stalling since the server started. */
  stalledDisconnects = 0;
  #isFlushing = false;
  #heartbeat: NodeJS.Timeout | undefined;

  constructor(log: EventReplayBuffer, limits: HttpLimits) {
    this.#log = log;
    this.#limits = limits;
  }

  get size(): number {
    return this.#streams.size;
  }

  /**
   * Takes over `response` as an event stream. Throws {@link HttpError} if the stream limit is
   * reached.
   */
  open(response: ServerResponse, { reset, seq }: EventStreamResumePoint): void {
    if (this.#streams.size >= this.#limits.streams) {
      throw new HttpError(503, `too many event streams (limit ${this.#limits.streams})`);
    }
    const stream: Stream = { response, seq, stalledSince: undefined };
    this.#streams.add(stream);
    this.#heartbeat ??= setInterval(() => this.#sendHeartbeats(), this.#limits.heartbeat);
    response.on("close", () => this.#remove(stream));
    response.on("drain", () => {
      stream.stalledSince = undefined;
      this.#write(stream);
    });
    response.writeHead(200, sseHeaders);
    response.write(`retry: ${retryMillis}\n${this.#formatPreamble(seq, reset)}`);
    this.#write(stream);
  }

  /**
   * Formats an SSE `id` line for the stream position, plus a `reset` event if given. An `id`
   * without data dispatches no event, but the client sends it as Last-Event-ID when it reconnects.
   */
  #formatPreamble(seq: number, reset: EventStreamResumePoint["reset"]): string {
    const id = `id: ${this.#log.idBefore(seq)}\n`;
    return reset === undefined
      ? `${id}\n`
      : `${id}event: reset\ndata: ${JSON.stringify(reset)}\n\n`;
  }

  /** Schedules a flush after new events were appended. */
  wake(): void {
    if (this.#isFlushing || this.#streams.size === 0) return;
    this.#isFlushing = true;
    setImmediate(() => this.#flushBatch());
  }

  /** Flushes and ends all streams. */
  close(): void {
    clearInterval(this.#heartbeat);
    for (const stream of this.#streams) {
      this.#write(stream);
      stream.response.end();
    }
  }

  /**
   * Flushes the next batch of streams in `remaining` and schedules the rest for a later event loop
   * iteration.
   */
  #flushBatch(remaining = [...this.#streams]): void {
    for (const stream of remaining.splice(-streamsPerTick)) this.#write(stream);
    this.#isFlushing = remaining.length > 0;
    if (this.#isFlushing) setImmediate(() => this.#flushBatch(remaining));
    // Events may have been appended during the flush.
    else if ([...this.#streams].some((stream) => this.#isBehind(stream))) this.wake();
  }

  #write(stream: Stream): void {
    while (this.#isBehind(stream)) {
      const events = this.#log.readFrom(stream.seq, maxWriteChars);
      stream.seq = events?.next ?? this.#log.nextSeq;
      // Send a reset if the next event has been evicted, because of a burst or a slow client.
      this.#send(stream, events?.text ?? this.#formatPreamble(stream.seq, { why: "forgotten" }));
    }
  }

  /** Returns true if the stream is writable and has unsent events. */
  #isBehind({ response, seq, stalledSince }: Stream): boolean {
    if (response.destroyed || response.writableEnded) return false;
    return stalledSince === undefined && seq < this.#log.nextSeq;
  }

  #send(stream: Stream, text: string): void {
    if (!stream.response.write(text)) stream.stalledSince = performance.now();
  }

  #sendHeartbeats(): void {
    const cutoff = performance.now() - this.#limits.stallTimeout;
    for (const stream of this.#streams) {
      if (stream.stalledSince === undefined) this.#send(stream, ":\n\n");
      else if (stream.stalledSince < cutoff && !stream.response.destroyed) {
        this.stalledDisconnects += 1;
        stream.response.destroy();
      }
    }
  }

  #remove(stream: Stream): void {
    this.#streams.delete(stream);
    if (this.#streams.size > 0) return;
    clearInterval(this.#heartbeat);
    this.#heartbeat = undefined;
  }
}
