import { type Address, formatAddress } from "../base/address.js";
import { DecodeError } from "../wire/errors.js";
import { maxPushPullMembers } from "../wire/limits.js";
import { noBytes } from "../wire/plain-bytes.js";
import { PendingAcks } from "./acks.js";
import { BroadcastQueue } from "./broadcast-queue.js";
import { type SwimConfig, wholeLifeguard, wholeThoroughness } from "./config.js";
import { SwimCounters } from "./counters.js";
import type { Delegate, Host } from "./host.js";
import { Isolation } from "./isolation.js";
import { Awareness } from "./local-health.js";
import { newRecord } from "./member.js";
import { Members } from "./members.js";
import { Neighbours } from "./neighbours.js";
import { copiedTo } from "./scaling.js";

/** Claims that wait to be gossiped: one for each member, and a refutation; push/pull carries the rest. */
const maxBroadcasts = 65_536;

/** What every part of one SWIM machine stands on: its settings, its host and its tables. */
export type Ground = Readonly<ReturnType<typeof createGround>>;

export function createGround(config: SwimConfig, host: Host, delegate: Delegate) {
  const { advertise: address, name, versions } = config;
  const { lifeguard = wholeLifeguard, thoroughness = wholeThoroughness } = config;
  const { awarenessMaxMultiplier, retransmitMult } = config.timing;
  // No more members than a push/pull can carry.
  const members = new Members(host.random, maxPushPullMembers, config.store);
  const known = members.get(name);
  const local = known
    ? members.own(known)
    : newRecord(0, { name, address, meta: noBytes, versions });
  const population = (): number => copiedTo(members, config);
  return {
    config,
    lifeguard,
    thoroughness,
    host,
    meter: host.meter,
    delegate,
    /** Ourselves; in the table from the start on. */
    local,
    members,
    neighbours: new Neighbours(members, local),
    /** Claims to gossip, by the name of the member. */
    queue: new BroadcastQueue({ retransmitMult, population, capacity: maxBroadcasts }),
    acks: new PendingAcks(),
    isolation: new Isolation(),
    awareness: new Awareness(awarenessMaxMultiplier, (score) =>
      host.observe?.({ kind: "health", node: name, score }),
    ),
    counters: new SwimCounters(),
  };
}

/** Up to `count` members by chance that are alive, and neither we nor the one called `except`. */
export function pickOthers({ local, members }: Ground, count: number, except?: string) {
  return members.pick(
    count,
    (one) => one.state === "alive" && one !== local && one.name !== except,
  );
}

/** Counts and logs what `peer` sent that is no message; throws on what is not a peer's fault. */
export function noteFault({ counters, host }: Ground, peer: Address, thrown: unknown): DecodeError {
  if (!(thrown instanceof DecodeError)) throw thrown;
  counters.faults[thrown.reason] += 1;
  const fields = { from: formatAddress(peer), reason: thrown.reason, fault: thrown.message };
  host.log.debug(fields, "not a message");
  return thrown;
}
