import { type Address, formatAddress } from "../base/address.js";
import type { Bytes, Instant } from "../base/units.js";
import { StreamReader, sealStream } from "../wire/stream.js";
import type { ErrorMessage, PushPullMessage, StreamMessage } from "../wire/swim-messages.js";
import { noteFault, type SwimBaseContext } from "./base-context.js";
import { add } from "./counters.js";
import type { StreamId } from "./host.js";
import type { OutgoingPushPull } from "./push-pull-codec.js";

/** Maximum number of concurrent inbound connections. */
const maxInboundStreams = 2_048;

/**
 * Maximum number of inbound connections with a partially received message (memberlist's
 * maxPushPullRequests minus one).
 */
const maxInboundReading = 127;

/** Maximum total size of partially received messages. A single message may be up to 20 MiB. */
const maxInboundBytes = 64 * 1_048_576;

/** The result of an outbound request: the peer's response, or the reason for the failure. */
export type StreamOutcome =
  | Exclude<StreamMessage, ErrorMessage>
  /** For `refused`, see {@link Streams.handleClose}. */
  | { readonly kind: "failure"; readonly reason: string; readonly refused?: boolean };

/** Handles a request on an inbound stream. `reply` sends a response before the stream is closed. */
type Serve = (from: Address, message: StreamMessage, reply: SendReply) => void;

/** A message that can be written to a stream. */
type SentStreamMessage = Exclude<StreamMessage, PushPullMessage> | OutgoingPushPull;

export type SendReply = (message: SentStreamMessage) => void;

/** The status of an outbound connection. */
export type Dialled = Readonly<Pick<OpenStream, "stood" | "ended">>;

interface OpenStream {
  readonly stream: StreamId;
  readonly peer: Address;
  readonly reader: StreamReader;
  /** The completion callback. It is set only for outbound streams. */
  readonly done: ((now: Instant, outcome: StreamOutcome) => void) | undefined;
  /**
   * Whether the connection was established, as reported by the driver or implied by received data.
   */
  stood: boolean;
  /** Whether the peer closed the connection or it failed. */
  ended: boolean;
  receivedBytes: number;
}

/**
 * Manages TCP connections. Each one carries a single request, usually a single response, and has a
 * deadline.
 */
export class Streams {
  /**
   * All open streams. Inbound streams are bounded by `maxInboundStreams`; outbound ones belong to
   * probes, push/pulls and joins.
   */
  readonly #open = new Map<StreamId, OpenStream>();
  readonly #ctx: SwimBaseContext;
  #lastStream: StreamId = 0;
  #inbound = 0;
  /** Inbound streams with a partially received message, from least to most recently active. */
  readonly #halfRead = new Set<OpenStream>();

  constructor(ctx: SwimBaseContext) {
    this.#ctx = ctx;
  }

  /** Number of open or connecting streams. */
  get size(): number {
    return this.#open.size;
  }

  /** Connects and sends `message`. `done` is called exactly once, no later than `deadline`. */
  dial(
    to: Address,
    message: SentStreamMessage,
    deadline: Instant,
    done: (now: Instant, outcome: StreamOutcome) => void,
  ): Dialled {
    const open = this.#begin(to, deadline, done);
    this.#ctx.counters.streamsDialled += 1;
    this.#ctx.host.emit({ kind: "dial", stream: open.stream, to });
    this.#write(open, message);
    return open;
  }

  /**
   * Called when an outbound connection is established. This is used only to classify a later
   * failure.
   */
  stands(stream: StreamId): void {
    const open = this.#open.get(stream);
    if (open !== undefined) open.stood = true;
  }

  /** Registers an inbound connection. Returns undefined if the connection limit is reached. */
  accept(now: Instant, from: Address): StreamId | undefined {
    const { config, counters, host } = this.#ctx;
    if (this.#inbound >= maxInboundStreams) {
      counters.streamsRefused += 1;
      host.log.debug({ from: formatAddress(from) }, "too many streams are open");
      return undefined;
    }
    host.log.debug({}, `Stream connection from=${formatAddress(from)}`);
    counters.streamsAccepted += 1;
    this.#inbound += 1;
    return this.#begin(from, now + config.timing.streamTimeout, undefined).stream;
  }

