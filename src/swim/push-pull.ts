import {
  type Address,
  bytesEqual,
  formatAddress,
  isSameAddress,
  isSameIp,
} from "../base/cluster/address.ts";
import type { Bytes, Instant, Millis } from "../base/units.ts";
import type { PushNodeState, PushPullMessage } from "../wire/swim-messages.ts";
import { handleAlive, isValidAliveMessage } from "./alive.ts";
import { pickRandomAlivePeers, recordDecodeError } from "./base-context.ts";
import type { SwimContext } from "./context.ts";
import type { MembershipUpdateSource } from "./host.ts";
import { isDeadOrLeft, type ReadonlyMemberRecord, type SwimMember } from "./members/member.ts";
import type { OutgoingPushPull } from "./members/push-pull-codec.ts";
import { scalePushPullInterval } from "./scaling.ts";
import {
  createSuspectMessage,
  handleDeadMessage,
  handleSuspectMessage,
  isIsolated,
} from "./suspect-dead.ts";
import type { StreamOutcome, StreamReplyCallback } from "./transport/stream-manager.ts";

/*
 * Push/pull anti-entropy. Two nodes exchange their full state over TCP, on join and periodically
 * afterwards. This repairs anything that gossip has missed.
 *
 * This file also implements the early push/pull, an extension of SWIM.
 *
 * Problem. memberlist waits for a random offset plus a full, scaled interval before its first
 * periodic push/pull, so a restarted node is slow to refute stale state about itself.
 *
 * Mechanism. The first push/pull runs at a random time within one unscaled interval of startup.
 *
 * How it can go wrong. When many nodes start together, their first push/pulls all fall within that
 * one interval, which causes a burst of TCP traffic in a large cluster.
 *
 * `GossipExtensions.earlyPushPull` disables the extension.
 */

/** Called when a push/pull ends. `failure` is undefined on success. */
type PushPullCallback = (now: Instant, failure: string | undefined) => void;

/**
 * The protocol versions of a local or remote member. Missing or truncated versions count as zeros.
 */
export type NodeProtocolVersions = Pick<SwimMember, "name" | "state" | "versions">;

/**
 * The offset of each protocol's min, max and current values in the version vector, and its name in
 * error messages.
 */
const protocols = [
  { first: 0, title: "protocol" },
  { first: 3, title: "delegate protocol" },
];

/**
 * Starts periodic push/pull. With `earlyPushPull`, the first one runs within one interval, which is
 * unscaled because a node starts alone.
 */
export function startAntiEntropy(ctx: SwimContext, start: Instant): void {
  const { config, host, members, self, gossipExtensions } = ctx;
  const interval = (): Millis =>
    scalePushPullInterval(config.timing.pushPullInterval, members.totalCount);
  const scheduleNext = (now: Instant): void => host.sendTimers.at(now + interval(), onTick);
  const onTick = (now: Instant): void => {
    if (now < self.hiddenUntil) {
      host.sendTimers.at(self.hiddenUntil, onTick);
      return;
    }
    scheduleNext(now);
    pushPullWithRandomPeer(ctx, now);
  };
  const first = gossipExtensions.earlyPushPull ? onTick : scheduleNext;
  host.sendTimers.at(start + host.random.next() * interval(), first);
}

/** Starts a push/pull with `to`. `join` marks it as a request to join the peer's cluster. */
export function startPushPull(
  ctx: SwimContext,
  now: Instant,
  to: Address,
  join: boolean,
  done: PushPullCallback,
): void {
  const { config, counters, host, meter, streams } = ctx;
  host.log.debug({ join }, `Initiating push/pull sync with: ${formatAddress(to)}`);
  counters.pushPulls += 1;
  const handleResponse = (time: Instant, outcome: StreamOutcome): string | undefined => {
    if (outcome.kind === "failure") return outcome.reason;
    if (outcome.kind === "push-pull") return mergeState(ctx, time, to, { ...outcome, join }, join);
    return `unexpected message type ${outcome.kind} (expected push-pull)`;
  };
  const deadline = now + config.timing.streamTimeout;
  const isPeer = (member: SwimMember): boolean => isSameAddress(member.address, to);
  // A join always carries the whole list, because the peer may have restarted and know no members.
  const isStale = !join && isListStale(ctx, now);
  streams.dial(to, localState(ctx, now, join, isPeer, isStale), deadline, (time, outcome) => {
    const failure = handleResponse(time, outcome);
    if (failure === undefined) host.onPushPull?.(to);
    else counters.pushPullsFailed += 1;
    if (!join) meter.sample("memberlist.pushPullNode", time - now);
    done(time, failure);
  });
}

