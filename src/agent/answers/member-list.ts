import { formatAddress, formatIp } from "../../base/address.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { oncePer } from "../../base/once-per.js";
import type { LbMember } from "../../lb/model.js";
import { ViewDigest, type ViewEntry } from "../../observe/view/view-digest.js";
import { answerView, shortAnswer, viewQuery } from "../../observe/view/view-exchange.js";
import type { MemberFilter, RpcMember } from "../../rpc/api.js";
import type { Member } from "../../serf/events.js";
import { compilePattern } from "../../serf/pattern.js";
import type { Serf } from "../../serf/serf.js";
import { encodeText } from "../../wire/text.js";
import type { Insight } from "./insight.js";

/**
 * All members as the RPC describes them, sorted by name.
 *
 * Scripts ask for them again and again, and seldom has anything changed: a member is described once,
 * for as long as it stays as it is, and the names are sorted once. A description that is the same
 * object is also packed only once by the RPC.
 */
export function memberList(serf: Pick<Serf, "member" | "memberCount" | "members">) {
  const describe = oncePer(rpcMember);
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
  return {
    members: () => sorted().map(describe),
    membersFiltered: (filter: MemberFilter) =>
      sorted().filter(memberPredicate(filter)).map(describe),
  };
}

/** What an answer to a query needs beside the agent's name and the payload: numbers, and the names of fields. */
const answerOverheadBytes = 80;

/** Has the agent tell others what members it sees, so that they find out whether all see the same. */
export function answerViews(
  insight: Insight,
  serf: Pick<Serf, "local" | "members">,
  responseSizeLimit: number,
): void {
  const entryOf = oncePer(({ name, address, status, tags }: Member): ViewEntry => {
    return { name, address: formatAddress(address), status, tags };
  });
  const view = (): ViewDigest => new ViewDigest(serf.members().map(entryOf));
  insight.topics.on("view", () => shortAnswer(view()));
  insight.peers.set(viewQuery, (payload) => {
    const room = responseSizeLimit - answerOverheadBytes - encodeText(serf.local.name).length;
    const answer = answerView(new TextDecoder().decode(payload), view(), room);
    return answer === undefined ? undefined : encodeText(answer);
  });
}

/** The members as balancers and DNS take them. Those that did not change are the same objects. */
export function lbMembers(serf: Pick<Serf, "members" | "suspects">): readonly LbMember[] {
  const members = serf.members().map(lbMember);
  return members.map((one) => (serf.suspects(one.name) ? { ...one, suspected: true } : one));
}

const lbMember = oncePer(({ address, name, status, tags }: Member): LbMember => {
  const { ip, port: gossipPort } = address;
  return { name, ip: formatIp(ip), gossipPort, tags, status, suspected: false };
});

/** A member as the RPC describes it. */
export function rpcMember(member: Member): RpcMember {
  const { name, address, tags, status, protocol, delegate } = member;
  return {
    name,
    addr: address.ip,
    port: address.port,
    tags,
    status,
    protocolMin: protocol.min,
    protocolMax: protocol.max,
    protocolCur: protocol.current,
    delegateMin: delegate.min,
    delegateMax: delegate.max,
    delegateCur: delegate.current,
  };
}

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
    throw new OperatorError(`Failed to compile regex for ${what}: too long`);
  }
  try {
    const pattern = compilePattern(`^${text}$`);
    return (value) => pattern.test(value);
  } catch (error) {
    // The compiler throws nothing but its complaints about the pattern.
    const reason = reasonOf(error);
    throw new OperatorError(`Failed to compile regex for ${what}: ${reason}`, { cause: error });
  }
}
