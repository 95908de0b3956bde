import { parseIp } from "../../base/address.js";
import { asOperatorError } from "../../base/errors.js";
import { lazyImport } from "../../base/late-module.js";
import type { Log } from "../../base/log.js";
import type { Bytes, Instant } from "../../base/units.js";
import type { Zone } from "../../dns/answer.js";
import type { DnsView, NameIndex } from "../../dns/directory.js";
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
  /** Logger for the `agent.dns` component. */
  readonly log: Log;
  readonly now: () => Instant;
  readonly schedule: Schedule;
  readonly serf: Pick<Serf, "health" | "local" | "members" | "isSuspected">;
  /** Returns false while the member list may be incomplete. */
  readonly isJoined: () => boolean;
  /** The DNS configuration, or undefined if DNS is disabled. */
  readonly plan: DnsPlan | undefined;
}

/**
 * Serves member names over DNS. The modules in src/dns are loaded only if a DNS address is
 * configured or a client calls `resolve`.
 */
export class Names implements AgentPart {
  /** The addresses that the DNS server listens on, as `host:port`. */
  readonly addresses: string[] = [];
  readonly #parts: NamesParts;
  /** The running server and its configuration. Undefined if DNS is disabled. */
  #open: { readonly server: DnsServer; plan: DnsPlan } | undefined;
  /**
   * Cached DNS directory. It is built on the first query and invalidated when membership changes.
   */
  #directory: NameIndex | undefined;
  /** The members that were alive when the directory was last built, by name. */
  #alive: ReadonlyMap<string, LbMember> = new Map();
  /** Whether the directory was built while the local node was isolated. */
  #isFromAlone = false;

  constructor(parts: NamesParts) {
    this.#parts = parts;
  }

  /** Starts the DNS server if one is configured. Rejects with {@link OperatorError}. */
  async serve(): Promise<void> {
    const { log, now, plan, schedule } = this.#parts;
    if (plan === undefined) return;
    const { DnsServer } = await lazyImport(() => import("../net/dns-server.js"));
    const { NameIndex } = await lazyImport(() => import("../../dns/directory.js"));
    const zone = (): Zone => this.#zone(open.plan, NameIndex);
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

  /** The DNS server's counters, or undefined if DNS is disabled. */
  get figures(): DnsFigures | undefined {
    return this.#open?.server.figures;
  }

  changed(): void {
    this.#directory = undefined;
    this.#open?.server.noteChange();
  }

  /**
   * Applies all DNS settings except the listen addresses. Invalid settings are logged and the
   * previous ones are kept.
   */
  async reload(settings: Settings): Promise<void> {
    if (this.#open === undefined) return;
    try {
      const plan = await dnsPlanOf({ ...settings, dnsAddr: ["0"] });
      if (plan !== undefined) this.#open.plan = plan;
      this.changed();
    } catch (error) {
      const reason = asOperatorError(error).message;
      this.#parts.log.error({ reason }, "dns configuration refused, the old one stays");
    }
  }

  /**
   * Returns the DNS answer for `name`, even if the DNS server is disabled. Rejects with {@link
   * OperatorError}.
   */
  async resolve(name: string, settings: Settings): Promise<Resolution> {
    const { explainResolution } = await lazyImport(() => import("../../dns/explain.js"));
    const naming = this.#open?.plan ?? (await namingOf(settings));
    return { ...explainResolution(naming, this.#view(), name), servers: this.addresses };
  }

  async stop(): Promise<void> {
    await this.#open?.server.close();
  }

  #zone({ domain, ttl, ...naming }: DnsPlan, Loaded: typeof NameIndex): Zone {
    const { isJoined, now, serf } = this.#parts;
    const isStale = this.#isFromAlone && !serf.health(now()).isolated;
    if (isStale || !isJoined()) this.#directory = undefined;
    if (isJoined()) this.#directory ??= new Loaded({ domain, ...naming }, this.#view());
    return { domain, ttl, directory: this.#directory, random: { next: Math.random } };
  }

  /**
   * Returns the members to serve. While the local node is isolated, the failures it detects may be
   * caused by its own partition, so those members keep their last alive state.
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
