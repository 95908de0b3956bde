import { type Address, formatAddress } from "../../base/address.js";
import { assert } from "../../base/errors.js";
import { intBelow, type Random } from "../../base/random.js";
import type { Bytes, Instant, Millis } from "../../base/units.js";
import type { StreamId } from "../../swim/host.js";
import type { Hosts } from "./hosts.js";
import type { Network } from "./network.js";
import type { Process } from "./process.js";

/** What TCP asks of the world around it. */
interface StreamSurroundings {
  readonly network: Network;
  readonly now: Instant;
  at(when: Instant, run: () => void): void;
}

/** Bytes; or `end`: no more comes from there; or `reset`: the other side is gone. */
type Segment = Bytes | "end" | "reset";

/** One end of a connection. */
class StreamEnd {
  /** Undefined until a process listens there. */
  process: Process | undefined;
  /** Undefined until the process was told of it. */
  id: StreamId | undefined;
  /** False once the core has closed it, or was told that it is broken. */
  open = true;
  /** What is to be sent, in order; the first may be under way again and again. */
  readonly unsent: Segment[] = [];
  /** True while an event takes care of {@link unsent}. */
  sending = false;
  /** When what was sent last arrives: nothing overtakes it. */
  lastArrival: Instant = 0;
  readonly peer: StreamEnd;

  constructor(peer?: StreamEnd) {
    this.peer = peer ?? new StreamEnd(this);
  }
}

/** Waits before a connection is tried again and before a segment is sent again, as Linux has them. */
const connectWaits: readonly Millis[] = [1_000, 2_000, 4_000, 8_000, 16_000, 32_000];
const resendWaits: readonly Millis[] = [200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600];

/** What one segment holds. */
const segmentBytes = 1_448;

const resetReason = "connection reset by peer";

/**
 * TCP as a driver tells of it: nothing is lost or overtaken, but it may take long; a process that has
 * ended resets its connections, one that stands still takes them and is silent, and behind a cut there
 * is nothing at all until the patience of one end is over.
 */
export class SimulatedTcp {
  readonly #world: StreamSurroundings;
  readonly #hosts: Hosts;
  readonly #random: Random;
  /** The open ends of each process that is up. */
  readonly #ends = new Map<Process, Map<StreamId, StreamEnd>>();

  constructor(world: StreamSurroundings, hosts: Hosts, random: Random) {
    this.#world = world;
    this.#hosts = hosts;
    this.#random = random;
  }

  dial(process: Process, id: StreamId, to: Address): void {
    const here = new StreamEnd();
    here.process = process;
    here.sending = true;
    this.#register(process, id, here);
    this.#connect(here, to, 0);
  }

  write(process: Process, id: StreamId, bytes: Bytes): void {
    const end = this.#ends.get(process)?.get(id);
    if (end === undefined) return;
    for (let from = 0; from < bytes.length; ) {
      // Segments are read one by one or many together.
      const size = segmentBytes * (1 + intBelow(this.#random, 16));
      end.unsent.push(bytes.slice(from, from + size));
      from += size;
    }
    if (!end.sending) this.#send(end, 0);
  }

  close(process: Process, id: StreamId): void {
    const end = this.#ends.get(process)?.get(id);
    this.#ends.get(process)?.delete(id);
    if (end !== undefined) this.#finish(end, "end");
  }

  /** The process has ended; if its host has as well, its peers are not told. */
  cut(process: Process, hostEnded: boolean): void {
    for (const end of this.#ends.get(process)?.values() ?? []) {
      end.open = false;
      end.unsent.length = 0;
      if (!hostEnded) this.#finish(end, "reset");
    }
    this.#ends.delete(process);
  }

  #register(process: Process, id: StreamId, end: StreamEnd): void {
    end.id = id;
    this.#ends.set(process, (this.#ends.get(process) ?? new Map()).set(id, end));
  }

  #connect(here: StreamEnd, to: Address, attempt: number): void {
    const { network, now } = this.#world;
    const { process } = here;
    if (process?.up !== true) return;
    // Gone already: but the listener would see a connection that ends at once.
    if (!here.open && here.unsent.length === 0) return;
    const node = this.#hosts.nodeAt(to);
    const way = node?.hostUp ? network.segment(now, process.node, node.index, 0) : undefined;
    const back = node?.hostUp ? network.segment(now, node.index, process.node, 0) : undefined;
    if (node === undefined || way === undefined || back === undefined) {
      const wait = connectWaits[attempt];
      if (wait !== undefined)
        this.#world.at(now + wait, () => this.#connect(here, to, attempt + 1));
      else this.#break(here, `dial tcp ${formatAddress(to)}: connect: connection timed out`);
      return;
    }
    this.#world.at(now + way, () => {
      const listener = network.refuses(node.index) ? undefined : this.#hosts.listenerAt(to);
      if (listener !== undefined) this.#accept(here.peer, listener, process.address);
      this.#world.at(now + way + back, () => {
        if (listener === undefined) {
          this.#break(here, `dial tcp ${formatAddress(to)}: connect: connection refused`, true);
          return;
        }
        if (here.open && here.id !== undefined) process.serf.streamStands(here.id);
        this.#send(here, 0);
      });
    });
  }

  /** The system takes the connection, whether the process looks or not. */
  #accept(there: StreamEnd, listener: Process, from: Address): void {
    there.process = listener;
    listener.offer((now) => {
      const id = listener.serf.acceptStream(now, from);
      if (id === undefined) this.#finish(there, "reset");
      else this.#register(listener, id, there);
    });
  }

  #finish(end: StreamEnd, last: "end" | "reset"): void {
    end.open = false;
    end.unsent.push(last);
    if (!end.sending) this.#send(end, 0);
  }

  /** Head of line first: what follows waits until it has got through. */
  #send(end: StreamEnd, attempt: number): void {
    const { network, now } = this.#world;
    const [from, to] = [end.process, end.peer.process];
    assert(from !== undefined && to !== undefined, "only a connection that stands sends");
    end.sending = true;
    for (const segment of [...end.unsent]) {
      const bytes = typeof segment === "string" ? 0 : segment.length;
      const delay = network.segment(now, from.node, to.node, bytes);
      if (delay === undefined) {
        const wait = resendWaits[attempt];
        if (wait !== undefined) this.#world.at(now + wait, () => this.#send(end, attempt + 1));
        return;
      }
      end.unsent.shift();
      end.lastArrival = Math.max(end.lastArrival, now + delay);
      this.#world.at(end.lastArrival, () => this.#arrive(to, end.peer, segment));
    }
    end.sending = false;
  }

  #arrive(process: Process, end: StreamEnd, segment: Segment): void {
    if (!process.up && typeof segment !== "string") this.#break(end.peer, resetReason);
    process.offer((now) => {
      if (!end.open || end.id === undefined) return;
      if (segment === "reset") this.#tellBroken(end, now, resetReason);
      else if (segment === "end") process.serf.streamClosed(now, end.id, undefined);
      else process.serf.receiveStream(now, end.id, segment);
    });
  }

  #break(end: StreamEnd, reason: string, refused = false): void {
    if (end.open) end.process?.offer((now) => this.#tellBroken(end, now, reason, refused));
  }

  #tellBroken(end: StreamEnd, now: Instant, reason: string, refused = false): void {
    if (!end.open || end.id === undefined || end.process === undefined) return;
    end.open = false;
    this.#ends.get(end.process)?.delete(end.id);
    end.process.serf.streamClosed(now, end.id, reason, refused);
  }
}
