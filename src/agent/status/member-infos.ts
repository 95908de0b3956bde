import { formatAddress, formatIp } from "../../base/address.js";
import { countOccurrences } from "../../base/collections.js";
import { OperatorError } from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import type { Member } from "../../base/member.js";
import type { Instant, Millis } from "../../base/units.js";
import type { EventHistory, WallTime } from "../../observe/chronicle.js";
import { formatIsoTime } from "../../observe/chronicle.js";
import type { MemberCounts, MemberInfo } from "../../observe/member-info.js";
import type { Topics } from "../../observe/topics.js";
import type { Serf } from "../../serf/serf.js";
import { memberPredicate } from "../member/member-list.js";

interface MemberInfosParts {
  readonly serf: Pick<Serf, "local" | "member" | "members" | "rtt" | "suspicions">;
  readonly chronicle: Pick<EventHistory, "lastRoundTrip" | "since">;
  readonly now: () => Instant;
  readonly wallClock: () => WallTime;
  /**
   * Whether network coordinates are enabled. If not, the estimates from {@link Serf.rtt} are
   * meaningless.
   */
  readonly coordinates: boolean;
}

/** Creates a provider of member details, including round-trip times, lost probes and suspicions. */
export function memberInfos({ chronicle, coordinates, now, serf, wallClock }: MemberInfosParts) {
  return { matching, describe, counts };

  /**
   * Returns the members that match the filter, sorted by name. Throws {@link OperatorError} if the
   * filter is invalid.
   */
  function matching(ask: Partial<Topics["members"]["ask"]>): readonly MemberInfo[] {
    const isWanted = memberPredicate({
      name: patternOf("name", ask.name),
      status: patternOf("status", ask.status),
      tags: tagPatternsOf(ask.tags),
    });
    return describe(serf.members().filter(isWanted));
  }

  /**
   * Returns current details for the given members. A member that has been reaped since is described
   * from the given record.
   */
  function describe(members: readonly Member[]): readonly MemberInfo[] {
    const self = serf.local.name;
    const suspicions = new Map(Array.from(serf.suspicions(), (one) => [one.node, one]));
    const probes = chronicle.since(0).flatMap(({ deed }) => (deed.kind === "probe" ? deed : []));
    const lost = countOccurrences(
      probes.flatMap((one) => (one.outcome === "lost" ? one.node : [])),
    );
    return members.map((given) => {
      const { name } = given;
      const member = serf.member(name);
      if (member === undefined) return bareInfo(given);
      const suspicion = suspicions.get(name);
      const rtt = coordinates && name !== self ? serf.rtt(self, name) : undefined;
      const last = chronicle.lastRoundTrip(name);
      const since = suspicion && wallClock() - (now() - suspicion.since);
      return {
        ...bareInfo(member),
        rttMillis: rounded(rtt),
        lastRttMillis: rounded(last?.rtt),
        lastAckedAt: last === undefined ? null : formatIsoTime(last.at),
        lostProbes: lost.get(name) ?? 0,
        suspectedBy: suspicion?.accusers ?? [],
        suspectedSince: since === undefined ? null : formatIsoTime(since),
      };
    });
  }

  function counts(): MemberCounts {
    const found = { alive: 0, leaving: 0, left: 0, failed: 0, suspected: 0 };
    for (const { status } of serf.members()) if (status !== "none") found[status] += 1;
    for (const _ of serf.suspicions()) found.suspected += 1;
    return found;
  }
}

/** Converts a member to a `MemberInfo` without any probe or suspicion data. */
export function bareInfo(member: Member): MemberInfo {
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

/** Rounds to microseconds. Finer digits are noise. */
function rounded(rtt: Millis | undefined): Millis | null {
  return rtt === undefined ? null : Math.round(rtt * 1_000) / 1_000;
}

function patternOf(what: string, asked: unknown = ""): string {
  if (typeof asked !== "string") throw new OperatorError(`${what} is no expression`);
  return asked;
}

function tagPatternsOf(asked: unknown = {}): ReadonlyMap<string, string> {
  if (!isObject(asked)) throw new OperatorError("tags is no object of expressions");
  return new Map(Object.entries(asked).map(([tag, text]) => [tag, patternOf(`tag ${tag}`, text)]));
}
