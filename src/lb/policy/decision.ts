import type { Instant } from "../../base/units.js";
import type { ProbeConfig } from "../config/config.js";
import type { Admission, Desired } from "../model.js";

/** What the policy makes of a view. */
export interface Decision {
  readonly desired: Desired;
  /** What it would like to know; answers that come later change the next decision. */
  readonly questions: readonly ProbeQuestion[];
  /** Decide again then, even if nothing happens; undefined: nothing changes by itself. */
  readonly deadline: Instant | undefined;
  readonly damped: readonly DampedMember[];
}

/** A member with a penalty. */
export interface DampedMember {
  readonly node: string;
  readonly penalty: number;
  /** Held out until then; undefined if it is not held out. */
  readonly until: Instant | undefined;
}

/** Does the service at this address answer? */
export interface ProbeQuestion {
  /** Whose server it is or may become, which tells how it is spoken to. */
  readonly pool?: string;
  readonly ip: string;
  readonly port: number;
  readonly probe: ProbeConfig;
  /** Only a connection that is refused is a no: nothing listens there. */
  readonly refusal?: boolean;
}

export type ProbeAnswer = "yes" | "no" | "unknown";

export interface ProbeAnswers {
  answer(question: ProbeQuestion): ProbeAnswer;
  /** What told the service from others when it answered last; undefined or empty: nothing. */
  mark?(question: ProbeQuestion): string | undefined;
}

/** Two pools may ask one service for different things, but speak to it in one way. */
export function keyOfQuestion({ ip, port, probe, refusal }: ProbeQuestion): string {
  return `${ip} ${port} ${probe.timeout} ${probe.tries} ${refusal} ${probe.path}`;
}

/** What an operator asks of the policy. */
export type PolicyOrder =
  | { readonly kind: "accept"; readonly pool?: string | undefined }
  | { readonly kind: "forgive"; readonly node: string }
  | {
      readonly kind: "override";
      readonly node: string;
      readonly admission: Admission | "none";
      readonly until?: Instant;
    };
