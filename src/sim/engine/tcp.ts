import { type Address, formatAddress } from "../../base/cluster/address.ts";
import { assert } from "../../base/errors.ts";
import { type RandomSource, randomIntBelow } from "../../base/random.ts";
import type { Bytes, Instant, Millis } from "../../base/units.ts";
import type { StreamId } from "../../swim/host.ts";
import type { SimulatedNetwork } from "./network.ts";
import type { SimNodeTable } from "./sim-node-table.ts";
import type { SimProcess } from "./sim-process.ts";

/** The simulator services that the TCP model depends on. */
interface TcpDeps {
  readonly network: SimulatedNetwork;
  readonly now: Instant;
  at(when: Instant, run: () => void): void;
}

/** Data, `end` (FIN) or `reset` (RST). */
type Segment = Bytes | "end" | "reset";

/** One endpoint of a TCP connection. */
class StreamEnd {
  /** Undefined until a listener accepts the connection. */
  process: SimProcess | undefined;
  /** Undefined until the process has been notified of the connection. */
  id: StreamId | undefined;
  /** False once the process has closed the connection or been notified that it failed. */
  open = true;
  /** Segments waiting to be sent, in order. The first one may be in retransmission. */
  readonly unsent: Segment[] = [];
  /** Whether a scheduled event will continue sending {@link unsent}. */
  sending = false;
  /** Arrival time of the last segment sent. Later segments never arrive earlier. */
  lastArrival: Instant = 0;
  readonly peer: StreamEnd;

  constructor(peer?: StreamEnd) {
    this.peer = peer ?? new StreamEnd(this);
  }
}

/** Backoff schedules for SYN and data retransmission, as on Linux. */
const connectBackoff: readonly Millis[] = [1_000, 2_000, 4_000, 8_000, 16_000, 32_000];
const retransmitBackoff: readonly Millis[] = [200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600];

/** Maximum segment size. */
const segmentBytes = 1_448;

/** The source port of a proxy's connections. Direct ones come from the port of the process. */
const proxySourcePort = 15_001;

const resetReason = "connection reset by peer";

/**
 * Simulates TCP as the driver sees it: reliable and ordered, but possibly slow. A dead process
 * closes its connections, a paused process accepts them but never replies, and across a partition
 * nothing arrives until one side times out.
 */
export class SimulatedTcp {
  readonly #world: TcpDeps;
  readonly #hosts: SimNodeTable;
  readonly #random: RandomSource;
  /** The open endpoints of each running process. */
  readonly #ends = new Map<SimProcess, Map<StreamId, StreamEnd>>();

  constructor(world: TcpDeps, hosts: SimNodeTable, random: RandomSource) {
    this.#world = world;
    this.#hosts = hosts;
    this.#random = random;
  }

  dial(process: SimProcess, id: StreamId, to: Address): void {
    const client = new StreamEnd();
    client.process = process;
    client.sending = true;
    this.#register(process, id, client);
    this.#connect(client, to, 0);
  }

