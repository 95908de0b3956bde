import { type Address, formatAddress } from "../base/address.js";
import type { Bytes, Instant } from "../base/units.js";
import { StreamReader, sealStream } from "../wire/stream.js";
import type { ErrorMessage, PushPullMessage, StreamMessage } from "../wire/swim-messages.js";
import { noteFault, type SwimBaseContext } from "./base-context.js";
import { add } from "./counters.js";
import type { StreamId } from "./host.js";
import type { OutgoingPushPull } from "./push-pull-codec.js";

/** Connections of others that are open at once. */
const maxInboundStreams = 2_048;

/** Of these, so many may have sent a part of their message (memberlist's maxPushPullRequests less one). */
const maxInboundReading = 127;

/** What all these parts may take together; one message may have 20 MiB. */
const maxInboundBytes = 64 * 1_048_576;

/** How an exchange that we began ended: with what the other side sent, or with why it did not. */
export type StreamOutcome =
  | Exclude<StreamMessage, ErrorMessage>
  /** `refused` as in {@link Streams.closed}. */
  | { readonly kind: "failure"; readonly reason: string; readonly refused?: boolean };

/** Answers what came on a stream that another member opened; `reply` sends before the stream closes. */
type Serve = (from: Address, message: StreamMessage, reply: SendReply) => void;

/** A message that can be written to a stream. */
type SentStreamMessage = Exclude<StreamMessage, PushPullMessage> | OutgoingPushPull;

export type SendReply = (message: SentStreamMessage) => void;

/** A connection of ours that is open, or is being made. */
export type Dialled = Readonly<Pick<OpenStream, "stood" | "ended">>;

interface OpenStream {
  readonly stream: StreamId;
  readonly peer: Address;
  readonly reader: StreamReader;
  /** Present if and only if we dialled. */
  readonly done: ((now: Instant, outcome: StreamOutcome) => void) | undefined;
  /** True once it stood: the other side's kernel took it, or a byte came. */
  stood: boolean;
  /** True once it was ended by the other side, or broke. */
  ended: boolean;
  receivedBytes: number;
}

/** The TCP connections: each carries one message, usually one in return, and has a deadline. */
export class Streams {
  /** Inbound streams within the limits above, and ours: a probe's, a push/pull's and the joins'. */
  readonly #open = new Map<StreamId, OpenStream>();
  readonly #ctx: SwimBaseContext;
  #lastStream: StreamId = 0;
  #inbound = 0;
  /** Inbound streams that have sent a part of their message; the one that was heard last stands last. */
  readonly #halfRead = new Set<OpenStream>();

  constructor(ctx: SwimBaseContext) {
    this.#ctx = ctx;
  }

  /** Connections that are open or being made. */
  get size(): number {
    return this.#open.size;
  }

  /** Connects and sends `message`; `done` is called once, at `deadline` at the latest. */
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

  /** A connection of ours stands; the core needs that only to say later how it failed. */
  stands(stream: StreamId): void {
    const open = this.#open.get(stream);
    if (open !== undefined) open.stood = true;
  }

  /** Undefined if there are too many already. */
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

  /** `chunk` is ours from now on. */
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
      const { answered, message: error } = noteFault(this.#ctx, open.peer, thrown);
      if (open.done === undefined && answered) this.#write(open, { kind: "error", error });
      this.#fail(now, stream, error);
      return;
    }
    if (message === undefined) this.#hold(open, chunk.length);
    else this.#finish(now, open, message, serve);
  }

  /**
   * The peer closed (no `reason`), the connection broke, or it could not be made. `refused` is true only
   * if the peer's host answered that no process listens there: timeouts, resets of a connection that stood
   * and what routers say (unreachable, prohibited) are no such answer.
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
    const secrets = { keyring, label, dialled: done !== undefined };
    const reader = new StreamReader(secrets, pushPullCodec.readMembers);
    const open = { stream, peer, reader, done, stood: false, ended: false, receivedBytes: 0 };
    this.#open.set(stream, open);
    // By number: what a stream held is let go when it closes, not when its time is over.
    host.timers.at(deadline, (now) => this.#fail(now, stream, "i/o timeout"));
    return open;
  }

  /** Closes a stream that brought no message, unless it is over already. */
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
   * If the half-read inbound streams hold too much, we cut the one that was silent longest.
   * memberlist cuts the newest: strangers who send one byte and wait would keep all others out.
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
    const sealing = { compression, keyring, label, dialled, nonce };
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
