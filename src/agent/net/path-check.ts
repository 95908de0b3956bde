import { type Address, formatAddress, formatIp, sameIp } from "../../base/address.js";
import { errorMessage } from "../../base/errors.js";
import { lazyImport } from "../../base/late-module.js";
import type { Log, LogFields } from "../../base/log.js";
import type { Bytes } from "../../base/units.js";
import type { EventHistory, HistoryEntry, WallTime } from "../../observe/chronicle.js";
import type { Serf } from "../../serf/serf.js";
import type { Keyring } from "../../wire/keyring.js";
import type { AgentPart } from "../part.js";
import { ownAddresses } from "./interfaces.js";
import type { ProbedPath } from "./reach-probe.js";

/**
 * Number of consecutive TCP-only probe successes that triggers a diagnosis. A single one may just
 * be packet loss.
 */
const enough = 2;

/** Maximum number of members whose TCP-only probes are tracked at a time. */
const maxCounted = 64;

/**
 * Maximum number of diagnoses. Several are allowed because one member may be inconclusive while the
 * next reveals the problem.
 */
const maxLooks = 8;

interface PathContext {
  readonly log: Log;
  readonly serf: Pick<Serf, "local" | "member">;
  readonly chronicle: Pick<EventHistory, "subscribe" | "lastRoundTrip">;
  readonly files: { readonly keyring: Keyring | undefined };
}

/** A run of consecutive probes of one member that succeeded only through the TCP fallback. */
interface Trouble {
  readonly since: WallTime;
  count: number;
  /** Whether any UDP packet from the member arrived during the streak. */
  heard: boolean;
}

/**
 * Creates a component that logs one warning if peers cannot reach the agent at its advertised
 * address. Typical causes are NAT, advertising an address on the wrong network, and a firewall that
 * blocks UDP in one or both directions.
 *
 * Pings carry the advertised address as the reply address, so these problems show up as probes that
 * succeed only over TCP. Only then is the path probed, so a healthy agent sends no extra traffic.
 */
export function pathCheck(context: PathContext, probe = probeLate): AgentPart {
  const { chronicle, files, log, serf } = context;
  /** Streaks by member name. Holds at most {@link maxTrackedMembers} entries. */
  const troubles = new Map<string, Trouble>();
  let looks = 0;
  let isLooking = false;
  const stop = chronicle.subscribe(note);
  return { stop };

  function note({ at, deed }: HistoryEntry): void {
    if (deed.kind !== "probe" || deed.outcome !== "tcp" || isLooking) return;
    const trouble = troubleOf(deed.node, at);
    trouble.count += 1;
    if (deed.heard === true) trouble.heard = true;
    if (trouble.count < enough) return;
    troubles.delete(deed.node);
    looks += 1;
    if (looks >= maxLooks) stop();
    void look(deed.node, trouble.heard);
  }

  function troubleOf(node: string, at: WallTime): Trouble {
    const known = troubles.get(node);
    const answeredAt = chronicle.lastRoundTrip(node)?.at ?? 0;
    if (known !== undefined && known.since > answeredAt) return known;
    const trouble = { since: at, count: 0, heard: false };
    if (troubles.size >= maxCounted) troubles.clear();
    troubles.set(node, trouble);
    return trouble;
  }

  async function look(member: string, heard: boolean): Promise<void> {
    const address = serf.member(member)?.address;
    if (address === undefined) return;
    isLooking = true;
    try {
      const path = await probe(address, files.keyring);
      const advertised = serf.local.address;
      const fault = pathFault({ ...path, member, advertised, heard, own: ownAddresses() });
      if (fault === undefined) return;
      stop();
      log.warn(fault.fields, fault.message);
    } catch (thrown) {
      // The lazy import can fail if an upgrade has replaced the program's files.
      log.debug({ reason: errorMessage(thrown) }, "the way to a member was not looked at");
    } finally {
      isLooking = false;
    }
  }
}

/** Probes the network path to `address`, loading the probe module on first use. */
export async function probeLate(address: Address, keyring: Keyring | undefined) {
  const { probePath, probeTimeout } = await lazyImport(() => import("./reach-probe.js"));
  return await probePath({ address, keyring, timeout: probeTimeout });
}

/** The results of probing the path to a member that only acks over TCP. */
export interface PathFindings extends ProbedPath {
  readonly member: string;
  /** The local node's advertised address. */
  readonly advertised: Address;
  /** All IP addresses of this host. */
  readonly own: readonly Bytes[];
  /** Whether UDP packets from the member arrive at this node. */
  readonly heard: boolean;
}

/**
 * Returns a log record with the likely cause and its fix, or undefined if the findings show no
 * problem.
 */
export function pathFault(
  findings: PathFindings,
): { message: string; fields: LogFields } | undefined {
  const { heard, member, reach } = findings;
  const advertised = formatAddress(findings.advertised);
  if (reach.tcp !== "answers") return undefined;
  const seen = findings.seenAs;
  if (seen !== undefined && !sameIp(seen, findings.advertised.ip)) {
    const fields = { member, advertised, seenAs: formatIp(seen) };
    const isOwn = findings.own.some((ip) => sameIp(ip, seen));
    return { fields, message: isOwn ? otherAddress : translated };
  }
  if (reach.udp === "answers") {
    // UDP replies reach the probe's ephemeral port, so the problem is specific to the advertised
    // address.
    return heard ? undefined : { fields: { member, advertised }, message: notReached };
  }
  const port = String(findings.advertised.port);
  return { fields: { member, advertised, port }, message: heard ? oneWayOut : noDatagrams };
}

const translated =
  "others see this agent at another address than it advertises, and do not reach it there: there is address translation (NAT) on the way. Give -advertise an address at which they reach it, and lead its port here over TCP and UDP";
const otherAddress =
  "others see this agent at another of its addresses than it advertises, and do not reach it there: give -advertise the address of the network that it shares with them";
const notReached =
  "datagrams to the advertised address do not arrive here, though answers to other ports do: let UDP in to its port, or give -advertise an address at which others reach this agent";
const oneWayOut =
  "datagrams of this agent do not reach another member, while its own arrive here and TCP works: let UDP through to the port of that member";
const noDatagrams =
  "datagrams of another member do not arrive here, only TCP works: let UDP through to the gossip port, in both directions";
