import type { Millis } from "../../base/units.js";
import type { TroubledProbe } from "../../swim/observation.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, type Loss, type Testimony, tellers, testimoniesOf } from "./account.js";
import { beginOf, type Episode } from "./episode.js";

/** Another loss within this time of an episode may have the same cause. */
const nearBy: Millis = 15_000;

/** The others hear an accused member within this time, if they can hear it. */
const refutedWithin: Millis = 3_000;

/** The times that two members tell may be out of order by this much. */
const aMoment: Millis = 500;

/** All that is known of one episode, as the rules of causes/ ask for it. "It" is the member in question. */
export class Evidence {
  readonly node: string;
  readonly episode: Episode;
  /** What the member itself tells, if it answered. */
  readonly own: Account | undefined;
  /** What the others tell. */
  readonly others: readonly Account[];

  constructor(node: string, episode: Episode, accounts: readonly Account[]) {
    this.node = node;
    this.episode = episode;
    this.own = accounts.find(({ from }) => from === node);
    this.others = accounts.filter(({ from }) => from !== node);
  }

  /** Facts of one kind, oldest first. */
  all<const K extends Deed["kind"]>(kind: K): Testimony<K>[] {
    return ofKind(kind, this.episode.seen);
  }

  /** What others found by probes of their own with this outcome. */
  probes(outcome: TroubledProbe["outcome"]): Testimony<"probe">[] {
    return this.all("probe").filter(({ deed }) => deed.outcome === outcome);
  }

  /** Probes in vain whose ping over TCP came to this. */
  lost(...tcp: readonly TroubledProbe["tcp"][]): Testimony<"probe">[] {
    return this.probes("lost").filter(({ deed }) => tcp.includes(deed.tcp));
  }

  /** The members that treat it as suspect or gone on their own word, whether they answered or not. */
  get accusers(): readonly string[] {
    const names = new Set<string>();
    for (const { deed } of this.all("suspected")) if (deed.exchanged !== true) names.add(deed.by);
    for (const { deed } of this.all("confirmed")) names.add(deed.by);
    for (const { from } of this.probes("lost")) names.add(from);
    names.delete(this.node);
    return [...names];
  }

  /** The accounts of members that found it lost themselves, or waited in vain for its refutation. */
  get losers(): readonly Account[] {
    const names = new Set(tellers(this.probes("lost")));
    for (const { deed, from } of this.all("gone")) {
      if (deed.by === from && deed.state === "failed") names.add(from);
    }
    return this.others.filter(({ from }) => names.has(from));
  }

  /** Undefined if that member did not answer. */
  account(name: string): Account | undefined {
    return this.others.find(({ from }) => from === name);
  }

  /** The other members that the teller of `account` lost around this episode. */
  lossesOf(account: Account | undefined): readonly Loss[] {
    const { begin, end } = this.episode;
    return (account?.losses ?? []).filter(
      ({ at, node }) => node !== this.node && at >= begin - nearBy && at <= end + nearBy,
    );
  }

  /** The members with which `account` had these troubles as well, in the order of the troubles. */
  alsoMissed(account: Account | undefined, ...troubles: readonly Loss["how"][]): string[] {
    const losses = this.lossesOf(account);
    return troubles.flatMap((how) =>
      losses.filter((one) => one.how === how).map(({ node }) => node),
    );
  }

  /** The members whose pings it answered in time between two moments. */
  answered(from: WallTime, until: WallTime): readonly string[] {
    return this.others
      .filter(({ roundTrips }) => roundTrips.some(({ at }) => at >= from && at <= until))
      .map((account) => account.from);
  }

  /** When `account` itself stood still during the episode, or just before. */
  stallsOf(account: Account): Testimony<"stalled">[] {
    const { begin, end } = this.episode;
    return ofKind("stalled", testimoniesOf(account)).filter(
      (stall) =>
        stall.deed.node === account.from && stall.at >= begin - 2_000 && beginOf(stall) <= end,
    );
  }

  /** From the ping that was the first to be missed until a member found it well again; undefined: none was. */
  get silence(): { readonly from: WallTime; readonly until: WallTime } | undefined {
    const [first] = this.probes("lost");
    const suspicion = this.all("suspected").find(({ deed }) => deed.exchanged !== true);
    const begins = [first && first.at - first.deed.took, suspicion?.at];
    const at = Math.min(...begins.filter((begin) => begin !== undefined));
    if (at === Number.POSITIVE_INFINITY) return undefined;
    return { from: at, until: this.wellAfter(at) ?? this.episode.end };
  }

  /**
   * The members that heard it accuse others while they missed it: then packets of it got through. As soon as a cut is
   * mended they hear that as well, but then it loses no member any more.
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

  /** The first time that it heard it was accused, if no member heard its answer. */
  get answerInVain(): Testimony<"accused"> | undefined {
    const { goneAt } = this;
    if (goneAt === undefined) return undefined;
    return this.all("accused").find(({ at, deed }) => {
      if (at > goneAt || deed.by === this.node) return false;
      const well = this.wellAfter(at);
      return well === undefined || well - at > refutedWithin;
    });
  }

  /** When the others first treated it as gone. */
  get goneAt(): WallTime | undefined {
    return this.all("gone")[0]?.at;
  }

  /** When it was first well again to a member, after `moment`. */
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
