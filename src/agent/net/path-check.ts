import { type Address, formatAddress, formatIp, sameIp } from "../../base/address.js";
import { reasonOf } from "../../base/errors.js";
import { lateModule } from "../../base/late-module.js";
import type { Fields, Log } from "../../base/log.js";
import type { Bytes } from "../../base/units.js";
import type { Chronicle, Entry, WallTime } from "../../observe/chronicle.js";
import type { Serf } from "../../serf/serf.js";
import type { Keyring } from "../../wire/keyring.js";
import type { AgentPart } from "../part.js";
import { ownAddresses } from "./interfaces.js";
import type { ProbedPath } from "./reach-probe.js";

/** The agent looks closer after so many probes in a row that TCP alone answered: one may be a lost datagram. */
const enough = 2;

/** Members in trouble that are counted at a time. */
const maxCounted = 64;

/** The agent gives up after so many members: a look at one may show nothing, and the next one the fault. */
const maxLooks = 8;

interface PathContext {
  readonly log: Log;
  readonly serf: Pick<Serf, "local" | "member">;
  readonly chronicle: Pick<Chronicle, "follow" | "lastRoundTrip">;
  readonly files: { readonly keyring: Keyring | undefined };
}

/** Probes of a member that TCP alone has answered, with no other answer since the first of them. */
interface Trouble {
  readonly since: WallTime;
  count: number;
  /** Its own datagrams came meanwhile. */
  heard: boolean;
}

/**
 * Says once, in clear words, that the others do not reach the agent at its advertised address: behind address
 * translation, in another network than theirs, or where UDP is let through in one direction or in none.
 *
 * The failure detector finds that out by itself: its pings say where the answer is to go, and a member that
 * then answers over TCP alone is looked at closer. So an agent that is well sends nothing for this.
 */
export function pathCheck(context: PathContext, probe = probeLate): AgentPart {
  const { chronicle, files, log, serf } = context;
  /** By the member; at most {@link maxCounted}. */
  const troubles = new Map<string, Trouble>();
  let looks = 0;
  let isLooking = false;
  const stop = chronicle.follow(note);
  return { stop };

  function note({ at, deed }: Entry): void {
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
      // An upgrade may have replaced the file that has the probe.
      log.debug({ reason: reasonOf(thrown) }, "the way to a member was not looked at");
    } finally {
      isLooking = false;
    }
  }
}

/** Loads the code for a probe with the first one. */
export async function probeLate(address: Address, keyring: Keyring | undefined) {
  const { probePath, probeTimeout } = await lateModule(() => import("./reach-probe.js"));
  return await probePath({ address, keyring, timeout: probeTimeout });
}

/** What was found out about the way between the agent and a member that answers over TCP alone. */
export interface PathFindings extends ProbedPath {
  readonly member: string;
  /** What the others are told. */
  readonly advertised: Address;
  /** All addresses of this host. */
  readonly own: readonly Bytes[];
  /** Its own datagrams arrive here. */
  readonly heard: boolean;
}

/** The likely fault and its remedy as a record for the log; undefined if the findings show none. */
export function pathFault(findings: PathFindings): { message: string; fields: Fields } | undefined {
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
    // Its answers to another port arrive: what is sent to the advertised address does not.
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
