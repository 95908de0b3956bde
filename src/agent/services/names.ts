import { parseIp } from "../../base/address.js";
import { asFault } from "../../base/errors.js";
import { lateModule } from "../../base/late-module.js";
import type { Log } from "../../base/log.js";
import type { Bytes, Instant } from "../../base/units.js";
import type { Zone } from "../../dns/answer.js";
import type { Directory, DnsView } from "../../dns/directory.js";
import type { LbMember } from "../../lb/model.js";
import type { Resolution } from "../../observe/resolution.js";
import type { Serf } from "../../serf/serf.js";
import type { Schedule } from "../../system/timers.js";
import { type DnsPlan, dnsPlanOf, namingOf } from "../config/dns-plan.js";
import type { Settings } from "../config/settings.js";
import { lbMembers } from "../member/member-list.js";
import type { DnsFigures, DnsServer } from "../net/dns-server.js";
import { isIn, isLinkLocal, isPrivate, isPublic, isUnspecified } from "../net/ip-ranges.js";
import type { AgentPart } from "../part.js";

export interface NamesParts {
  /** Of the component `agent.dns`. */
  readonly log: Log;
  readonly now: () => Instant;
  readonly schedule: Schedule;
  readonly serf: Pick<Serf, "health" | "local" | "members" | "suspects">;
  /** False while the agent may not know all members. */
  readonly isJoined: () => boolean;
  /** undefined: DNS is not answered. */
  readonly plan: DnsPlan | undefined;
}

/**
 * The names of the members in DNS. Nothing of src/dns is loaded before there is an address to answer at, or
 * a client asks what would be answered.
 */
export class Names implements AgentPart {
  /** Where DNS is answered, as `host:port`. */
  readonly addresses: string[] = [];
  readonly #parts: NamesParts;
  /** undefined unless DNS is answered. */
  #open: { readonly server: DnsServer; plan: DnsPlan } | undefined;
  /** Of the members as they are now; undefined: they have changed since, or no client has asked yet. */
  #directory: Directory | undefined;
  /** The members that were alive when the directory was last made, by name. */
  #alive: ReadonlyMap<string, LbMember> = new Map();
  /** The directory was made while the agent heard no other member. */
  #isFromAlone = false;

  constructor(parts: NamesParts) {
    this.#parts = parts;
  }

  /** Begins to answer, if the agent is to. Rejects with {@link OperatorError}. */
  async serve(): Promise<void> {
    const { log, now, plan, schedule } = this.#parts;
    if (plan === undefined) return;
    const { DnsServer } = await lateModule(() => import("../net/dns-server.js"));
    const { Directory } = await lateModule(() => import("../../dns/directory.js"));
    const zone = (): Zone => this.#zone(open.plan, Directory);
    const allows = (ip: Bytes): boolean => mayAsk(open.plan, ip);
    const open = { server: new DnsServer({ log, now, schedule, zone, allows }), plan };
    this.#open = open;
    for (const address of plan.addresses) {
      const ip = parseIp(address.host);
      this.addresses.push(await open.server.listen(address));
      if (ip !== undefined && isPublic(ip) && !isUnspecified(ip)) {
        log.warn({ address: address.host }, "dns is answered at a public address, see dns_allow");
      }
    }
    log.info({ addresses: this.addresses.join(" "), domain: plan.domain }, "answering dns");
  }

  /** undefined: DNS is not answered. */
  get figures(): DnsFigures | undefined {
    return this.#open?.server.figures;
  }

  changed(): void {
    this.#directory = undefined;
    this.#open?.server.noteChange();
  }

  /** Takes over all but the addresses; what cannot be read is refused, and what was there stays. */
  async reload(settings: Settings): Promise<void> {
    if (this.#open === undefined) return;
    try {
      const plan = await dnsPlanOf({ ...settings, dnsAddr: ["0"] });
      if (plan !== undefined) this.#open.plan = plan;
      this.changed();
    } catch (error) {
      const reason = asFault(error).message;
      this.#parts.log.error({ reason }, "dns configuration refused, the old one stays");
    }
  }

  /** What is answered of `name`, or would be if the agent answered DNS. Rejects with {@link OperatorError}. */
  async resolve(name: string, settings: Settings): Promise<Resolution> {
    const { resolutionOf } = await lateModule(() => import("../../dns/explain.js"));
    const naming = this.#open?.plan ?? (await namingOf(settings));
    return { ...resolutionOf(naming, this.#view(), name), servers: this.addresses };
  }

  async stop(): Promise<void> {
    await this.#open?.server.close();
  }

  #zone({ domain, ttl, ...naming }: DnsPlan, Loaded: typeof Directory): Zone {
    const { isJoined, now, serf } = this.#parts;
    const isStale = this.#isFromAlone && !serf.health(now()).isolated;
    if (isStale || !isJoined()) this.#directory = undefined;
    if (isJoined()) this.#directory ??= new Loaded({ domain, ...naming }, this.#view());
    return { domain, ttl, directory: this.#directory, random: { next: Math.random } };
  }

  /**
   * While the agent hears no other member, it may be the agent that is cut off: members that it finds dead meanwhile
   * stay as they were.
   */
  #view(): DnsView {
    const { now, serf } = this.#parts;
    const isAlone = serf.health(now()).isolated;
    const members = lbMembers(serf).map((member) => {
      const before = member.status === "failed" ? this.#alive.get(member.name) : undefined;
      return isAlone && before !== undefined ? before : member;
    });
    const alive = members.filter(({ status }) => status === "alive");
    this.#alive = new Map(alive.map((member) => [member.name, member]));
    this.#isFromAlone = isAlone;
    return { self: serf.local.name, members };
  }
}

function mayAsk({ allow }: DnsPlan, ip: Bytes): boolean {
  return allow.length === 0 ? isPrivate(ip) || isLinkLocal(ip) : isIn(allow, ip);
}
