import { type Address, unmapIpv4 } from "../../../base/cluster/address.ts";
import { OperatorError } from "../../../base/errors.ts";
import { maxDnsNameLength } from "../../../base/text/dns-name.ts";
import type { Bytes } from "../../../base/units.ts";
import type { DnsQuestion } from "../../../dns/read-message.ts";
import type { DnsRecord } from "../../../dns/records.ts";

/** Maximum number of peers accepted from one packet. */
const maxPeersPerPacket = 64;

/** Record TTL in seconds, the same as in Serf. */
const ttl = 120;

/** Maximum length of a DNS label. */
const maxLabelBytes = 63;

/** The part of the maximum DNS name length that is reserved for the node name. */
const maxInstanceBytes = 128;

/** The DNS-SD service enumeration name (RFC 6763 section 9). */
const serviceEnumerationName = "_services._dns-sd._udp.local";

/**
 * Returns the mDNS service name for a cluster. Throws {@link OperatorError} if it is not a valid
 * DNS name.
 */
export function getMdnsServiceName(cluster: string): string {
  const name = `_serf_${cluster}._tcp.local`;
  const fits = (label: string): boolean =>
    label !== "" && Buffer.byteLength(label) <= maxLabelBytes;
  const fitsName = Buffer.byteLength(name) + maxInstanceBytes <= maxDnsNameLength;
  if (fitsName && name.split(".").every(fits)) return name;
  throw new OperatorError(
    `-discover: '${cluster}' is not valid in a DNS name (each dot-separated label must be 1 to ${maxLabelBytes} bytes long, including the "_serf_" prefix)`,
  );
}

export interface MdnsAnnouncement {
  readonly cluster: string;
  readonly nodeName: string;
  readonly hostName: string;
  readonly advertised: Address;
}

/**
 * Creates a function that returns this member's records for an mDNS question, or none if the
 * question is unrelated. The records are the same as Serf's.
 */
export function createMdnsResponder({ advertised, cluster, hostName, nodeName }: MdnsAnnouncement) {
  const service = getMdnsServiceName(cluster);
  const name = `${toInstanceName(nodeName)}.${service}`;
  const data = unmapIpv4(advertised.ip);
  const srvData = { priority: 10, weight: 1, port: advertised.port, target: hostName };
  const enumeration: DnsRecord = { name: serviceEnumerationName, type: "PTR", ttl, data: service };
  const pointer: DnsRecord = { name: service, type: "PTR", ttl, data: name };
  const server: DnsRecord = { name, type: "SRV", ttl, data: srvData };
  const address: DnsRecord = { name: hostName, type: data.length === 4 ? "A" : "AAAA", ttl, data };
  const text: DnsRecord = { name, type: "TXT", ttl, data: [`Serf '${cluster}' cluster`] };
  return ({
    name: queriedName,
    type,
  }: Pick<DnsQuestion, "name" | "type">): readonly DnsRecord[] => {
    const matchesType = (record: DnsRecord): boolean => type === "ANY" || type === record.type;
    switch (normalizeName(queriedName)) {
      case normalizeName(service):
        return matchesType(pointer) ? [pointer, server, address, text] : [];
      case normalizeName(serviceEnumerationName):
        return [enumeration].filter(matchesType);
      case normalizeName(name):
        return type === "SRV" ? [server, address] : [server, address, text].filter(matchesType);
      case normalizeName(hostName):
        return [address].filter(matchesType);
      default:
        return [];
    }
  };
}

/** Extracts the peer addresses for a service from the records of one packet. */
export function extractMdnsPeers(records: readonly DnsRecord[], service: string): Address[] {
  const suffix = `.${normalizeName(service)}`;
  const hosts = new Map<string, Bytes>();
  for (const { data, name, type } of records) {
    const host = normalizeName(name);
    if ((type === "A" || type === "AAAA") && !hosts.has(host)) hosts.set(host, data);
  }
  const peers = records.flatMap(({ data, name, type }) => {
    if (type !== "SRV" || !normalizeName(name).endsWith(suffix)) return [];
    const ip = hosts.get(normalizeName(data.target));
    return ip === undefined || data.port === 0 ? [] : { ip, port: data.port };
  });
  return peers.slice(0, maxPeersPerPacket);
}

/**
 * Converts a node name to the instance part of the DNS name, with one label per dot-separated part
 * as in Serf. RFC 6763 requires a single label, but peers ignore this name. Empty labels are
 * dropped and long names are truncated.
 */
function toInstanceName(nodeName: string): string {
  let remaining = maxInstanceBytes;
  const labels = nodeName.split(".").flatMap((part) => {
    const label = truncateUtf8(part, Math.min(maxLabelBytes, remaining - 1));
    remaining -= Buffer.byteLength(label) + 1;
    return label === "" ? [] : [label];
  });
  return labels.length === 0 ? "_" : labels.join(".");
}

/** Truncates a string to `maxBytes` of UTF-8 at a character boundary. */
function truncateUtf8(text: string, maxBytes: number): string {
  const buffer = new Uint8Array(Math.max(0, maxBytes));
  return text.slice(0, new TextEncoder().encodeInto(text, buffer).read);
}

/** Normalizes a DNS name for case-insensitive comparison. */
function normalizeName(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}