/** Starts a push/pull with a random alive member. */
export function pushPullWithRandomPeer(ctx: SwimContext, now: Instant): void {
  const { host, self } = ctx;
  if (now < self.hiddenUntil) return;
  const [peer] = pickRandomAlivePeers(ctx, 1);
  if (peer === undefined) return;
  startPushPull(ctx, now, peer.address, false, (_time, failure) => {
    if (failure === undefined) return;
    host.log.warn({ member: peer.name }, `Push/Pull with ${peer.name} failed: ${failure}`);
  });
}

/** Responds to a push/pull initiated by `from`. */
export function handlePushPull(
  ctx: SwimContext,
  now: Instant,
  from: Address,
  request: PushPullMessage,
  reply: StreamReplyCallback,
): void {
  const { counters, host } = ctx;
  counters.pushPulls += 1;
  // Identify the sender's entry by IP, because a request does not name its sender and comes from an
  // ephemeral port. If the sender knows no other member, as after a restart, it is safe to include
  // every entry, because the sender ignores suspect and dead entries for members it does not know.
  const isPeer = ({ address }: SwimMember): boolean =>
    request.members.length <= 1 || isSameAddress(address, { ip: from.ip, port: address.port });
  // Reply before merging, so that a joining node is not sent its own entry as if we already knew
  // it.
  reply(localState(ctx, now, request.join, isPeer, isListStale(ctx, now)));
  const failure = mergeState(ctx, now, from, request, false);
  if (failure === undefined) {
    host.onPushPull?.({ ip: from.ip, port: inferSenderPort(from, request) ?? ctx.config.bindPort });
    return;
  }
  counters.pushPullsFailed += 1;
  host.log.warn({ from: formatAddress(from) }, `Failed push/pull merge: ${failure}`);
}

/**
 * Returns the gossip port of the node that sent a request. If no member advertises the sender's IP,
 * the first one stands in: gossipd lists itself first, and so does a Serf agent that is alone.
 */
function inferSenderPort(from: Address, { members }: PushPullMessage): number | undefined {
  return (members.find(({ ip }) => isSameIp(ip, from.ip)) ?? members[0])?.port;
}

/** Merges a peer's state. Returns an error message if the protocol versions are incompatible. */
function mergeState(
  ctx: SwimContext,
  now: Instant,
  peer: Address,
  remote: PushPullMessage,
  isLocalJoin: boolean,
): string | undefined {
  const { counters, delegate, members, joinStormSync } = ctx;
  const failure = haveSameVersions(members.commonVersions, remote.members)
    ? undefined
    : findVersionMismatch([...members.all()], remote.members.map(toNodeVersions));
  if (failure !== undefined) return failure;
  const source = isLocalJoin ? "join" : "exchange";
  const appliedBefore = counters.aliveClaims;
  for (const state of remote.members) mergeMember(ctx, now, state, source);
  const remoteActiveCount = remote.members.reduce(
    (count, state) => count + (isDeadOrLeft(state) ? 0 : 1),
    0,
  );
  const differed =
    counters.aliveClaims !== appliedBefore || remoteActiveCount !== members.activeCount;
  joinStormSync?.recordPushPull(differed, remote.join);
  if (remote.userState.length === 0) return undefined;
  try {
    delegate.mergeRemoteState(now, remote.userState, remote.join, isLocalJoin);
  } catch (error) {
    // Count the decode error without failing the push/pull. The member lists are already merged,
    // and Serf also treats this case as a success.
    recordDecodeError(ctx, now, peer, error);
  }
  return undefined;
}

