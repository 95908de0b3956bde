import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import { once } from "node:events";
import { isIPv6 } from "node:net";
import { platform } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type Address,
  formatAddress,
  isSameAddress,
  parseIp,
} from "../../../base/cluster/address.ts";
import { OperatorError } from "../../../base/errors.ts";
import type { StructuredLogger } from "../../../base/log.ts";
import { type Bytes, type Millis, seconds } from "../../../base/units.ts";
import { emptyQuestionSection, readDnsHeader, readDnsMessage } from "../../../dns/read-message.ts";
import type { DnsRecord } from "../../../dns/records.ts";
import { encodeQuestionSection, writeDnsMessage } from "../../../dns/write-message.ts";
import { readInterfaces, tryReadInterfaces } from "../../../system/network/network-interfaces.ts";
import { describeSystemError } from "../../../system/system-errors.ts";
import type { PeerDiscoveryFunction } from "./join-targets.ts";
import {
  createMdnsResponder,
  extractMdnsPeers,
  getMdnsServiceName,
  type MdnsAnnouncement,
} from "./mdns-records.ts";

/** How long to wait for responses. Later responses are included in the next poll. */
const responseTimeout: Millis = 200;

/** Maximum number of peers collected per poll. The rest are learned through gossip. */
const maxPeers = 1_024;

const port = 5_353;

/** Maximum mDNS packet size (RFC 6762 section 17). */
const maxPacketBytes = 9_000;

/** Interval for checking for network interfaces that appeared after startup. */
const interfacePollInterval: Millis = seconds(5);

/** A multicast group and the interface to use for it: one interface, or all interfaces for IPv4. */
interface MulticastLink {
  readonly type: "udp4" | "udp6";
  readonly group: string;
  /**
   * The interface in the form that the `dgram` multicast methods take, or undefined to let the OS
   * choose.
   */
  readonly interface: string | undefined;
}

interface DiscoveryOptions extends MdnsAnnouncement {
  /** Logger for the `agent.mdns` component. */
  readonly log: StructuredLogger;
  /** The interface name, or an empty string for all interfaces. */
  readonly interface: string;
  /**
   * Whether to send queries over IPv4. Incoming queries are always answered over both IPv4 and
   * IPv6.
   */
  readonly ipv4: boolean;
  readonly ipv6: boolean;
  /** Called with the source of each response, because the announced address may be a wrong guess. */
  readonly onResponder?: (address: Address) => void;
}

type MdnsResponder = ReturnType<typeof createMdnsResponder>;

type RecordsListener = (records: readonly DnsRecord[], sourceIp?: Bytes) => void;

/**
 * Queries for `service` and passes responses to `onRecords` until the next query. Rejects if the
 * query could not be sent on any interface.
 */
type SendQuery = (service: string, onRecords: RecordsListener) => Promise<void>;

export type MdnsDiscovery = Awaited<ReturnType<typeof startMdnsDiscovery>>;

/**
 * Starts answering mDNS queries. Returns `find`, which discovers the cluster's members, and
 * `close`, which releases the sockets. Throws {@link OperatorError}.
 */
export async function startMdnsDiscovery(options: DiscoveryOptions) {
  const { ipv4, ipv6, log } = options;
  const responders = await openResponders(options);
  const querySockets: Socket[] = [];
  const sendQuery: SendQuery = async (service, onRecords) => {
    for (const socket of querySockets.splice(0)) socket.close();
    if (!ipv4 && !ipv6) throw new OperatorError("both IPv4 and IPv6 are disabled for mDNS");
    const sends = listLinks(options).map(async (link) => {
      // Query from an ephemeral port, as Serf does, so that responses go to the agent and not to
      // other programs that share port 5353.
      const socket = createSocket(link.type);
      querySockets.push(socket);
      socket.on("message", (packet, from) => {
        const message =
          readDnsHeader(packet)?.isResponse === true ? readDnsMessage(packet) : undefined;
        if (message !== undefined) onRecords(message.records, parseIp(from.address));
      });
      await sendQueryOn(socket, link, service, log);
    });
    const results = await Promise.allSettled(sends);
    const failures = results.filter((result) => result.status === "rejected");
    for (const { reason } of failures) {
      log.debug({ reason: describeSystemError(reason) }, "failed to send mDNS query");
    }
    if (failures.length === results.length)
      throw failures[0]?.reason ?? new Error("no usable network interface");
  };
  const close = (): void => {
    for (const socket of [...querySockets.splice(0), ...responders]) socket.close();
  };
  return { find: createMdnsPeerDiscovery(options, sendQuery), close };
}

