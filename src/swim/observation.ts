import type { Millis } from "../base/units.js";

/**
 * What one member's failure detector found out, told as it happens (see {@link Host.observe}): facts for
 * an operator who later asks why. Plain values that JSON can carry; nothing here decides anything.
 */
export type Observation =
  | Acked
  | TroubledProbe
  | Suspected
  | Confirmed
  | Cleared
  | Gone
  | Appeared
  | Moved
  | Strayed
  | Contested
  | Accused
  | HealthChanged;

interface AboutMember {
  /** Our own name if it is about us, so that all records about one member are found by it. */
  readonly node: string;
}

/** Our own ping of `node` was acked in time. */
export interface Acked extends AboutMember {
  readonly kind: "acked";
  readonly rtt: Millis;
}

/**
 * A probe of ours that the direct ping alone did not answer in time (SWIM section 3.1).
 *
 * `late`: the ack of the direct ping came after the timeout, or only to the ping that we repeat after a
 * refusal. `helped`: only a helper got an answer.
 * `tcp`: only the ping over TCP was answered, so UDP is blocked on the way. `lost`: no member got an answer;
 * the member is suspected for it.
 */
export interface TroubledProbe extends AboutMember {
  readonly kind: "probe";
  readonly outcome: "late" | "helped" | "tcp" | "lost";
  /** From the ping to the outcome. */
  readonly took: Millis;
  /** Members that were asked to ping it for us; at most three. */
  readonly helpers: readonly string[];
  /** How many of these said that they got no answer either. */
  readonly nacks: number;
  /**
   * What the ping over TCP came to. `silent`: the connection stood and nothing came, as with a process
   * that is stopped. `closed`: it stood and was ended without an answer, as by another program that listens
   * there now, or by a process that ends. `refused`: no process listens there. `unreachable`: the connection
   * did not come to be in time, or a router said no. `untried`: it was not begun, or nothing was known of
   * it at the end.
   */
  readonly tcp: "acked" | "silent" | "closed" | "refused" | "unreachable" | "untried";
  /** True if we heard no member at all since the ping was sent. */
  readonly unheard: boolean;
  /** True if packets of the member itself came meanwhile: then only the way to it is blocked. */
  readonly heard?: true | undefined;
  /** How late our own timers came meanwhile, if that was much: an answer may have waited for us. */
  readonly delay?: Millis | undefined;
}

/** A suspicion of `node` began here. */
interface Suspected extends AboutMember {
  readonly kind: "suspected";
  /** The accuser: our own name if it is our own verdict. */
  readonly by: string;
  /**
   * True if it came with a push/pull, which names no accuser: `by` is our own name then, as memberlist
   * has it, though we found nothing out ourselves.
   */
  readonly exchanged?: true | undefined;
  readonly incarnation: number;
  /** True if we keep it to ourselves, because we hear no member (see `Isolation`). */
  readonly unheard: boolean;
}

/** Another member suspects `node` as well; at most 15 of each suspicion. */
interface Confirmed extends AboutMember {
  readonly kind: "confirmed";
  readonly by: string;
  /** How many agree with the first accuser by now. */
  readonly confirmations: number;
}

/** A suspicion is over and the member is here: it refuted, or we were cut off and hear members again. */
interface Cleared extends AboutMember {
  readonly kind: "cleared";
  readonly why: "refuted" | "we were cut off";
  readonly incarnation: number;
  /** How long it was suspected here. */
  readonly after: Millis;
}

/** `node` counts as failed or left from now on. */
export interface Gone extends AboutMember {
  readonly kind: "gone";
  readonly state: "failed" | "left";
  /** The member that says so: our own name if we decided it, the member's own if it left. */
  readonly by: string;
  /** `timeout`: the suspicion ran out here. `refused`: its host refuses connections. `told`: by others. */
  readonly why: "timeout" | "refused" | "told";
  readonly incarnation: number;
  /** How many members agreed with the first accuser, as far as we heard. */
  readonly confirmations: number;
}

/** `node` is new here, or back after it was gone. */
interface Appeared extends AboutMember {
  readonly kind: "appeared";
  /** `ip:port`. */
  readonly address: string;
  /** What it was to us before; undefined: unknown. */
  readonly before?: "failed" | "left" | undefined;
  /** Where it was before, if that was elsewhere. */
  readonly from?: string | undefined;
  readonly incarnation: number;
}

/** `node` lives and is elsewhere now: it was replaced before it was missed, or its host got another address. */
interface Moved extends AboutMember {
  readonly kind: "moved";
  readonly from: string;
  readonly to: string;
  readonly incarnation: number;
}

/** `node` is missed where it says that it is, and its packets, or its host, have another address. */
interface Strayed extends AboutMember {
  readonly kind: "strayed";
  /** `ip:port` where the others look for it, and where it is. */
  readonly held: string;
  readonly seen: string;
}

/** Two agents have the name `node`: asked by it, both addresses answered. Of each pair once in a minute. */
interface Contested extends AboutMember {
  readonly kind: "contested";
  /** `ip:port` where we go on holding it, and where the other agent is. */
  readonly held: string;
  readonly claimed: string;
}

/** We ourselves were said to be suspect or dead, and refuted that. */
interface Accused extends AboutMember {
  readonly kind: "accused";
  readonly by: string;
  /** As in {@link Suspected}. */
  readonly exchanged?: true | undefined;
  readonly of: "suspect" | "dead";
  readonly incarnation: number;
}

/** Our own Lifeguard score changed: 0 is healthy. */
interface HealthChanged extends AboutMember {
  readonly kind: "health";
  readonly score: number;
}