function mergeMember(
  ctx: SwimContext,
  now: Instant,
  entry: PushNodeState,
  source: MembershipUpdateSource,
): void {
  const { local, self } = ctx;
  const { incarnation, node, state } = entry;
  self.adoptIpEncoding(entry, source);
  // Unlike gossiped suspect and dead messages, a push/pull entry includes the address, so we can
  // tell when it is about another node with our name.
  const isNameConflict = node === local.name && !isSameAddress(local.address, entry);
  if (isNameConflict && !self.leaving && isValidAliveMessage({ ...entry, kind: "alive" })) {
    self.reportNameConflict(now, entry, source);
    if (state !== "left") return;
  }
  if (state === "alive") {
    handleAlive(ctx, now, { ...entry, kind: "alive" });
  } else if (state === "left") {
    handleDeadMessage(ctx, now, { kind: "dead", node, incarnation, from: node });
  } else {
    // Treat a remote "dead" as a suspicion, so that the member has the same chance to refute as it
    // would with gossip.
    handleSuspectMessage(ctx, now, createSuspectMessage(ctx, node, incarnation), "exchange");
  }
}

/**
 * Returns all members that we know, whatever their state, and the delegate's state.
 *
 * Members that are suspect or dead only because we were isolated are left out: the peer would suspect them
 * and gossip that (see isolation.ts). Reporting them as alive could resurrect one that really died. The
 * peer's own entry is always included, so that the peer can refute it.
 *
 * If the list `isStale`, the other alive members are left out too. They may have died during the
 * isolation, and a peer that runs Serf or has started since would add them without a check.
 */
function localState(
  ctx: SwimContext,
  now: Instant,
  join: boolean,
  isPeer: (member: SwimMember) => boolean,
  isStale: boolean,
): OutgoingPushPull {
  const { delegate, isolation, local, members, self } = ctx;
  const isHidden = now < self.hiddenUntil;
  const isShown = (member: ReadonlyMemberRecord): boolean => {
    if (member === local) return !isHidden;
    const isUnconfirmed = isolation.isPrivate(member) || (isStale && member.state === "alive");
    return !isUnconfirmed || isPeer(member);
  };
  return {
    kind: "push-pull",
    join,
    members: members.all(),
    include: isHidden || isStale || isolation.hasPrivateState ? isShown : undefined,
    userState: delegate.localState(),
  };
}

/** Returns true during an isolation or a pause, and until the recovery has fetched what we missed. */
function isListStale(ctx: SwimContext, now: Instant): boolean {
  return isIsolated(ctx, now) || now < ctx.isolation.staleUntil;
}

function toNodeVersions({ node, state, versions }: PushNodeState): NodeProtocolVersions {
  return { name: node, state, versions };
}

/**
 * Checks that every member, in any state, speaks a protocol version that all alive members support
 * (memberlist, verifyProtocol). Returns an error message, or undefined if the clusters are
 * compatible.
 */
export function findVersionMismatch(
  local: readonly NodeProtocolVersions[],
  remote: readonly NodeProtocolVersions[],
): string | undefined {
  const all = [...remote, ...local];
  const alive = all.filter(({ state, versions }) => state === "alive" && versions.length >= 6);
  const ranges = protocols.map(({ first, title }) => ({
    first,
    title,
    min: alive.reduce((min, member) => Math.max(min, versionAt(member, first)), 0),
    max: alive.reduce((max, member) => Math.min(max, versionAt(member, first + 1)), 255),
  }));
  for (const member of all) {
    for (const { first, max, min, title } of ranges) {
      const current = versionAt(member, first + 2);
      if (current >= min && current <= max) continue;
      return `Node '${member.name}' ${title} version (${current}) is incompatible: [${min}, ${max}]`;
    }
  }
  return undefined;
}

/**
 * Returns true if every remote member has the version vector `common`, which all local members
 * share. `common` is undefined if the local members differ. This fast path avoids running {@link
 * findVersionMismatch} over thousands of identical entries.
 */
function haveSameVersions(common: Bytes | undefined, remote: readonly PushNodeState[]): boolean {
  if (common === undefined) return false;
  const sample: NodeProtocolVersions = { name: "", state: "alive", versions: common };
  if (findVersionMismatch([sample], []) !== undefined) return false;
  return remote.every(({ versions }) => bytesEqual(versions, common));
}

function versionAt({ versions }: NodeProtocolVersions, index: number): number {
  return versions.length < 6 ? 0 : (versions[index] as number);
}