/**
 * Creates a function that sends an mDNS query and returns the addresses of the members that
 * respond. Serf tries to join each discovered address only once, whereas gossipd retries it like
 * any other seed.
 */
export function createMdnsPeerDiscovery(
  { advertised, cluster, onResponder }: MdnsAnnouncement & Pick<DiscoveryOptions, "onResponder">,
  sendQuery: SendQuery,
): PeerDiscoveryFunction {
  const service = getMdnsServiceName(cluster);
  const discovered = new Map<string, Address>();
  const onRecords: RecordsListener = (records, sourceIp) => {
    for (const address of extractMdnsPeers(records, service)) {
      if (sourceIp !== undefined) onResponder?.({ ip: sourceIp, port: address.port });
      // Ignore the agent's own response.
      if (isSameAddress(address, advertised) || discovered.size >= maxPeers) continue;
      discovered.set(formatAddress(address), address);
    }
  };
  return async () => {
    await sendQuery(service, onRecords).catch((error: unknown) => {
      throw new OperatorError(`Failed to poll for new hosts: ${describeSystemError(error)}`);
    });
    await sleep(responseTimeout);
    const targets = [...discovered.values()];
    discovered.clear();
    return targets;
  };
}

async function sendQueryOn(
  socket: Socket,
  link: MulticastLink,
  service: string,
  log: StructuredLogger,
): Promise<void> {
  socket.bind({ port: 0, exclusive: true });
  await once(socket, "listening");
  prepareToSend(socket, link, log);
  const id = 1 + Math.floor(Math.random() * 65_535);
  const query = {
    id,
    flags: 0,
    questionSection: encodeQuestionSection(service, "PTR"),
    name: service,
    answers: [],
  };
  const packet = writeDnsMessage({ ...query, maxBytes: maxPacketBytes });
  await new Promise<void>((resolve, reject) => {
    socket.send(packet, port, link.group, (error) => (error === null ? resolve() : reject(error)));
  });
}

/**
 * Opens a responder socket for each available link. Throws {@link OperatorError} if none can be
 * opened.
 */
async function openResponders(options: DiscoveryOptions): Promise<Socket[]> {
  const responder = createMdnsResponder(options);
  const responders: Socket[] = [];
  const failures: string[] = [];
  for (const link of listLinks({ ...options, ipv4: true, ipv6: true })) {
    try {
      responders.push(await openResponder(link, responder, options.log));
    } catch (error) {
      const reason = describeSystemError(error);
      options.log.debug({ group: link.group, reason }, "failed to join mDNS multicast group");
      failures.push(`listen ${link.type} ${link.group}:${port}: ${reason}`);
    }
  }
  if (responders.length > 0) return responders;
  const reason = failures.join("; ") || "no network interface supports multicast";
  throw new OperatorError(`Error starting mDNS listener: ${reason}`);
}

async function openResponder(
  link: MulticastLink,
  responder: MdnsResponder,
  log: StructuredLogger,
): Promise<Socket> {
  const socket = createSocket({ type: link.type, reuseAddr: true });
  // Bind to the group address so that hosts outside the link cannot query us. Windows does not
  // support this.
  const address = platform() === "win32" ? link.interface : groupBindAddress(link);
  // Workers of `node:cluster` would otherwise share one socket, and only one would see each query.
  socket.bind({ port, ...(address !== undefined && { address }), exclusive: true });
  try {
    await once(socket, "listening");
    joinGroup(socket, link, log);
  } catch (error) {
    socket.close();
    throw error;
  }
  socket.on("message", (packet, from) => {
    const response = buildResponse(packet, from, responder);
    if (response === undefined) return;
    if (from.port === port) socket.send(response, port, link.group);
    else socket.send(response, from.port, from.address);
  });
  return socket;
}

