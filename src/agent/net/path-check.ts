import { type Address, formatAddress, formatIp, isSameIp } from "../../base/address.js";
import { getErrorMessage } from "../../base/errors.js";
import { lazyImport } from "../../base/lazy-import.js";
import type { LogFields, StructuredLogger } from "../../base/log.js";
import type { Bytes } from "../../base/units.js";
import type { EventHistory, EventHistoryEntry, WallTime } from "../../observe/event-history.js";
import type { Serf } from "../../serf/serf.js";
import type { Keyring } from "../../wire/keyring.js";
import type { AgentComponent } from "../component.js";
import { getHostAddresses } from "./interfaces.js";
import type { NetworkPathProbeResult } from "./reachability-probe.js";

/**
 * Number of consecutive probes that must succeed only over TCP before the network path is
 * diagnosed. A single one may just be packet loss.
 */
const tcpOnlyThreshold = 2;

/** Maximum number of members whose TCP-only probes are tracked at a time. */
const maxTrackedMembers = 64;

/**
 * Maximum number of path diagnoses per agent run. Several are allowed because the result for one
 * member may be inconclusive.
 */
const maxDiagnoses = 8;

interface PathContext {
  readonly log: StructuredLogger;
  readonly serf: Pick<Serf, "local" | "member">;
  readonly history: Pick<EventHistory, "subscribe" | "getLastRttSample">;
  readonly files: { readonly keyring: Keyring | undefined };
}

/** A run of consecutive probes of one member that succeeded only through the TCP fallback. */
interface TcpOnlyStreak {
  readonly since: WallTime;
  count: number;
  /** Whether any UDP packet from the member arrived during the streak. */
  receivedUdp: boolean;
}

/**
 * Creates a component that logs one warning if peers cannot reach the agent at its advertised
 * address. Typical causes are NAT, advertising an address on the wrong network, and a firewall that
 * blocks UDP in one or both directions.
 *
 * Pings carry the advertised address as the reply address, so these problems show up as probes that
 * succeed only over TCP. Only then is the path probed, so a healthy agent sends no extra traffic.
 */
export function createAdvertiseAddressCheck(
  context: PathContext,
  probe = loadAndProbeNetworkPath,
): AgentComponent {
  const { history, files, log, serf } = context;
  /** Streaks by member name. Holds at most {@link maxTrackedMembers} entries. */
  const streaks = new Map<string, TcpOnlyStreak>();
  let diagnosisCount = 0;
  let isDiagnosing = false;
  const stop = history.subscribe(onEntry);
  return { stop };

  function onEntry({ at, deed: event }: EventHistoryEntry): void {
    if (event.kind !== "probe" || event.outcome !== "tcp" || isDiagnosing) return;
    const streak = getOrCreateStreak(event.node, at);
    streak.count += 1;
    if (event.heard === true) streak.receivedUdp = true;
    if (streak.count < tcpOnlyThreshold) return;
    streaks.delete(event.node);
    diagnosisCount += 1;
    if (diagnosisCount >= maxDiagnoses) stop();
    void diagnose(event.node, streak.receivedUdp);
  }

  function getOrCreateStreak(node: string, at: WallTime): TcpOnlyStreak {
    const existing = streaks.get(node);
    const lastAckAt = history.getLastRttSample(node)?.at ?? 0;
    if (existing !== undefined && existing.since > lastAckAt) return existing;
    const streak = { since: at, count: 0, receivedUdp: false };
    if (streaks.size >= maxTrackedMembers) streaks.clear();
    streaks.set(node, streak);
    return streak;
  }

  async function diagnose(member: string, receivedUdp: boolean): Promise<void> {
    const address = serf.member(member)?.address;
    if (address === undefined) return;
    isDiagnosing = true;
    try {
      const path = await probe(address, files.keyring);
      const advertised = serf.local.address;
      const problem = diagnoseNetworkPath({
        ...path,
        member,
        advertised,
        receivedUdp,
        localIps: getHostAddresses(),
      });
      if (problem === undefined) return;
      stop();
      log.warn(problem.fields, problem.message);
    } catch (error) {
      // The lazy import can fail if an upgrade has replaced the program's files.
      log.debug(
        { reason: getErrorMessage(error) },
        "failed to run connectivity diagnostics for a member",
      );
    } finally {
      isDiagnosing = false;
    }
  }
}

/** Probes the network path to `address`, loading the probe module on first use. */
export async function loadAndProbeNetworkPath(address: Address, keyring: Keyring | undefined) {
  const { probeNetworkPath, reachabilityProbeTimeout } = await lazyImport(
    () => import("./reachability-probe.js"),
  );
  return await probeNetworkPath({ address, keyring, timeout: reachabilityProbeTimeout });
}

/** The results of probing the path to a member that only acks over TCP. */
export interface NetworkPathDiagnostics extends NetworkPathProbeResult {
  readonly member: string;
  /** The local node's advertised address. */
  readonly advertised: Address;
  /** All IP addresses of this host. */
  readonly localIps: readonly Bytes[];
  /** Whether UDP packets from the member arrive at this node. */
  readonly receivedUdp: boolean;
}

/**
 * Returns a log record with the likely cause and its fix, or undefined if the findings show no
 * problem.
 */
export function diagnoseNetworkPath(
  findings: NetworkPathDiagnostics,
): { message: string; fields: LogFields } | undefined {
  const { receivedUdp, member, reach } = findings;
  const advertised = formatAddress(findings.advertised);
  if (reach.tcp !== "answers") return undefined;
  const observedIp = findings.seenAs;
  if (observedIp !== undefined && !isSameIp(observedIp, findings.advertised.ip)) {
    const fields = { member, advertised, seenAs: formatIp(observedIp) };
    const isLocal = findings.localIps.some((ip) => isSameIp(ip, observedIp));
    return { fields, message: isLocal ? wrongAddressMessage : natMessage };
  }
  if (reach.udp === "answers") {
    // UDP replies reach the probe's ephemeral port, so the problem is specific to the advertised
    // address.
    return receivedUdp
      ? undefined
      : { fields: { member, advertised }, message: inboundBlockedMessage };
  }
  const port = String(findings.advertised.port);
  return {
    fields: { member, advertised, port },
    message: receivedUdp ? outboundBlockedMessage : udpBlockedMessage,
  };
}

const natMessage =
  "advertised address is unreachable, and other members see this agent at a different address (NAT); set -advertise to an address that they can reach, and forward its TCP and UDP port to this agent";
const wrongAddressMessage =
  "advertised address is unreachable, and other members receive this agent's traffic from a different local address; set -advertise to this host's address on the cluster network";
const inboundBlockedMessage =
  "inbound UDP to the advertised address is blocked, but other ports on this host can receive UDP replies; allow UDP traffic to the gossip port, or set -advertise to an address that other members can reach";
const outboundBlockedMessage =
  "outbound UDP to a member is blocked, but inbound UDP and TCP are working; allow UDP traffic to that member's gossip port";
const udpBlockedMessage =
  "no UDP packets are arriving from a member, but it is reachable over TCP; allow UDP traffic on the gossip port in both directions";
