import { type Instant, type Millis, seconds } from "../base/units.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { JoinIntent, LamportTime, LeaveIntent } from "../wire/serf-messages.js";
import type { Member } from "./events.js";
import type { SerfParts } from "./parts.js";

/** Before we contradict what others only tell each other about us. */
const patience: Millis = seconds(1);

/** Says who joins and who leaves, and defends us against those who say that we do. */
export class Announcements {
  readonly #parts: SerfParts;

  constructor(parts: SerfParts) {
    this.#parts = parts;
  }

  /** Says that we are here, later than anything that was heard. */
  announceJoin(now: Instant): void {
    const { broadcasts, clocks, config, membership } = this.#parts;
    const intent: JoinIntent = { kind: "join", ltime: clocks.member.time, node: config.name };
    membership.handleJoinIntent(now, intent);
    broadcasts.add("intent", encodeSerfMessage(intent));
  }

  /**
   * Says that `node`, which may be us, leaves. `finished` is called when that was gossiped as often as
   * it is going to be, at once if nobody is there to hear it.
   *
   * Serf looks for listeners that do not leave, when it treats `node` as leaving already: of two members,
   * the one that is still here is not told, and so treated as leaving for ever.
   */
  announceLeave(now: Instant, node: string, prune: boolean, finished: () => void): void {
    const { broadcasts, clocks, membership } = this.#parts;
    const intent: LeaveIntent = { kind: "leave", ltime: clocks.member.time, node, prune };
    const hasListeners = membership.hasOthersHere();
    this.handleLeave(now, intent);
    if (hasListeners) broadcasts.add("intent", encodeSerfMessage(intent), finished);
    else finished();
  }

  /**
   * Others know of something at `ltime` that we are to have said. If it is later than what we did say, in
   * this life or in one that the snapshot remembers, it was said in our name: that we leave, and gossip
   * has missed us. Serf lets it stand. A join that is under way is given the time to say so itself.
   */
  handleOwnStatus(now: Instant, ltime: LamportTime): void {
    const { config, log, membership, staying, timers } = this.#parts;
    const said = (): LamportTime => membership.statusLtime(config.name) ?? 0;
    if (ltime <= Math.max(said(), config.snapshot?.clock ?? 0)) return;
    timers.at(now + patience, (then) => {
      if (!staying() || said() > ltime) return;
      log.debug({ ltime }, "Refuting what was said of us");
      this.announceJoin(then);
    });
  }

  /**
   * Tells a member that we treat it as leaving, later than anything that was heard: if it stays it says
   * so to all. Serf lets it be treated as leaving as long as it is here.
   */
  remind({ address, name }: Member): void {
    const { clocks, log, swim } = this.#parts;
    log.debug({ member: name }, "telling a member that we treat it as leaving");
    const { time: ltime } = clocks.member;
    const intent: LeaveIntent = { kind: "leave", ltime, node: name, prune: false };
    swim.sendUser(address, encodeSerfMessage(intent));
  }

  /** Takes in that a member leaves; true if others should hear of it. */
  handleLeave(now: Instant, intent: LeaveIntent): boolean {
    const { log, membership } = this.#parts;
    const verdict = membership.handleLeaveIntent(now, intent, this.#parts.staying());
    if (verdict === "refute") {
      log.debug({ ltime: intent.ltime }, "Refuting an older leave intent");
      this.announceJoin(now);
    }
    return verdict === "spread";
  }
}
