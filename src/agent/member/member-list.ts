import { formatIp } from "../../base/address.js";
import { oncePer } from "../../base/collections.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import type { Member } from "../../base/member.js";
import type { LbMember } from "../../lb/model.js";
import type { MemberFilter } from "../../rpc/api.js";
import { compilePattern } from "../../serf/pattern.js";
import type { Serf } from "../../serf/serf.js";

/**
 * Gives the members that pass a filter, or all, sorted by name.
 *
 * Scripts ask for them again and again, and seldom has anything changed: the names are sorted once.
 */
export function memberList(serf: Pick<Serf, "member" | "memberCount" | "members">) {
  /** The names of the members at the last request, sorted. */
  let names: readonly string[] = [];
  const sorted = (): readonly Member[] => {
    const known = names.map((name) => serf.member(name)).filter((member) => member !== undefined);
    // If none of the names is gone and the count is the same, these are all members, in order.
    if (known.length === names.length && known.length === serf.memberCount) return known;
    const members = serf.members();
    names = members.map(({ name }) => name);
    return members;
  };
  return (filter?: MemberFilter) => (filter ? sorted().filter(memberPredicate(filter)) : sorted());
}

/** The members as balancers and DNS take them. Those that did not change are the same objects. */
export function lbMembers(serf: Pick<Serf, "members" | "suspects">): readonly LbMember[] {
  const members = serf.members().map(lbMember);
  return members.map((one) => (serf.suspects(one.name) ? { ...one, suspected: true } : one));
}

/** As lb/model.ts has it, which an agent without a balancer does not load. */
const lbMember = oncePer(({ address, name, status, tags }: Member): LbMember => {
  const { ip, port: gossipPort } = address;
  return { name, ip: formatIp(ip), gossipPort, tags, status, suspected: false };
});

/** Longer expressions are refused: what they compile to would outgrow their use. */
const maxExpressionLength = 4_096;

/**
 * The test whether a member passes the filter of `members`. Each pattern stands between `^` and
 * `$`; by plain concatenation as in Serf, so that in `a|b` each side is anchored at one end only. An
 * empty pattern lets all pass, a missing tag is matched as the empty text.
 *
 * Throws {@link OperatorError} on a pattern that does not compile.
 */
export function memberPredicate(filter: MemberFilter): (member: Member) => boolean {
  const name = anchored("name", filter.name);
  const status = anchored("status", filter.status);
  const tags = Array.from(filter.tags, ([tag, text]) => ({ tag, test: anchored(tag, text) }));
  return (member) =>
    name(member.name) &&
    status(member.status) &&
    tags.every(({ tag, test }) => test(member.tags.get(tag) ?? ""));
}

function anchored(what: string, text: string): (value: string) => boolean {
  if (text === "") return () => true;
  if (text.length > maxExpressionLength) {
    throw new OperatorError(`Failed to compile regex for ${what}: too long`, {
      code: "GOSSIPD_ERR_INVALID_FILTER",
    });
  }
  try {
    const pattern = compilePattern(`^${text}$`);
    return (value) => pattern.test(value);
  } catch (error) {
    // The compiler throws nothing but its complaints about the pattern.
    const reason = reasonOf(error);
    throw new OperatorError(`Failed to compile regex for ${what}: ${reason}`, {
      cause: error,
      code: "GOSSIPD_ERR_INVALID_FILTER",
    });
  }
}
