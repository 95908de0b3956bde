import type { Instant, Millis } from "../base/units.js";
import type { SwimBaseContext } from "./base-context.js";
import type { TroubledProbe } from "./observation.js";
import type { Probe } from "./probe.js";

/*
 * Diagnostics for probes that got no direct ack in time. The host records the reports, so that an
 * operator can find out later why a member was suspected.
 */

/** Timer lag that indicates an overloaded process and is included in probe reports. */
const muchDelay: Millis = 20;

/**
 * Reports the probe to the observer, at most once. Call it before acting on the result, so that the
 * evidence precedes its effects in the history.
 */
export function reportProbe(
  { host, isolation }: SwimBaseContext,
  now: Instant,
  probe: Probe,
  outcome: TroubledProbe["outcome"],
): void {
  const { diagnostics } = probe;
  if (host.observe === undefined || diagnostics.observed) return;
  diagnostics.observed = true;
  host.observe({
    kind: "probe",
    node: probe.target.name,
    outcome,
    took: now - probe.sentAt,
    helpers: probe.helpers.map(({ name }) => name),
    nacks: probe.nacks,
    tcp: foundOverTcp(probe, now >= probe.deadline),
    unheard: isolation.silentSince(probe.sentAt),
    ...(diagnostics.heard && outcome !== "late" && { heard: true }),
    ...(diagnostics.delay >= muchDelay && { delay: Math.round(diagnostics.delay) }),
  });
}

/** Records how late a timer fired that was due `after` the probe started. */
export function noteDelay({ diagnostics, sentAt }: Probe, now: Instant, after: Millis): void {
  diagnostics.delay = Math.max(diagnostics.delay, now - sentAt - after);
}

/**
 * Classifies the result of the TCP fallback. Past the deadline, a connection that is still pending
 * counts as unreachable.
 */
function foundOverTcp(probe: Probe, over: boolean): TroubledProbe["tcp"] {
  const { contacted, diagnostics, dialled, refusalState } = probe;
  if (contacted) return "acked";
  if (refusalState.refusals > 0) return "refused";
  if (dialled === undefined) return "untried";
  if (dialled.stood) return dialled.ended ? "closed" : "silent";
  return diagnostics.dialFailed || over ? "unreachable" : "untried";
}