  write(process: SimProcess, id: StreamId, bytes: Bytes): void {
    const end = this.#ends.get(process)?.get(id);
    if (end === undefined) return;
    for (let from = 0; from < bytes.length;) {
      // Vary the chunk size, because a reader may receive one segment or many at once.
      const size = segmentBytes * (1 + randomIntBelow(this.#random, 16));
      end.unsent.push(bytes.slice(from, from + size));
      from += size;
    }
    if (!end.sending) this.#send(end, 0);
  }

  close(process: SimProcess, id: StreamId): void {
    const end = this.#ends.get(process)?.get(id);
    this.#ends.get(process)?.delete(id);
    if (end !== undefined) this.#finish(end, "end");
  }

  /**
   * Closes the connections of a process that ended. If its host went down too, peers are not
   * notified.
   */
  abortAll(process: SimProcess, hostDown: boolean): void {
    for (const end of this.#ends.get(process)?.values() ?? []) {
      end.open = false;
      end.unsent.length = 0;
      if (!hostDown) this.#finish(end, "end");
    }
    this.#ends.delete(process);
  }

  /** Closes both ends of a running process's connections, as a proxy in between does when it exits. */
  disconnectAll(process: SimProcess): void {
    for (const end of [...(this.#ends.get(process)?.values() ?? [])]) {
      if (end.peer.process === undefined) continue;
      this.#deliver(end.peer.process, end.peer, "end");
      this.#deliver(process, end, "end");
    }
  }

  #register(process: SimProcess, id: StreamId, end: StreamEnd): void {
    end.id = id;
    this.#ends.set(process, (this.#ends.get(process) ?? new Map()).set(id, end));
  }

  #connect(client: StreamEnd, to: Address, attempt: number): void {
    const { network, now } = this.#world;
    const { process } = client;
    if (process?.up !== true) return;
    // Give up if the client has closed and has nothing left to send. With unsent data, the
    // connection attempt continues.
    if (!client.open && client.unsent.length === 0) return;
    const node = this.#hosts.nodeAt(to);
    const outboundDelay = node?.hostUp
      ? network.transmitPacket(now, process.node, node.index, 0)
      : undefined;
    const returnDelay = node?.hostUp
      ? network.transmitPacket(now, node.index, process.node, 0)
      : undefined;
    if (node === undefined || outboundDelay === undefined || returnDelay === undefined) {
      const wait = connectBackoff[attempt];
      if (wait !== undefined)
        this.#world.at(now + wait, () => this.#connect(client, to, attempt + 1));
      else this.#fail(client, `dial tcp ${formatAddress(to)}: connect: connection timed out`);
      return;
    }
    this.#world.at(now + outboundDelay, () => {
      const listener = network.refusesConnections(node.index)
        ? undefined
        : this.#hosts.listenerAt(to);
      const isProxied = [process.node, node.index].some((end) => network.proxiedNodes.has(end));
      const { ip, port } = process.address;
      if (listener !== undefined)
        this.#accept(client.peer, listener, { ip, port: isProxied ? proxySourcePort : port });
      this.#world.at(now + outboundDelay + returnDelay, () => {
        if (listener === undefined) {
          this.#fail(client, `dial tcp ${formatAddress(to)}: connect: connection refused`, true);
          return;
        }
        if (client.open && client.id !== undefined) process.serf.streamConnected(client.id, port);
        this.#send(client, 0);
      });
    });
  }

  /**
   * Accepts a connection. As with a real kernel, this succeeds even if the process is not reading.
   */
  #accept(server: StreamEnd, listener: SimProcess, from: Address): void {
    server.process = listener;
    listener.deliver((now) => {
      const id = listener.serf.acceptStream(now, from);
      if (id === undefined) this.#finish(server, "reset");
      else this.#register(listener, id, server);
    });
  }

  #finish(end: StreamEnd, last: "end" | "reset"): void {
    end.open = false;
    end.unsent.push(last);
    if (!end.sending) this.#send(end, 0);
  }

  /**
   * Sends queued segments in order. A lost segment blocks those behind it until it is
   * retransmitted.
   */
  #send(end: StreamEnd, attempt: number): void {
    const { network, now } = this.#world;
    const [from, to] = [end.process, end.peer.process];
    assert(
      from !== undefined && to !== undefined,
      "a connection must be established before sending",
    );
    end.sending = true;
    for (const segment of [...end.unsent]) {
      const bytes = typeof segment === "string" ? 0 : segment.length;
      const delay = network.transmitPacket(now, from.node, to.node, bytes);
      if (delay === undefined) {
        const wait = retransmitBackoff[attempt];
        if (wait !== undefined) this.#world.at(now + wait, () => this.#send(end, attempt + 1));
        return;
      }
      end.unsent.shift();
      end.lastArrival = Math.max(end.lastArrival, now + delay);
      this.#world.at(end.lastArrival, () => this.#deliver(to, end.peer, segment));
    }
    end.sending = false;
  }

  #deliver(process: SimProcess, end: StreamEnd, segment: Segment): void {
    if (!process.up && typeof segment !== "string") this.#fail(end.peer, resetReason);
    process.deliver((now) => {
      if (!end.open || end.id === undefined) return;
      if (segment === "reset") this.#notifyFailed(end, now, resetReason);
      else if (segment === "end") process.serf.streamClosed(now, end.id, undefined);
      else process.serf.receiveStream(now, end.id, segment);
    });
  }

  #fail(end: StreamEnd, reason: string, refused = false): void {
    if (end.open) end.process?.deliver((now) => this.#notifyFailed(end, now, reason, refused));
  }

  #notifyFailed(end: StreamEnd, now: Instant, reason: string, refused = false): void {
    if (!end.open || end.id === undefined || end.process === undefined) return;
    end.open = false;
    this.#ends.get(end.process)?.delete(end.id);
    end.process.serf.streamClosed(now, end.id, reason, refused);
  }
}
