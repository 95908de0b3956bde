import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { type Bytes, type Instant, type Millis, seconds } from "../base/units.js";
import { isIp } from "../wire/plain-bytes.js";
import type { IndirectPing, Ping } from "../wire/swim-messages.js";
import { deadClaim } from "./accusations.js";
import type { SwimContext } from "./context.js";
import { Conflicts } from "./inquiries.js";
import { isGone } from "./member.js";
import { exchange } from "./push-pull.js";
import type { SendReply } from "./streams.js";

/** Gossip has this long to introduce a caller. */
const patience: Millis = seconds(1);

/** Pings under way for others; each ends after ProbeTimeout. */
const maxRelays = 1_024;

/** Answers the pings of other members, pings on their behalf, and learns from their pings. */
export class Pings {
  readonly #ctx: SwimContext;
  readonly #strays = new Conflicts();
  #relays = 0;
  /** True while a stranger is waited for or asked; one at a time is enough, as it knows the others. */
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

  /** Pings a member for another that got no answer from it (SWIM section 3.1). */
  relay(now: Instant, request: IndirectPing, from: Address): void {
    const { acks, config, counters, host, sender } = this.#ctx;
    if (this.#relays >= maxRelays || !isIp(request.targetIp)) {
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
    // A number of our own: the asker's may be one that we use ourselves.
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

  /** A member that is missed where it says that it is may be somewhere else. */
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
   * Members ping members: one whose view of us differs from ours of it is
   * told so, where memberlist waits for a push/pull, which comes by chance.
   *
   * - A member that we treat as gone is here: it was restarted, or its group has become one with ours. It
   *   hears what we believe, and refutes it.
   * - A member that we do not know takes us for the member that was here before our restart. We ask it for the others.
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

/** Where an answer goes: to the address that the ping gives, else to where it came from. */
function returnAddress({ sourceIp, sourcePort }: Ping | IndirectPing, from: Address): Address {
  return isIp(sourceIp) && sourcePort > 0 ? { ip: sourceIp, port: sourcePort } : from;
}

/**
 * A sender that names neither itself nor us is no member: one of our agents wants to know from which address it
 * is seen. memberlist names both in a ping over TCP, and looks at no payload of the answer.
 */
function seenAs({ node, sourceNode, sourcePort }: Ping, from: Address): Bytes | undefined {
  return node === "" && sourceNode === "" && sourcePort === 0 ? from.ip : undefined;
}
