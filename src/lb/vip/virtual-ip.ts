import { errorMessage, OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { ipOf } from "../config/config.js";
import type { LbHost } from "../host.js";
import type { View } from "../model.js";
import { askService } from "../probe.js";
import type { VirtualIpStatus } from "../report/status.js";
import { formatClaim, isHolding, type Stand } from "../vip-claim.js";
import { Election, type ElectionConfig, type ElectionVerdict, otherClaimants } from "./election.js";
import type { MovingAddress } from "./interface-address.js";

/**
 * Delays at which the announcement is repeated after a takeover. Packets can be lost, and a
 * neighbour may ignore ARP updates for 1 s.
 */
const repeats: readonly Millis[] = [250, 500, 750, 1_050, 1_300, 2_500, 5_000];

export interface VirtualIpParts {
  readonly config: ElectionConfig;
  readonly address: MovingAddress;
  readonly host: LbHost;
  /** Returns true if the local proxies are reachable. */
  readonly isFit: () => boolean;
  /** Called when the status changes. */
  readonly changed: () => void;
}

/** Acquires and releases the virtual IP according to the {@link VirtualIpElection}. */
export class VirtualIp {
  readonly #parts: VirtualIpParts;
  readonly #ip: string;
  readonly #election: Election;
  #view: View | undefined;
  #verdict: ElectionVerdict | undefined;
  #trouble: string | undefined;
  #claimed = "";
  #since: string;
  /** Number of consecutive failed checks of the virtual IP, or undefined before the first check. */
  #silence: number | undefined;
  #holderSilence = 0;
  #asked: string | undefined;
  #isAsking = false;
  /** Set while the address is being added or removed. */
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

  /** Sets a new cluster view and re-evaluates the election. */
  update(view: View): void {
    const before = this.#parts.address.isHere() ? this.#otherHolders().length : 0;
    this.#view = view;
    this.reconsider();
    // A peer has released the address. Announce again, because neighbours may have cached that
    // peer's MAC address during the overlap.
    if (before > 0 && this.#otherHolders().length < before) this.#announceAgain();
  }

  /** Re-runs the election. Call this when membership or proxy reachability may have changed. */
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

  /**
   * Applies a `prefer` command and returns a one-line result. An undefined `node` clears the
   * preference.
   */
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

  /**
   * Returns true if `node` still holds the address and this node is taking it over or is able to.
   */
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

  /** Stops the election. The address stays assigned, because the proxy keeps running too. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelTick();
    // A move in progress still sets the tag, so wait for it before the caller removes the tag.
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
    // A failed removal is retried at the next check.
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

  /**
   * Repeats the announcement unless a newer claim exists, which would direct clients back to an
   * address that we are about to release.
   */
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
    const reason = errorMessage(thrown);
    if (reason === this.#trouble) return;
    this.#trouble = reason;
    this.#note("failed", reason);
    this.#parts.host.log.error({ address: this.#ip, reason }, "address not moved");
  }

  /**
   * Records an address move for `gossipd why` and the web UI. `peer` is the previous or the new
   * holder.
   */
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

  /** Returns the alive peers that claim to hold the address. */
  #otherHolders(): readonly string[] {
    const alive = this.#others().filter(({ status }) => status === "alive");
    return alive.filter(({ stand }) => isHolding(stand)).map(({ name }) => name);
  }
}
