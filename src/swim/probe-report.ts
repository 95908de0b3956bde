import type { Instant, Millis } from "../base/units.ts";
import type { SwimBaseContext } from "./base-context.ts";
import type { ProbeTimeoutObservation } from "./observation.ts";
import type { Probe } from "./probe.ts";

/*
 * Diagnostics for probes that got no direct ack in time. The host records the reports, so that an
 * operator can find out later why a member was suspected.
 */

/**
 * Minimum timer lag that is included in a probe report. A lag this long indicates an overloaded
 * process.
 */
const timerLagThreshold: Millis = 20;

/**
 * Reports the probe to the observer. Call it before acting on the result, so that the
 * event history lists the probe before the suspicion that it causes.
 */
export function reportProbe(
  { host, isolation }: SwimBaseContext,
  now: Instant,
  probe: Probe,
  outcome: ProbeTimeoutObservation["outcome"],
): void {
  const { diagnostics } = probe;
  host.observe?.({
    kind: "probe",
    node: probe.target.name,
    outcome,
    took: now - probe.sentAt,
    helpers: probe.relays.map(({ name }) => name),
    nacks: probe.nacks,
    tcp: classifyTcpResult(probe, now >= probe.deadline),
    unheard: isolation.isSilentSince(probe.sentAt),
    ...(diagnostics.receivedPacket && outcome !== "late" && { heard: true }),
    ...(diagnostics.maxTimerLag >= timerLagThreshold && {
      delay: Math.round(diagnostics.maxTimerLag),
    }),
  });
}

/** Records how late a timer fired that was due `scheduledDelay` after the probe started. */
export function recordTimerLag(
  { diagnostics, sentAt }: Probe,
  now: Instant,
  scheduledDelay: Millis,
): void {
  diagnostics.maxTimerLag = Math.max(diagnostics.maxTimerLag, now - sentAt - scheduledDelay);
}

/**
 * Classifies the result of the TCP fallback. Past the deadline, a connection that is still pending
 * counts as unreachable.
 */
function classifyTcpResult(probe: Probe, isPastDeadline: boolean): ProbeTimeoutObservation["tcp"] {
  const { tcpAcked, diagnostics, tcpStream } = probe;
  if (tcpAcked) return "acked";
  if (diagnostics.wasRefused) return "refused";
  if (tcpStream === undefined) return "untried";
  if (tcpStream.connected) return tcpStream.ended ? "closed" : "silent";
  return diagnostics.dialFailed || isPastDeadline ? "unreachable" : "untried";
}
