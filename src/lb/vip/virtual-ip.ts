import { OperatorError, reasonOf } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { ipOf } from "../config/config.js";
import type { LbHost } from "../host.js";
import type { View } from "../model.js";
import { askService } from "../probe.js";
import type { VirtualIpStatus } from "../report/status.js";
import { formatClaim, isHolding, type Stand } from "../vip-claim.js";
import { Election, type ElectionConfig, type ElectionVerdict, otherClaimants } from "./election.js";
import type { MovingAddress } from "./interface-address.js";

/** After it was taken the address is announced again: a packet may be lost, a neighbour may be deaf for 1 s. */
const repeats: readonly Millis[] = [250, 500, 750, 1_050, 1_300, 2_500, 5_000];

export interface VirtualIpParts {
  readonly config: ElectionConfig;
  readonly address: MovingAddress;
  readonly host: LbHost;
  /** Whether the proxies of this node can be asked. */
  readonly isFit: () => boolean;
  /** The status has changed. */
  readonly changed: () => void;
}

/** Keeps the address that moves between balancers where the {@link Election} wants it. */
export class VirtualIp {
  readonly #parts: VirtualIpParts;
  readonly #ip: string;
  readonly #election: Election;
  #view: View | undefined;
  #verdict: ElectionVerdict | undefined;
  #trouble: string | undefined;
  #claimed = "";
  #since: string;
  /** Checks in a row without an answer; undefined: not asked yet. */
  #silence: number | undefined;
  #holderSilence = 0;
  #asked: string | undefined;
  #isAsking = false;
  /** While the address is put on the interface or taken off. */
  #moving: Promise<void> | undefined;
  #isStopped = false;
  #moves = 0;
  #cancelTick: () => void = () => {};
  #cancelRepeats: (() => void)[] = [];

  constructor(parts: VirtualIpParts) {
    this.#parts = parts;
    this.#ip = ipOf(parts.config);
    this.#election = new Election(parts.config);
    this.#since = parts.host.wallClock();
    this.#tick();
  }

