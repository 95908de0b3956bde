import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import { once } from "node:events";
import { isIPv6 } from "node:net";
import { networkInterfaces, platform } from "node:os";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import { readHeader, readMessage } from "../../dns/read-message.js";
import type { DnsRecord } from "../../dns/records.js";
import { nothingAsked, question, writeMessage } from "../../dns/write-message.js";
import { systemReason } from "../disk/system-errors.js";
import type { MdnsAnswers } from "./mdns-records.js";

const port = 5_353;

/** Longer ones are not allowed (RFC 6762 section 17). */
const maxPacketBytes = 9_000;

/** How often interfaces are looked for that came after the start. */
const interfacesInterval: Millis = seconds(5);

/** One way into the local network: all interfaces for IPv4, or one for either. */
interface Way {
  readonly type: "udp4" | "udp6";
  readonly group: string;
  /** As Node's multicast functions take it; undefined if the system is to choose. */
  readonly interface: string | undefined;
}

export interface LinkOptions {
  /** Empty for all interfaces. */
  readonly interface: string;
  /** Whether others are asked over it; their own questions are answered over both. */
  readonly ipv4: boolean;
  readonly ipv6: boolean;
  readonly log: Log;
}

/** Multicast DNS on this host: answers questions, and asks them. */
export class MdnsLink {
  readonly #options: LinkOptions;
  /** One for each way that there was at the start. */
  readonly #responders: Socket[] = [];
  /** Those that wait for answers. */
  readonly #askers = new Set<Socket>();

  /** Begins to answer. Throws {@link OperatorError} if that is not possible anywhere. */
  static async open(answers: MdnsAnswers, options: LinkOptions): Promise<MdnsLink> {
    const link = new MdnsLink(options);
    const failures: string[] = [];
    for (const way of waysOf({ ...options, ipv4: true, ipv6: true })) {
      try {
        link.#responders.push(await link.#respond(way, answers));
      } catch (error) {
        const reason = systemReason(error);
        options.log.debug({ group: way.group, reason }, "multicast group cannot be listened to");
        failures.push(`listen ${way.type} ${way.group}:${port}: ${reason}`);
      }
    }
    if (link.#responders.length > 0) return link;
    const reason = failures.join("; ") || "no interface for multicast";
    throw new OperatorError(`Error starting mDNS listener: ${reason}`);
  }

  private constructor(options: LinkOptions) {
    this.#options = options;
  }

  /**
   * Asks who offers `service`, and hands over what is answered until the next question. From a port
   * of its own, as Serf does, so that answers come to us and to none of those who share mDNS's port.
   * Rejects if it could be asked nowhere.
   */
  async ask(service: string, take: (records: readonly DnsRecord[]) => void): Promise<void> {
    this.#endAsking();
    const { ipv4, ipv6 } = this.#options;
    if (!ipv4 && !ipv6) throw new OperatorError("both IPv4 and IPv6 are disabled for mDNS");
    const asked = waysOf(this.#options).map((way) => this.#askOn(way, service, take));
    const results = await Promise.allSettled(asked);
    const failures = results.filter((result) => result.status === "rejected");
    for (const { reason } of failures) {
      this.#options.log.debug({ reason: systemReason(reason) }, "nobody could be asked");
    }
    if (failures.length === results.length) throw failures[0]?.reason ?? new Error("no interface");
  }

  close(): void {
    this.#endAsking();
    for (const responder of this.#responders) responder.close();
  }

  #endAsking(): void {
    for (const asker of this.#askers) asker.close();
    this.#askers.clear();
  }

  async #respond(way: Way, answers: MdnsAnswers): Promise<Socket> {
    const socket = createSocket({ type: way.type, reuseAddr: true });
    // Bound to the group alone nobody from outside the link can ask; Windows cannot do that.
    socket.bind(port, platform() === "win32" ? way.interface : boundGroup(way));
    try {
      await once(socket, "listening");
      this.#listen(socket, way);
    } catch (error) {
      socket.close();
      throw error;
    }
    socket.on("message", (packet, from) => {
      const answer = answerTo(packet, from, answers);
      if (answer === undefined) return;
      if (from.port === port) socket.send(answer, port, way.group);
      else socket.send(answer, from.port, from.address);
    });
    return socket;
  }

  /** Joins the group on all interfaces that are meant, also those that come later. */
  #listen(socket: Socket, way: Way): void {
    const { log } = this.#options;
    const joined = new Set<string>();
    const join = (): void => {
      const ways = way.interface === undefined ? firstIpv4s() : [way.interface];
      for (const one of ways.filter((address) => !joined.has(address))) {
        try {
          socket.addMembership(way.group, one);
          joined.add(one);
        } catch (error) {
          log.debug({ reason: systemReason(error) }, "mdns socket has trouble");
        }
      }
    };
    this.#noteTrouble(socket);
    join();
    const timer = setInterval(join, interfacesInterval);
    socket.on("close", () => clearInterval(timer));
    socket.setMulticastTTL(255);
    socket.setMulticastLoopback(true);
    if (way.interface !== undefined) socket.setMulticastInterface(way.interface);
  }

  async #askOn(
    way: Way,
    service: string,
    take: (records: readonly DnsRecord[]) => void,
  ): Promise<void> {
    const socket = createSocket(way.type);
    this.#askers.add(socket);
    socket.on("message", (packet) => {
      const message = readHeader(packet)?.isResponse === true ? readMessage(packet) : undefined;
      if (message !== undefined) take(message.records);
    });
    socket.bind(0);
    await once(socket, "listening");
    this.#noteTrouble(socket);
    socket.setMulticastTTL(255);
    if (way.interface !== undefined) socket.setMulticastInterface(way.interface);
    const id = 1 + Math.floor(Math.random() * 65_535);
    const asked = { id, flags: 0, asked: question(service, "PTR"), name: service, answers: [] };
    const packet = writeMessage({ ...asked, maxBytes: maxPacketBytes });
    await new Promise<void>((resolve, reject) => {
      socket.send(packet, port, way.group, (error) => {
        if (error === null) resolve();
        else reject(error);
      });
    });
  }

