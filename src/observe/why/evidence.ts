import type { Millis } from "../../base/units.js";
import type { ProbeReport } from "../../swim/observation.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, type Loss, type Testimony, tellers, testimoniesOf } from "./account.js";
import { beginOf, type Episode } from "./episode.js";

/** Another member's failure within this time of an incident may have the same cause. */
const nearBy: Millis = 15_000;

/** Time within which peers receive a suspect's refutation, if its packets reach them. */
const refutedWithin: Millis = 3_000;

/** Maximum expected error when comparing the timestamps of two members. */
const aMoment: Millis = 500;

/**
 * Queries over everything known about one incident, for the rules in causes/. The subject is the
 * member being explained.
 */
export class Evidence {
  readonly node: string;
  readonly episode: Episode;
  /** The subject's own report, if it responded. */
  readonly own: Account | undefined;
  /** The reports of all other members. */
  readonly others: readonly Account[];

  constructor(node: string, episode: Episode, accounts: readonly Account[]) {
    this.node = node;
    this.episode = episode;
    this.own = accounts.find(({ from }) => from === node);
    this.others = accounts.filter(({ from }) => from !== node);
  }

  /** Returns the incident's facts of one kind, oldest first. */
  all<const K extends Deed["kind"]>(kind: K): Testimony<K>[] {
    return ofKind(kind, this.episode.seen);
  }

  /** Returns the probes of the subject that had the given outcome. */
  probes(outcome: ProbeReport["outcome"]): Testimony<"probe">[] {
    return this.all("probe").filter(({ deed }) => deed.outcome === outcome);
  }

  /** Returns the failed probes whose TCP fallback had one of the given outcomes. */
  lost(...tcp: readonly ProbeReport["tcp"][]): Testimony<"probe">[] {
    return this.probes("lost").filter(({ deed }) => tcp.includes(deed.tcp));
  }

  /**
   * The members that suspected the subject first-hand, including those that did not respond to the
   * query.
   */
  get accusers(): readonly string[] {
    const names = new Set<string>();
    for (const { deed } of this.all("suspected")) if (deed.exchanged !== true) names.add(deed.by);
    for (const { deed } of this.all("confirmed")) names.add(deed.by);
    for (const { from } of this.probes("lost")) names.add(from);
    names.delete(this.node);
    return [...names];
  }

  /**
   * The reports of members whose own probe of the subject failed or whose suspicion timer expired.
   */
  get losers(): readonly Account[] {
    const names = new Set(tellers(this.probes("lost")));
    for (const { deed, from } of this.all("gone")) {
      if (deed.by === from && deed.state === "failed") names.add(from);
    }
    return this.others.filter(({ from }) => names.has(from));
  }

  /** Returns the report of the named peer, or undefined if it did not respond. */
  account(name: string): Account | undefined {
    return this.others.find(({ from }) => from === name);
  }

  /**
   * Returns the other members that the author of `report` lost around the time of this incident.
   */
  lossesOf(account: Account | undefined): readonly Loss[] {
    const { begin, end } = this.episode;
    return (account?.losses ?? []).filter(
      ({ at, node }) => node !== this.node && at >= begin - nearBy && at <= end + nearBy,
    );
  }

  /**
   * Returns the names of the other members that the author of `report` lost in one of the given
   * ways, in the order of `kinds`.
   */
  alsoMissed(account: Account | undefined, ...troubles: readonly Loss["how"][]): string[] {
    const losses = this.lossesOf(account);
    return troubles.flatMap((how) =>
      losses.filter((one) => one.how === how).map(({ node }) => node),
    );
  }

  /** Returns the members that received a timely ack from the subject in the given interval. */
  answered(from: WallTime, until: WallTime): readonly string[] {
    return this.others
      .filter(({ roundTrips }) => roundTrips.some(({ at }) => at >= from && at <= until))
      .map((account) => account.from);
  }

  /** Returns the stalls of the author of `report` during or just before the incident. */
  stallsOf(account: Account): Testimony<"stalled">[] {
    const { begin, end } = this.episode;
    return ofKind("stalled", testimoniesOf(account)).filter(
      (stall) =>
        stall.deed.node === account.from && stall.at >= begin - 2_000 && beginOf(stall) <= end,
    );
  }

  /**
   * The interval from the first missed ping until a member saw the subject recover. Undefined if no
   * ping was missed.
   */
  get silence(): { readonly from: WallTime; readonly until: WallTime } | undefined {
    const [first] = this.probes("lost");
    const suspicion = this.all("suspected").find(({ deed }) => deed.exchanged !== true);
    const begins = [first && first.at - first.deed.took, suspicion?.at];
    const at = Math.min(...begins.filter((begin) => begin !== undefined));
    if (at === Number.POSITIVE_INFINITY) return undefined;
    return { from: at, until: this.wellAfter(at) ?? this.episode.end };
  }

  /**
   * The members that received suspicions from the subject during the outage, which proves that its
   * outbound packets got through. Suspicions that arrive just after a partition heals are excluded:
   * by then the subject no longer loses peers.
   */
  get heardAccusing(): readonly string[] {
    const { episode, own, silence } = this;
    if (silence === undefined) return [];
    const lastLoss = Math.max(...this.lossesOf(own).map(({ at }) => at), Number.NEGATIVE_INFINITY);
    const until =
      own === undefined && !episode.over ? Number.POSITIVE_INFINITY : lastLoss - aMoment;
    return ofKind("accused", this.others.flatMap(testimoniesOf))
      .filter(({ at, deed }) => deed.by === this.node && at >= silence.from && at <= until)
      .map(({ from }) => from);
  }

  /** The first suspicion that the subject refuted without any member receiving the refutation. */
  get answerInVain(): Testimony<"accused"> | undefined {
    const { goneAt } = this;
    if (goneAt === undefined) return undefined;
    return this.all("accused").find(({ at, deed }) => {
      if (at > goneAt || deed.by === this.node) return false;
      const well = this.wellAfter(at);
      return well === undefined || well - at > refutedWithin;
    });
  }

  /** Time at which the subject was first marked failed or left. */
  get goneAt(): WallTime | undefined {
    return this.all("gone")[0]?.at;
  }

  /** Returns the first time at or after `time` at which a member saw the subject recover. */
  wellAfter(moment: WallTime): WallTime | undefined {
    return [...this.all("cleared"), ...this.all("appeared"), ...this.all("moved")]
      .map(({ at }) => at)
      .filter((at) => at >= moment)
      .sort((one, other) => one - other)[0];
  }
}

function ofKind<K extends Deed["kind"]>(kind: K, told: readonly Testimony[]): Testimony<K>[] {
  return told.filter((one): one is Testimony & Testimony<K> => one.deed.kind === kind);
}
