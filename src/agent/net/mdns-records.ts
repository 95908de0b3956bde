import { type Address, unmapped } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Bytes } from "../../base/units.js";
import type { DnsQuestion } from "../../dns/read-message.js";
import type { DnsRecord } from "../../dns/records.js";

/** What one packet may say at most of members: a thousand do not fit. */
const maxPeersPerPacket = 64;

/** How long others may remember an answer, in seconds, as with Serf. */
const ttl = 120;

/** A label of a name has no more. */
const maxLabelBytes = 63;

/** A name has no more, and what a node name may take of it. */
const maxNameBytes = 253;
const maxInstanceBytes = 128;

/** Where all services of a link are listed (RFC 6763 section 9). */
const catalogue = "_services._dns-sd._udp.local";

/** Under what name the members of a cluster look for each other. Throws {@link OperatorError}. */
export function serviceName(cluster: string): string {
  const name = `_serf_${cluster}._tcp.local`;
  const fits = (label: string): boolean =>
    label !== "" && Buffer.byteLength(label) <= maxLabelBytes;
  const whole = Buffer.byteLength(name) + maxInstanceBytes <= maxNameBytes;
  if (whole && name.split(".").every(fits)) return name;
  throw new OperatorError(
    `-discover: '${cluster}' cannot be part of a DNS name: parts between dots have 1 to ${maxLabelBytes} bytes, "_serf_" included`,
  );
}

export interface Announcement {
  readonly cluster: string;
  readonly nodeName: string;
  readonly hostName: string;
  readonly advertised: Address;
}

/** What a member says of itself when it is asked: the records of Serf; none if the question is not for it. */
export function answersOf({ advertised, cluster, hostName, nodeName }: Announcement) {
  const service = serviceName(cluster);
  const name = `${instanceLabels(nodeName)}.${service}`;
  const data = unmapped(advertised.ip);
  const place = { priority: 10, weight: 1, port: advertised.port, target: hostName };
  const listed: DnsRecord = { name: catalogue, type: "PTR", ttl, data: service };
  const pointer: DnsRecord = { name: service, type: "PTR", ttl, data: name };
  const server: DnsRecord = { name, type: "SRV", ttl, data: place };
  const address: DnsRecord = { name: hostName, type: data.length === 4 ? "A" : "AAAA", ttl, data };
  const text: DnsRecord = { name, type: "TXT", ttl, data: [`Serf '${cluster}' cluster`] };
  return ({ name: asked, type }: Pick<DnsQuestion, "name" | "type">): readonly DnsRecord[] => {
    const isWanted = (record: DnsRecord): boolean => type === "ANY" || type === record.type;
    switch (comparable(asked)) {
      case comparable(service):
        return isWanted(pointer) ? [pointer, server, address, text] : [];
      case comparable(catalogue):
        return [listed].filter(isWanted);
      case comparable(name):
        return type === "SRV" ? [server, address] : [server, address, text].filter(isWanted);
      case comparable(hostName):
        return [address].filter(isWanted);
      default:
        return [];
    }
  };
}

/** Where the members of a service are, as one packet says. */
export function peersIn(records: readonly DnsRecord[], service: string): Address[] {
  const suffix = `.${comparable(service)}`;
  const hosts = new Map<string, Bytes>();
  for (const { data, name, type } of records) {
    const host = comparable(name);
    if ((type === "A" || type === "AAAA") && !hosts.has(host)) hosts.set(host, data);
  }
  const peers = records.flatMap(({ data, name, type }) => {
    if (type !== "SRV" || !comparable(name).endsWith(suffix)) return [];
    const ip = hosts.get(comparable(data.target));
    return ip === undefined || data.port === 0 ? [] : { ip, port: data.port };
  });
  return peers.slice(0, maxPeersPerPacket);
}

/**
 * A node name in front of the service, a label for each part between dots, as Serf has it: RFC 6763
 * wants one label, but members look at neither. What is no label or too much is left out.
 */
function instanceLabels(nodeName: string): string {
  let left = maxInstanceBytes;
  const labels = nodeName.split(".").flatMap((part) => {
    const label = leadingBytes(part, Math.min(maxLabelBytes, left - 1));
    left -= Buffer.byteLength(label) + 1;
    return label === "" ? [] : [label];
  });
  return labels.length === 0 ? "_" : labels.join(".");
}

/** The beginning of a text, whole characters only. */
function leadingBytes(text: string, maxBytes: number): string {
  const room = new Uint8Array(Math.max(0, maxBytes));
  return text.slice(0, new TextEncoder().encodeInto(text, room).read);
}

/** Names do not differ by case. */
function comparable(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}
