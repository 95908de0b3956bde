import type { Address } from "../base/address.js";
import { intBelow } from "../base/random.js";
import type { Bytes } from "../base/units.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { QueryMessage, RelayMessage } from "../wire/serf-messages.js";
import type { Member } from "./events.js";
import type { SerfParts } from "./parts.js";

/** memberlist protocol from which on a member passes on what is relayed through it. */
const relayProtocol = 5;

/** Of a query what it takes to answer it. */
export type QueryOrigin = Pick<
  QueryMessage,
  "ltime" | "id" | "ip" | "port" | "sourceNode" | "relayFactor"
>;

/** Takes answers to the member that asked, also through others if that was wished. */
export class QueryReplies {
  readonly #parts: SerfParts;

  constructor(parts: SerfParts) {
    this.#parts = parts;
  }

  /** Sends an encoded ack or response to the originator of `query`. */
  send(query: QueryOrigin, response: Bytes): void {
    const { ip, port, relayFactor, sourceNode } = query;
    if (!this.#send({ ip, port }, response)) return;
    if (relayFactor === 0 || this.#parts.membership.size < relayFactor + 1) return;
    const relay: RelayMessage = {
      kind: "relay",
      destIp: ip,
      destPort: port,
      destZone: "",
      destNode: sourceNode,
      message: response,
    };
    this.#relay(encodeSerfMessage(relay), relayFactor);
  }

  /** Passes on what a member asked us to. */
  forward(relay: RelayMessage): void {
    if (!this.#send({ ip: relay.destIp, port: relay.destPort }, relay.message)) return;
    this.#parts.counters.relaysForwarded += 1;
  }

  #relay(message: Bytes, copies: number): void {
    const { config, counters, log } = this.#parts;
    const limit = config.queryResponseSizeLimit;
    if (message.length > limit) {
      log.warn({}, `relayed response exceeds limit of ${limit} bytes`);
      return;
    }
    for (const helper of this.#pickHelpers(copies)) {
      if (this.#send(helper.address, message)) counters.relaysSent += 1;
    }
  }

  #pickHelpers(count: number): Member[] {
    const { config, membership, random } = this.#parts;
    const able: Member[] = [];
    for (const { member } of membership.records()) {
      const suited = member.status === "alive" && member.protocol.max >= relayProtocol;
      if (suited && member.name !== config.name) able.push(member);
    }
    const picked: Member[] = [];
    while (picked.length < count && able.length > 0) {
      const last = able.pop() as Member;
      const index = intBelow(random, able.length + 1);
      if (index === able.length) picked.push(last);
      else picked.push(...able.splice(index, 1, last));
    }
    return picked;
  }

  /** False if there is no such address, or nothing to send. */
  #send(to: Address, message: Bytes): boolean {
    const { log, swim } = this.#parts;
    const valid = (to.ip.length === 4 || to.ip.length === 16) && to.port > 0;
    if (!valid || message.length === 0) {
      log.debug({ ip: to.ip.length, port: to.port }, "reply without a usable address dropped");
      return false;
    }
    swim.sendUser(to, message);
    return true;
  }
}