  #noteTrouble(socket: Socket): void {
    socket.on("error", (error) => {
      this.#options.log.debug({ reason: systemReason(error) }, "mdns socket has trouble");
    });
  }
}

/** undefined: it asks nothing that we know, or from port 0, to which Node.js refuses to send. */
function answerTo(packet: Buffer, from: RemoteInfo, answers: MdnsAnswers): Buffer | undefined {
  const header = from.port === 0 ? undefined : readHeader(packet);
  if (header === undefined || header.isResponse || header.opcode !== 0) return undefined;
  const message = readMessage(packet);
  const records = new Set(message?.questions.flatMap((one) => answers.to(one)));
  if (message === undefined || records.size === 0) return undefined;
  // A client that asks from another port does not know of multicast: it wants its question back (RFC 6762, 6.7).
  const isPlain = from.port !== port;
  return writeMessage({
    id: isPlain ? header.id : 0,
    flags: 0x8400,
    asked: isPlain ? message.asked : nothingAsked,
    name: (isPlain && message.questions[0]?.name) || "",
    answers: [...records],
    maxBytes: maxPacketBytes,
  });
}

function waysOf({ interface: name, ipv4, ipv6 }: LinkOptions): Way[] {
  const ways: Way[] = [];
  const chosen = Object.entries(networkInterfaces()).filter(([one]) => name === "" || one === name);
  if (ipv4) {
    const type = "udp4";
    const group = "224.0.0.251";
    const own = chosen.flatMap(([, addresses]) => addresses ?? []).filter(isIpv4)[0]?.address;
    if (name === "") ways.push({ type, group, interface: undefined });
    else if (own !== undefined) ways.push({ type, group, interface: own });
  }
  if (!ipv6) return ways;
  for (const [one, addresses = []] of chosen) {
    const reaches = addresses.some(({ address, internal }) => isIPv6(address) && !internal);
    if (reaches) ways.push({ type: "udp6", group: "ff02::fb", interface: `::%${one}` });
  }
  return ways;
}

/** One address of each interface: it can join a group only once. */
function firstIpv4s(): string[] {
  return Object.values(networkInterfaces()).flatMap((addresses = []) =>
    addresses
      .filter(isIpv4)
      .slice(0, 1)
      .map(({ address }) => address),
  );
}

function isIpv4({ family }: { readonly family: string }): boolean {
  return family === "IPv4";
}

/** The group with its interface, as bind takes it. */
function boundGroup({ group, interface: address, type }: Way): string {
  return type === "udp4" ? group : `${group}${address?.slice(2) ?? ""}`;
}
