import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { type Bytes, type Instant, type Millis, seconds } from "../base/units.js";
import { hasIpLength } from "../wire/plain-bytes.js";
import type { IndirectPing, Ping } from "../wire/swim-messages.js";
import { deadClaim } from "./accusations.js";
import type { SwimContext } from "./context.js";
import { Conflicts } from "./inquiries.js";
import { isGone } from "./member.js";
import { exchange } from "./push-pull.js";
import type { SendReply } from "./streams.js";

/**
 * How long to wait for gossip to announce an unknown sender before starting a push/pull with it.
 */
const patience: Millis = seconds(1);

/** Maximum number of relayed pings in flight. Each one ends after the probe timeout. */
const maxRelays = 1_024;

/** Acks pings, relays indirect pings, and uses incoming pings to detect stale membership state. */
export class Pings {
  readonly #ctx: SwimContext;
  readonly #strays = new Conflicts();
  #relays = 0;
  /**
   * Whether a sync with an unknown sender is pending. One at a time is enough, because its state
   * includes the other unknown members.
   */
  #isAsking = false;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
  }

  answerPacket(now: Instant, ping: Ping, from: Address): void {
    if (!this.#isMeant(now, ping, from)) return;
    const { delegate, sender } = this.#ctx;
    const caller = returnAddress(ping, from);
    sender.send(caller, { kind: "ack", seq: ping.seq, payload: delegate.ackPayload() });
    this.#compareViews(now, ping.sourceNode, caller);
  }

  answerStream(now: Instant, ping: Ping, from: Address, reply: SendReply): void {
    if (!this.#isMeant(now, ping, from)) return;
    reply({ kind: "ack", seq: ping.seq, payload: seenAs(ping, from) });
  }

  /** Handles a ping-req by pinging the target on behalf of the requester (SWIM section 3.1). */
  relay(now: Instant, request: IndirectPing, from: Address): void {
    const { acks, config, counters, host, sender } = this.#ctx;
    if (this.#relays >= maxRelays || !hasIpLength(request.targetIp)) {
      counters.relaysRefused += 1;
      return;
    }
    this.#relays += 1;
    counters.pingsRelayed += 1;
    const asker = returnAddress(request, from);
    let open = true;
    const end = (): void => {
      open = false;
      this.#relays -= 1;
      acks.forget(seq);
    };
    // Use a fresh sequence number, because the requester's may collide with one of ours.
    const seq = acks.expect({
      handleAck: () => {
        end();
        sender.send(asker, { kind: "ack", seq: request.seq, payload: undefined });
      },
    });
    const port = request.targetPort === 0 ? config.bindPort : request.targetPort;
    sender.send({ ip: request.targetIp, port }, sender.ping(seq, request.node));
    host.sendTimers.at(now + config.timing.probeTimeout, () => {
      if (!open) return;
      end();
      if (request.nack) sender.send(asker, { kind: "nack", seq: request.seq });
    });
  }

  #isMeant(now: Instant, ping: Ping, from: Address): boolean {
    if (ping.node === "" || ping.node === this.#ctx.local.name) {
      this.#ctx.asking.handlePing(now, ping);
      this.#noteOrigin(now, ping.sourceNode, from);
      return true;
    }
    const text = `Got ping for unexpected node '${ping.node}' from=${formatAddress(from)}`;
    this.#ctx.host.log.warn({ node: ping.node }, text);
    return false;
  }

  /** Reports a suspect or dead member whose ping comes from an IP other than its advertised one. */
  #noteOrigin(now: Instant, node: string, { ip }: Address): void {
    const { host, members } = this.#ctx;
    const known = members.get(node);
    if (known === undefined || known.state === "alive" || known.state === "left") return;
    const place = { ip, port: known.address.port };
    if (sameAddress(known.address, place) || !this.#strays.isNews(now, known, place)) return;
    const [held, seen] = [formatAddress(known.address), formatAddress(place)];
    host.observe?.({ kind: "strayed", node, held, seen });
  }

  /**
   * Repairs a disagreement that a ping reveals, where memberlist would wait for a random push/pull.
   *
   * - If we consider the sender dead or left, it has restarted or a partition has healed. We send
   *   it the dead message so that it can refute.
   * - If we do not know the sender, it remembers us from before our restart. We run a push/pull
   *   with it to learn the cluster.
   */
  #compareViews(now: Instant, node: string, address: Address): void {
    const { local, members, sender } = this.#ctx;
    if (node === "" || node === local.name) return;
    const caller = members.get(node);
    if (caller === undefined) this.#meet(now, node, address);
    else if (isGone(caller)) sender.sendAlone(address, deadClaim(this.#ctx, caller));
  }

  #meet(now: Instant, node: string, address: Address): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    const { host, members } = this.#ctx;
    host.timers.at(now + patience, (then) => {
      if (members.get(node) !== undefined) this.#isAsking = false;
      else {
        exchange(this.#ctx, then, address, false, () => {
          this.#isAsking = false;
        });
      }
    });
  }
}

/**
 * Returns the address to reply to: the source in the ping if it has one, and otherwise the packet's
 * origin.
 */
function returnAddress({ sourceIp, sourcePort }: Ping | IndirectPing, from: Address): Address {
  return hasIpLength(sourceIp) && sourcePort > 0 ? { ip: sourceIp, port: sourcePort } : from;
}

/**
 * Returns the sender's observed IP if the ping names neither a source nor a target. gossipd agents
 * send such pings to discover their own address. memberlist always names both in a TCP ping and
 * ignores the ack's payload.
 */
function seenAs({ node, sourceNode, sourcePort }: Ping, from: Address): Bytes | undefined {
  return node === "" && sourceNode === "" && sourcePort === 0 ? from.ip : undefined;
}
