import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import { once } from "node:events";
import { isIPv6 } from "node:net";
import { networkInterfaces, platform } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import type { Address } from "../../base/address.js";
import { formatAddress, sameAddress } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import { readHeader, readMessage } from "../../dns/read-message.js";
import type { DnsRecord } from "../../dns/records.js";
import { nothingAsked, question, writeMessage } from "../../dns/write-message.js";
import { systemReason } from "../../system/system-errors.js";
import type { FindMembers } from "./join-targets.js";
import { type Announcement, answersOf, peersIn, serviceName } from "./mdns-records.js";

/** How long answers are waited for; those that come later count the next time. */
const answerTime: Millis = 200;

/** Members that are found at once at most: gossip brings the others. */
const maxFound = 1_024;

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

interface DiscoveryOptions extends Announcement {
  /** Of the component `agent.mdns`. */
  readonly log: Log;
  /** Empty for all interfaces. */
  readonly interface: string;
  /** Whether others are asked over it; their own questions are answered over both. */
  readonly ipv4: boolean;
  readonly ipv6: boolean;
}

type MdnsAnswers = ReturnType<typeof answersOf>;

type TakeRecords = (records: readonly DnsRecord[]) => void;

/** Asks for `service`, and hands over what is answered until the next question. Rejects if it could ask nowhere. */
type Ask = (service: string, take: TakeRecords) => Promise<void>;

export type Discovery = Awaited<ReturnType<typeof discover>>;

/** Finds the members of a cluster by multicast DNS, and is found by them. Throws {@link OperatorError}. */
export async function discover(options: DiscoveryOptions) {
  const { ipv4, ipv6, log } = options;
  const responders = await openResponders(options);
  const askers: Socket[] = [];
  const ask: Ask = async (service, take) => {
    for (const socket of askers.splice(0)) socket.close();
    if (!ipv4 && !ipv6) throw new OperatorError("both IPv4 and IPv6 are disabled for mDNS");
    const asked = waysOf(options).map(async (way) => {
      // A port of its own, as in Serf: answers come to the agent, and not to other programs that share mDNS's port.
      const socket = createSocket(way.type);
      askers.push(socket);
      socket.on("message", (packet) => {
        const message = readHeader(packet)?.isResponse === true ? readMessage(packet) : undefined;
        if (message !== undefined) take(message.records);
      });
      await askOn(socket, way, service, log);
    });
    const results = await Promise.allSettled(asked);
    const failures = results.filter((result) => result.status === "rejected");
    for (const { reason } of failures) {
      log.debug({ reason: systemReason(reason) }, "nobody could be asked");
    }
    if (failures.length === results.length) throw failures[0]?.reason ?? new Error("no interface");
  };
  const close = (): void => {
    for (const socket of [...askers.splice(0), ...responders]) socket.close();
  };
  return { find: finder(options, ask), close };
}

/** Serf tries an address that it found once and never again. Here it is a seed as any other. */
export function finder({ advertised, cluster }: Announcement, ask: Ask): FindMembers {
  const service = serviceName(cluster);
  const found = new Map<string, Address>();
  const take: TakeRecords = (records) => {
    for (const address of peersIn(records, service)) {
      // The agent hears itself as well, which tells nothing of the others.
      if (sameAddress(address, advertised) || found.size >= maxFound) continue;
      found.set(formatAddress(address), address);
    }
  };
  return async () => {
    await ask(service, take).catch((error: unknown) => {
      throw new OperatorError(`Failed to poll for new hosts: ${systemReason(error)}`);
    });
    await sleep(answerTime);
    const targets = [...found.values()];
    found.clear();
    return targets;
  };
}

async function askOn(socket: Socket, way: Way, service: string, log: Log): Promise<void> {
  socket.bind(0);
  await once(socket, "listening");
  prepareToSend(socket, way, log);
  const id = 1 + Math.floor(Math.random() * 65_535);
  const asked = { id, flags: 0, asked: question(service, "PTR"), name: service, answers: [] };
  const packet = writeMessage({ ...asked, maxBytes: maxPacketBytes });
  await new Promise<void>((resolve, reject) => {
    socket.send(packet, port, way.group, (error) => (error === null ? resolve() : reject(error)));
  });
}

/** One for each way that there is now. Throws {@link OperatorError} if there is none. */
async function openResponders(options: DiscoveryOptions): Promise<Socket[]> {
  const answers = answersOf(options);
  const responders: Socket[] = [];
  const failures: string[] = [];
  for (const way of waysOf({ ...options, ipv4: true, ipv6: true })) {
    try {
      responders.push(await respond(way, answers, options.log));
    } catch (error) {
      const reason = systemReason(error);
      options.log.debug({ group: way.group, reason }, "multicast group cannot be listened to");
      failures.push(`listen ${way.type} ${way.group}:${port}: ${reason}`);
    }
  }
  if (responders.length > 0) return responders;
  const reason = failures.join("; ") || "no interface for multicast";
  throw new OperatorError(`Error starting mDNS listener: ${reason}`);
}

async function respond(way: Way, answers: MdnsAnswers, log: Log): Promise<Socket> {
  const socket = createSocket({ type: way.type, reuseAddr: true });
  // Bound to the group alone, no host outside the link can ask; Windows cannot do that.
  socket.bind(port, platform() === "win32" ? way.interface : boundGroup(way));
  try {
    await once(socket, "listening");
    joinGroup(socket, way, log);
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
function joinGroup(socket: Socket, way: Way, log: Log): void {
  const joined = new Set<string>();
  const join = (): void => {
    const ways = way.interface === undefined ? firstIpv4s() : [way.interface];
    for (const one of ways.filter((address) => !joined.has(address))) {
      try {
        socket.addMembership(way.group, one);
        joined.add(one);
      } catch (error) {
        noteTrouble(log, error);
      }
    }
  };
  join();
  const timer = setInterval(join, interfacesInterval);
  socket.on("close", () => clearInterval(timer));
  socket.setMulticastLoopback(true);
  prepareToSend(socket, way, log);
}

/** For a socket that is bound, and is to send to the group. */
function prepareToSend(socket: Socket, way: Way, log: Log): void {
  socket.on("error", (error) => noteTrouble(log, error));
  socket.setMulticastTTL(255);
  if (way.interface !== undefined) socket.setMulticastInterface(way.interface);
}

function noteTrouble(log: Log, error: unknown): void {
  log.debug({ reason: systemReason(error) }, "mdns socket has trouble");
}

/** undefined: it asks nothing that the agent knows, or from port 0, to which Node.js refuses to send. */
function answerTo(packet: Buffer, from: RemoteInfo, answers: MdnsAnswers): Buffer | undefined {
  const header = from.port === 0 ? undefined : readHeader(packet);
  if (header === undefined || header.isResponse || header.opcode !== 0) return undefined;
  const message = readMessage(packet);
  const records = new Set(message?.questions.flatMap(answers));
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

function waysOf({ interface: name, ipv4, ipv6 }: DiscoveryOptions): Way[] {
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
  return Object.values(networkInterfaces()).flatMap((all) => all?.find(isIpv4)?.address ?? []);
}

function isIpv4({ family }: { readonly family: string }): boolean {
  return family === "IPv4";
}

/** The group with its interface, as bind takes it. */
function boundGroup({ group, interface: address, type }: Way): string {
  return type === "udp4" ? group : `${group}${address?.slice(2) ?? ""}`;
}