/** Joins the multicast group on all selected interfaces, including those that appear later. */
function joinGroup(socket: Socket, link: MulticastLink, log: StructuredLogger): void {
  const joined = new Set<string>();
  const join = (): void => {
    const interfaces = link.interface === undefined ? firstIpv4PerInterface() : [link.interface];
    for (const iface of interfaces.filter((address) => !joined.has(address))) {
      try {
        socket.addMembership(link.group, iface);
        joined.add(iface);
      } catch (error) {
        logSocketError(log, error);
      }
    }
  };
  join();
  const timer = setInterval(join, interfacePollInterval);
  socket.on("close", () => clearInterval(timer));
  socket.setMulticastLoopback(true);
  prepareToSend(socket, link, log);
}

/** Configures a bound socket for sending to the multicast group. */
function prepareToSend(socket: Socket, link: MulticastLink, log: StructuredLogger): void {
  socket.on("error", (error) => logSocketError(log, error));
  socket.setMulticastTTL(255);
  if (link.interface !== undefined) socket.setMulticastInterface(link.interface);
}

function logSocketError(log: StructuredLogger, error: unknown): void {
  log.debug({ reason: describeSystemError(error) }, "mDNS socket error");
}

/**
 * Builds the response to a query. Returns undefined if no record matches or the source port is 0,
 * to which Node.js cannot send.
 */
function buildResponse(
  packet: Buffer,
  from: RemoteInfo,
  responder: MdnsResponder,
): Buffer | undefined {
  const header = from.port === 0 ? undefined : readDnsHeader(packet);
  if (header === undefined || header.isResponse || header.opcode !== 0) return undefined;
  const message = readDnsMessage(packet);
  const records = new Set(message?.questions.flatMap(responder));
  if (message === undefined || records.size === 0) return undefined;
  // A query from another port is a legacy unicast query, whose response must repeat the ID and
  // question (RFC 6762 section 6.7).
  const isLegacyUnicast = from.port !== port;
  return writeDnsMessage({
    id: isLegacyUnicast ? header.id : 0,
    flags: 0x8400,
    questionSection: isLegacyUnicast ? message.questionSection : emptyQuestionSection,
    name: (isLegacyUnicast && message.questions[0]?.name) || "",
    answers: [...records],
    maxBytes: maxPacketBytes,
  });
}

function listLinks({ interface: name, ipv4, ipv6 }: DiscoveryOptions): MulticastLink[] {
  const links: MulticastLink[] = [];
  // IPv4 on the default interface works even if the interfaces cannot be listed.
  const interfaces = ipv4 && name === "" ? tryReadInterfaces() : readInterfaces();
  const selected = Object.entries(interfaces).filter(
    ([ifaceName]) => name === "" || ifaceName === name,
  );
  if (ipv4) {
    const type = "udp4";
    const group = "224.0.0.251";
    const localIp = selected.flatMap(([, addresses]) => addresses ?? []).filter(isIpv4)[0]?.address;
    if (name === "") links.push({ type, group, interface: undefined });
    else if (localIp !== undefined) links.push({ type, group, interface: localIp });
  }
  if (!ipv6) return links;
  for (const [ifaceName, addresses = []] of selected) {
    const hasIpv6 = addresses.some(({ address, internal }) => isIPv6(address) && !internal);
    if (hasIpv6) links.push({ type: "udp6", group: "ff02::fb", interface: `::%${ifaceName}` });
  }
  return links;
}

/**
 * Returns one IPv4 address per interface, because an interface can join a group only once. If none is
 * listed, returns the wildcard address, for which the kernel chooses the interface.
 */
function firstIpv4PerInterface(): string[] {
  const ips = Object.values(tryReadInterfaces()).flatMap(
    (addresses) => addresses?.find(isIpv4)?.address ?? [],
  );
  return ips.length > 0 ? ips : ["0.0.0.0"];
}

function isIpv4({ family }: { readonly family: string }): boolean {
  return family === "IPv4";
}

/** Returns the group address to bind to, with the zone ID for IPv6. */
function groupBindAddress({ group, interface: address, type }: MulticastLink): string {
  return type === "udp4" ? group : `${group}${address?.slice(2) ?? ""}`;
}
