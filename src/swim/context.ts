import type { Instant } from "../base/units.js";
import { Asking } from "./asking.js";
import type { Ground } from "./base-context.js";
import { Inquiries } from "./inquiries.js";
import { LocalMember } from "./local-member.js";
import { Sender } from "./sender.js";
import { Streams } from "./streams.js";
import { Surge } from "./surge.js";

/** The ground, and the parts on it that the rules of the protocol share. */
export type Parts = Readonly<ReturnType<typeof createParts>>;

/** `exchange` begins a push/pull with any one member. */
export function createParts(ground: Ground, exchange: (now: Instant) => void) {
  const wired = Object.assign(ground, { sender: new Sender(ground), streams: new Streams(ground) });
  const asking = new Asking(wired);
  return Object.assign(wired, {
    asking,
    self: new LocalMember(wired),
    inquiries: new Inquiries(ground, asking),
    surge: ground.thoroughness.surge ? new Surge(ground, exchange) : undefined,
  });
}
