import type { Bytes } from "../base/units.js";
import { BroadcastQueue } from "../swim/broadcast-queue.js";
import { copiedTo } from "../swim/scaling.js";
import { packetRoom, userPartBytes } from "../swim/sender.js";
import type { SerfBaseContext } from "./base-context.js";
import type { Membership } from "./membership.js";

type BroadcastNeeds = SerfBaseContext & { readonly membership: Membership };

/** What Serf gossips, the most important first. */
const broadcastKinds = ["intent", "query", "event"] as const;

export type BroadcastKind = (typeof broadcastKinds)[number];

/**
 * Events get a quarter more copies than Serf's: with those, one in some thousands does not reach one of
 * fifty members, and only what comes with a full exchange a minute later makes up for that, for the
 * latest 512 events.
 */
const moreEventCopies = 1;

/** As Serf calls its queues in log lines. */
const queueNames = { intent: "Intent", query: "Query", event: "Event" } as const;

/** Serf's three queues of messages to gossip. */
export class Broadcasts {
  readonly #ctx: BroadcastNeeds;
  /**
   * Each holds at most twice what the check leaves in it: a flood between two checks is cut then.
   * Nothing in it is longer than a packet.
   */
  readonly #queues: Readonly<Record<BroadcastKind, BroadcastQueue>>;

  constructor(ctx: BroadcastNeeds) {
    this.#ctx = ctx;
    const { config } = ctx;
    const { maxQueueDepth, timing } = config;
    const population = (): number =>
      copiedTo({ known: ctx.membership.size, here: ctx.swim.members.here }, config);
    const queue = (retransmitMult: number): BroadcastQueue => {
      const made = new BroadcastQueue({ retransmitMult, population, capacity: 2 * maxQueueDepth });
      made.onAdd = () => ctx.swim.noteBroadcast();
      return made;
    };
    this.#queues = {
      intent: queue(timing.retransmitMult),
      query: queue(timing.retransmitMult),
      event: queue(timing.retransmitMult + moreEventCopies),
    };
  }

  /** What all messages that wait take in packets, once each. */
  get waitingBytes(): number {
    let bytes = 0;
    for (const kind of broadcastKinds) {
      const queue = this.#queues[kind];
      bytes += queue.bytes + queue.length * userPartBytes;
    }
    return bytes;
  }

  /** True if any message waits. */
  get waiting(): boolean {
    const { event, intent, query } = this.#queues;
    return intent.length > 0 || query.length > 0 || event.length > 0;
  }

  /** How many messages of a kind wait. */
  depth(kind: BroadcastKind): number {
    return this.#queues[kind].length;
  }

  /**
   * Queues a message, which must not be written to any more. `finished` is called when it was sent
   * as often as it is going to be; it may be called while a packet is put together, so it only takes
   * note.
   *
   * Serf also queues what no packet can hold, and keeps it until the queue overflows.
   */
  add(kind: BroadcastKind, message: Bytes, finished?: () => void): void {
    const { config, counters, log } = this.#ctx;
    if (message.length > packetRoom(config) - userPartBytes) {
      counters.unsendable += 1;
      log.warn({ kind, bytes: message.length }, "message too long for a packet not gossiped");
      finished?.();
      return;
    }
    this.#queues[kind].add(message, { finished });
  }

  /** Messages for a packet with `budget` bytes left, `overhead` counted for each. */
  take(overhead: number, budget: number): Bytes[] {
    const taken: Bytes[] = [];
    if (!this.waiting) return taken;
    const { meter } = this.#ctx;
    let left = budget;
    for (const kind of broadcastKinds) {
      for (const message of this.#queues[kind].take(overhead, left)) {
        taken.push(message);
        left -= message.length + overhead;
        meter.sample("serf.msgs.sent", message.length);
      }
    }
    return taken;
  }

  /** Warns of long queues and cuts those that are too long. */
  checkDepth(): void {
    const { config, log, meter } = this.#ctx;
    const { queueDepthWarning, maxQueueDepth } = config;
    for (const kind of broadcastKinds) {
      const queue = this.#queues[kind];
      const depth = queue.length;
      const name = queueNames[kind];
      meter.sample(`serf.queue.${name}`, depth);
      if (depth >= queueDepthWarning) log.warn({}, `${name} queue depth: ${depth}`);
      if (depth <= maxQueueDepth) continue;
      const excess = `${name} queue depth (${depth}) exceeds limit (${maxQueueDepth})`;
      log.warn({}, `${excess}, dropping messages!`);
      queue.prune(maxQueueDepth);
    }
  }
}
