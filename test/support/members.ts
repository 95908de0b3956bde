import type { Member, MemberStatus } from "../../src/base/cluster/member.js";
import type { SwimMember } from "../../src/swim/members/member.js";
import { encodeTags } from "../../src/wire/serf-codec.js";
import { peerAddress, stockVersions } from "./serf-harness.js";

interface MemberOverrides {
  readonly host?: number;
  readonly port?: number;
  readonly tags?: Readonly<Record<string, string>>;
  readonly status?: MemberStatus;
}

/** Builds a Serf `Member` fixture. */
export function makeSerfMember(name: string, overrides: MemberOverrides = {}): Member {
  const { host = 1, port = 7946, tags = {}, status = "alive" } = overrides;
  return {
    name,
    address: { ...peerAddress(host), port },
    tags: new Map(Object.entries(tags)),
    status,
    protocol: { min: 1, max: 5, current: 2 },
    delegate: { min: 2, max: 5, current: 5 },
  };
}

/** Builds a `SwimMember` fixture. */
export function swimMember(name: string, overrides: MemberOverrides = {}): SwimMember {
  const { address, tags } = makeSerfMember(name, overrides);
  return {
    name,
    address,
    meta: encodeTags(tags, 5),
    versions: stockVersions,
    incarnation: 1,
    state: "alive",
    changedAt: 0,
  };
}
