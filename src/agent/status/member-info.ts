import { formatAddress, formatIp } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { countOccurrences } from "../../base/collections.ts";
import type { Instant, Millis } from "../../base/units.ts";
import { type EventHistory, formatIsoTime, type WallTime } from "../../observe/event-history.ts";
import type { IntrospectionMethods } from "../../observe/introspection-methods.ts";
import type { MemberCounts, MemberInfo } from "../../observe/member-info.ts";
import type { Serf } from "../../serf/serf.ts";
import { compileMemberFilter } from "../member/member-list.ts";

interface MemberInfoDeps {
  readonly serf: Pick<Serf, "local" | "member" | "members" | "rtt" | "suspicions">;
  readonly history: Pick<EventHistory, "getLastRttSample" | "since">;
  readonly now: () => Instant;
  readonly wallClock: () => WallTime;
  /**
   * Whether network coordinates are enabled. If not, the estimates from {@link Serf.rtt} are
   * meaningless.
   */
  readonly coordinates: boolean;
}

/** Creates a provider of member details, including round-trip times, lost probes and suspicions. */
export function createMemberInfoProvider({
  history,
  coordinates,
  now,
  serf,
  wallClock,
}: MemberInfoDeps) {
  return { matching, describe, counts };

  /**
   * Returns the members that match the filter, sorted by name. Throws `OperatorError` if the
   * filter is invalid.
   */
  function matching(filter: IntrospectionMethods["members"]["ask"]): readonly MemberInfo[] {
    const { name = "", status = "", tags = {} } = filter;
    const matchesFilter = compileMemberFilter({
      name,
      status,
      tags: new Map(Object.entries(tags)),
    });
    return describe(serf.members().filter(matchesFilter));
  }

  /**
   * Returns current details for the given members. For a member that has since been reaped, or
   * with `asGiven`, the given record is used.
   */
  function describe(members: readonly Member[], asGiven = false): readonly MemberInfo[] {
    const self = serf.local.name;
    const suspicions = new Map(Array.from(serf.suspicions(), (entry) => [entry.node, entry]));
    const probes = history
      .since(0)
      .flatMap(({ deed: event }) => (event.kind === "probe" ? event : []));
    const lostCounts = countOccurrences(
      probes.flatMap((probe) => (probe.outcome === "lost" ? probe.node : [])),
    );
    return members.map((original) => {
      const { name } = original;
      const member = serf.member(name);
      if (member === undefined) return toBasicMemberInfo(original);
      const suspicion = suspicions.get(name);
      const rtt = coordinates && name !== self ? serf.rtt(self, name) : undefined;
      const last = history.getLastRttSample(name);
      const since = suspicion && wallClock() - (now() - suspicion.since);
      return {
        ...toBasicMemberInfo(asGiven ? original : member),
        rttMillis: roundRtt(rtt),
        lastRttMillis: roundRtt(last?.rtt),
        lastAckedAt: last === undefined ? null : formatIsoTime(last.at),
        lostProbes: lostCounts.get(name) ?? 0,
        suspectedBy: suspicion?.accusers ?? [],
        suspectedSince: since === undefined ? null : formatIsoTime(since),
      };
    });
  }

  function counts(): MemberCounts {
    const totals = { alive: 0, leaving: 0, left: 0, failed: 0, suspected: 0 };
    for (const { status } of serf.members()) if (status !== "none") totals[status] += 1;
    for (const _ of serf.suspicions()) totals.suspected += 1;
    return totals;
  }
}

/** Converts a member to a `MemberInfo` without any probe or suspicion data. */
export function toBasicMemberInfo(member: Member): MemberInfo {
  const { address, delegate, name, protocol, status, tags } = member;
  return {
    name,
    address: formatAddress(address),
    ip: formatIp(address.ip),
    port: address.port,
    status,
    tags: Object.fromEntries(tags),
    protocol,
    delegate,
    rttMillis: null,
    lastRttMillis: null,
    lastAckedAt: null,
    lostProbes: 0,
    suspectedBy: [],
    suspectedSince: null,
  };
}

/** Rounds an RTT to microseconds, because finer precision is measurement noise. */
function roundRtt(rtt: Millis | undefined): Millis | null {
  return rtt === undefined ? null : Math.round(rtt * 1_000) / 1_000;
}