  /** Handles received data and takes ownership of `chunk`. */
  receive(now: Instant, stream: StreamId, chunk: Bytes, serve: Serve): void {
    const open = this.#open.get(stream);
    if (open === undefined) return;
    const { counters } = this.#ctx;
    counters.streamBytesReceived += chunk.length;
    open.stood = true;
    open.receivedBytes += chunk.length;
    let message: StreamMessage | undefined;
    try {
      message = open.reader.feed(chunk);
    } catch (thrown) {
      const { notifyPeer, message: error } = noteFault(this.#ctx, open.peer, thrown);
      if (open.done === undefined && notifyPeer) this.#write(open, { kind: "error", error });
      this.#fail(now, stream, error);
      return;
    }
    if (message === undefined) this.#hold(open, chunk.length);
    else this.#finish(now, open, message, serve);
  }

  /**
   * Called when the peer closes the connection (no `reason`), or when it fails or cannot be
   * established. `refused` must be true only for ECONNREFUSED, not for timeouts, resets or ICMP
   * errors such as "unreachable" or "prohibited".
   */
  closed(now: Instant, stream: StreamId, reason: string | undefined, refused = false): void {
    const open = this.#open.get(stream);
    if (open === undefined) return;
    open.ended = true;
    if (reason === undefined) this.#close(open);
    else this.#forget(open);
    open.done?.(now, { kind: "failure", reason: reason ?? "EOF", refused });
  }

  #begin(peer: Address, deadline: Instant, done: OpenStream["done"]): OpenStream {
    const { config, host, pushPullCodec } = this.#ctx;
    const { keyring, label } = config;
    const stream = ++this.#lastStream;
    const secrets = { keyring, label, isInitiator: done !== undefined };
    const reader = new StreamReader(secrets, pushPullCodec.readMembers);
    const open = { stream, peer, reader, done, stood: false, ended: false, receivedBytes: 0 };
    this.#open.set(stream, open);
    // Capture only the ID, so that the stream's buffers are freed when it closes and not at the
    // deadline.
    host.timers.at(deadline, (now) => this.#fail(now, stream, "i/o timeout"));
    return open;
  }

  /** Closes a stream that did not deliver a message. Does nothing if it is already closed. */
  #fail(now: Instant, stream: StreamId, reason: string): void {
    const open = this.#open.get(stream);
    if (open === undefined) return;
    this.#close(open);
    open.done?.(now, { kind: "failure", reason });
  }

  #finish(now: Instant, open: OpenStream, message: StreamMessage, serve: Serve): void {
    const { counters, meter } = this.#ctx;
    add(counters.traffic.streamed.received[message.kind], open.receivedBytes);
    if (message.kind === "push-pull") meter.sample("memberlist.size.remote", open.receivedBytes);
    if (open.done !== undefined) {
      this.#close(open);
      if (message.kind !== "error") open.done(now, message);
      else open.done(now, { kind: "failure", reason: `remote error: ${message.error}` });
      return;
    }
    try {
      serve(open.peer, message, (reply) => this.#write(open, reply));
    } catch (thrown) {
      noteFault(this.#ctx, open.peer, thrown);
    }
    this.#close(open);
  }

  /**
   * Closes the least recently active inbound streams while partial messages exceed the limits.
   * memberlist rejects the newest connection instead, which lets clients that send one byte and
   * stall lock out real peers.
   */
  #hold(open: OpenStream, chunkBytes: number): void {
    if (open.done !== undefined || chunkBytes === 0) return;
    this.#halfRead.delete(open);
    this.#halfRead.add(open);
    let heldBytes = 0;
    for (const { receivedBytes } of this.#halfRead) heldBytes += receivedBytes;
    const { counters, host } = this.#ctx;
    for (const silent of this.#halfRead) {
      if (this.#halfRead.size <= maxInboundReading && heldBytes <= maxInboundBytes) return;
      heldBytes -= silent.receivedBytes;
      counters.streamsRefused += 1;
      host.log.debug({ from: formatAddress(silent.peer) }, "Too many pending push/pull requests");
      this.#close(silent);
    }
  }

  #forget(open: OpenStream): void {
    this.#open.delete(open.stream);
    if (open.done !== undefined) return;
    this.#inbound -= 1;
    this.#halfRead.delete(open);
  }

  #write(open: OpenStream, message: SentStreamMessage): void {
    const { config, counters, host, meter, pushPullCodec } = this.#ctx;
    const { compression, keyring, label } = config;
    const dialled = open.done !== undefined;
    const nonce = (): Bytes => host.nonce();
    const sealing = { compression, keyring, label, isInitiator: dialled, nonce };
    const bytes =
      message.kind === "push-pull"
        ? pushPullCodec.seal(message, sealing)
        : sealStream(message, sealing);
    counters.streamBytesSent += bytes.length;
    add(counters.traffic.streamed.sent[message.kind], bytes.length);
    meter.count("memberlist.tcp.sent", bytes.length);
    if (message.kind === "push-pull") meter.gauge("memberlist.size.local", bytes.length);
    host.emit({ kind: "write", stream: open.stream, bytes });
  }

  #close(open: OpenStream): void {
    this.#forget(open);
    this.#ctx.host.emit({ kind: "close", stream: open.stream });
  }
}