  /** What there is to know of the cluster now. */
  update(view: View): void {
    const before = this.#parts.address.isHere() ? this.#otherHolders().length : 0;
    this.#view = view;
    this.reconsider();
    // Another has let go of it: a machine that asked for it meanwhile may have heard the wrong one.
    if (before > 0 && this.#otherHolders().length < before) this.#announceAgain();
  }

  /** Something of what counts may have changed: the members, or the proxies. */
  reconsider(): void {
    if (this.#isStopped || this.#moving !== undefined || this.#view === undefined) return;
    const verdict = this.#election.decide(this.#parts.host.now(), {
      view: this.#view,
      isFit: this.#parts.isFit(),
      hasAddress: this.#parts.address.isHere(),
      silence: this.#silence,
      holderSilence: this.#holderSilence,
    });
    const { state, reason, term } = verdict;
    const isAnother = state !== (this.#verdict?.state ?? "waiting");
    const isNews = isAnother || reason !== this.#verdict?.reason;
    this.#verdict = verdict;
    if (isAnother) this.#since = this.#parts.host.wallClock();
    if (isNews) this.#parts.changed();
    if (state === "taking" || state === "dropping") this.#moving = this.#move(verdict);
    else if (state !== "waiting") this.#claim(state, term);
  }

  /** Says in one line what follows from the wish of an operator; undefined: no member is preferred. */
  prefer(node: string | undefined): string {
    const self = this.#view?.self;
    const isHere = node !== undefined && node === self;
    this.#election.prefer(this.#parts.host.now(), isHere);
    if (node === undefined) return `nobody is preferred as the holder of ${this.#ip}`;
    if (!isHere) return `leaves ${this.#ip} to ${node}`;
    if (this.#parts.address.isHere()) return `has ${this.#ip} already`;
    this.reconsider();
    const { state, reason = "waits" } = this.#verdict ?? {};
    if (state === "taking") return `takes ${this.#ip}`;
    throw new OperatorError(`${this.#ip} cannot be taken here: ${reason}`);
  }

  /** Whether requests still reach `node` by the address, and this node is taking it, or about to. */
  isToTakeFrom(node: string): boolean {
    const isAble = ["ready", "held", "taking", "holds"].includes(this.#verdict?.state ?? "");
    const other = this.#others().find(({ name }) => name === node);
    return isAble && other !== undefined && isHolding(other.stand) && other.status !== "failed";
  }

  status(): VirtualIpStatus {
    const { state = "waiting", reason = "no view of the cluster yet", term } = this.#verdict ?? {};
    const holds = isHolding(state);
    const other = this.#election.holder;
    const own = { name: this.#view?.self, term: holds ? term : undefined };
    const holder = holds || state === "dropping" ? own : other;
    return {
      address: this.#parts.config.address,
      interface: this.#parts.address.interface ?? null,
      state,
      holder: holder?.name ?? null,
      rivals: this.#otherHolders().filter((name) => holds || name !== other?.name),
      term: holder?.term ?? null,
      since: this.#since,
      reason,
      trouble: this.#trouble ?? null,
      cutOff: this.#election.electorate.isCutOff,
      moves: this.#moves,
    };
  }

  /** Decides nothing more; an address that is here stays, since the proxy goes on as well. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelTick();
    // A move that is under way still sets the tag, and must not do so after the caller has taken it back.
    await this.#moving;
    for (const cancel of this.#cancelRepeats) cancel();
  }

  #tick(): void {
    this.#cancelTick = this.#parts.host.after(this.#parts.config.checkInterval, () => {
      if (this.#isStopped) return;
      this.#tick();
      void this.#check();
    });
  }

  async #check(): Promise<void> {
    if (this.#isAsking || this.#view === undefined) return;
    if (this.#parts.address.isHere()) {
      this.#silence = undefined;
      this.#holderSilence = 0;
    } else await this.#ask();
    this.reconsider();
  }

  async #ask(): Promise<void> {
    const { checkPath: path, checkTimeout: timeout, port } = this.#parts.config;
    const { probe = askService } = this.#parts.host;
    const ask = (ip: string) =>
      probe({ ip, port, probe: { path, timeout, tries: 1 } }).catch(() => undefined);
    const holder = this.#election.holder?.ip;
    if (holder !== this.#asked) this.#holderSilence = 0;
    this.#asked = holder;
    this.#isAsking = true;
    const [mark, holderMark] = await Promise.all([
      ask(this.#ip),
      holder === undefined ? "" : ask(holder),
    ]);
    this.#isAsking = false;
    this.#silence = mark === undefined ? (this.#silence ?? 0) + 1 : 0;
    this.#holderSilence = holderMark === undefined ? this.#holderSilence + 1 : 0;
  }

  async #move(verdict: ElectionVerdict): Promise<void> {
    const isTaking = verdict.state === "taking";
    const other = this.#election.holder?.name;
    try {
      await (isTaking ? this.#take(verdict, other) : this.#drop(verdict, other));
      this.#trouble = undefined;
    } catch (thrown) {
      this.#fail(thrown);
      if (isTaking) this.#election.failed(this.#parts.host.now());
    }
    this.#moving = undefined;
    // What cannot be removed is tried again with the next check.
    if (isTaking || !this.#parts.address.isHere()) this.reconsider();
  }

  async #take({ term, reason }: ElectionVerdict, from: string | undefined): Promise<void> {
    const { address, host } = this.#parts;
    await address.add();
    this.#election.took(term);
    this.#claim("holds", term);
    this.#note("taken", reason, from);
    host.log.warn({ address: this.#ip, term, from, reason }, "address taken");
    for (const cancel of this.#cancelRepeats) cancel();
    void address.announce();
    this.#cancelRepeats = repeats.map((delay) => host.after(delay, () => this.#announceAgain()));
  }

  /** Not against a newer claim: that would call clients back to an address that is about to go. */
  #announceAgain(): void {
    const { address } = this.#parts;
    if (address.isHere() && this.#election.holder === undefined) void address.announce();
  }

  async #drop({ reason }: ElectionVerdict, to: string | undefined): Promise<void> {
    for (const cancel of this.#cancelRepeats) cancel();
    await this.#parts.address.remove();
    this.#silence = undefined;
    this.#note("dropped", reason, to);
    this.#parts.host.log.warn({ address: this.#ip, to, reason }, "address dropped");
  }

  #fail(thrown: unknown): void {
    const reason = reasonOf(thrown);
    if (reason === this.#trouble) return;
    this.#trouble = reason;
    this.#note("failed", reason);
    this.#parts.host.log.error({ address: this.#ip, reason }, "address not moved");
  }

  /** Tells `gossipd why` and the live page of a move. `other` had the address, or has it now. */
  #note(what: "taken" | "dropped" | "failed", reason: string, other?: string): void {
    if (what !== "failed") this.#moves += 1;
    const nodes = other === undefined ? [] : [other];
    this.#parts.host.noteRound?.({
      kind: "applied",
      balancer: "virtual-ip",
      way: what === "failed" ? "none" : "runtime",
      took: 0,
      cause: `${this.#parts.config.address} ${what}: ${reason}`,
      nodes,
      count: nodes.length,
      ...(what === "failed" && { failure: reason }),
    });
  }

  #claim(stand: Stand, term: number): void {
    const text = formatClaim({ address: this.#ip, stand, term });
    if (text === this.#claimed) return;
    this.#claimed = text;
    this.#parts.host.claim?.(text);
  }

  #others() {
    return this.#view === undefined ? [] : otherClaimants(this.#view, this.#ip);
  }

  /** The other living members that say that they have it. */
  #otherHolders(): readonly string[] {
    const alive = this.#others().filter(({ status }) => status === "alive");
    return alive.filter(({ stand }) => isHolding(stand)).map(({ name }) => name);
  }
}
