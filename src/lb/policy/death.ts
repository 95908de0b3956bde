import { type Instant, type Millis, seconds } from "../../base/units.js";
import { inquire, type Look, patienceFor, serviceAt } from "./look.js";
import type { Lost } from "./pool-entries.js";

// Decides whether the server of a member that gossip reports as failed is really dead.
//
// The pool trusts gossip unless the service has passed every health check with an unchanged
// fingerprint. After a failed check or a different fingerprint, the address counts as released:
// container addresses are reused within a second, so a later response may come from another
// service. Only the member's return restores the server.

/**
 * What health checks find at the address of a failed member.
 *
 * `silent` means that nothing responds, so the server is dead and its address is released.
 * `stranger` means that another container has the address: the fingerprint differs, or the service
 * responds again after a failed check but the agent does not. `service` means that the original
 * service still responds, so only gossip or the agent may have failed.
 */
type Trace = "unknown" | "silent" | "stranger" | "service";

/**
 * Failed health checks are ignored for this long after an isolation ends. A result from the
 * isolation stays cached until the next check completes, and links may recover one at a time.
 */
const reconnectGrace: Millis = seconds(3);

/**
 * Returns true if gossip reports the member as failed but its service is still healthy, within
 * `disputeLimit`. `held` lists all held servers of the pool.
 */
export function isDisputed(look: Look, entry: Lost, held: readonly Lost[]): boolean {
  const end = entry.loss.at + look.guard.disputeLimit;
  const isOver = look.now >= end;
  if (isOver && entry.loss.phase !== "held") return false;
  noteTrace(look, entry, held);
  if (isOver || !stillAnswers(look, entry)) return false;
  look.deadlines.push(end);
  return true;
}

/** Returns true if the service has passed every health check since its member failed. */
export function stillAnswers(look: Look, entry: Lost): boolean {
  const { orphaned, silent } = entry.loss;
  if (!isProbed(look, entry) || look.isolated || silent || orphaned) return false;
  return traceOf(look, entry) === "service";
}

/**
 * Returns true if the reported failure may be a partition on our side. The pool keeps such servers
 * while it is below its panic threshold, so that a gossip outage does not empty the backend.
 * `healthy` is the number of servers that are known to be up.
 */
export function isDoubtful({ guard, isolated, now }: Look, { loss }: Lost, left: number): boolean {
  // A server that was confirmed down and removed comes back only when its member rejoins.
  if (loss.final || (loss.silent && loss.phase === "released")) return false;
  if (isolated || left < Math.max(1, guard.minServers)) return true;
  // A member that has been absent from the cluster for the whole guard window is gone.
  if (loss.reason === "vanished" && now >= loss.at + guard.window) return false;
  return !loss.silent;
}

/**
 * Returns the time until which a released server keeps its sessions, because its service may still
 * be up. Returns undefined if they should be closed now.
 */
export function sparedUntil(look: Look, { loss, served }: Lost): Instant | undefined {
  if (!served || loss.final || loss.silent) return undefined;
  const { guard, now, pool } = look;
  const limit = loss.at + guard.disputeLimit;
  const end = pool.probe ? Math.min(loss.releasedAt + patienceFor(pool.probe), limit) : now;
  return now < end || loss.orphaned ? end : undefined;
}

function noteTrace(look: Look, entry: Lost, held: readonly Lost[]): void {
  const { loss } = entry;
  if (!isProbed(look, entry)) return;
  if (look.isolated) {
    // An isolated agent cannot reach any service either, so failed checks prove nothing.
    loss.silent = false;
    return;
  }
  const trace = traceOf(look, entry);
  const graceEnd = look.reconnectedAt + reconnectGrace;
  if (trace === "silent" && look.now < graceEnd) {
    look.deadlines.push(graceEnd);
    return;
  }
  if (trace === "silent") loss.silent = true;
  if (trace === "stranger") loss.orphaned = true;
  if (!loss.silent || trace === "silent" || trace === "unknown") return;
  // If several servers are held, a partition may have healed and their agents will return too, so
  // do not finalise the failure.
  const isOnlyHeld = held.every((one) => one === entry);
  if (loss.phase !== "held" || trace === "stranger" || isOnlyHeld) loss.final = true;
}

function traceOf(look: Look, { endpoint, loss, mark }: Lost): Trace {
  const service = serviceAt(look, endpoint);
  const answer = inquire(look, service);
  if (service === undefined || answer === "unknown") return "unknown";
  if (answer === "no") return "silent";
  const found = look.probes.mark?.(service);
  if (mark !== undefined && found && mark !== found) return "stranger";
  const port = look.candidates.byKey.get(endpoint.key)?.agentPort;
  if (!loss.silent || port === undefined) return "service";
  const agent = { ip: endpoint.ip, port, probe: { ...service.probe, path: undefined } };
  return inquire(look, { ...agent, refusal: true }) === "no" ? "stranger" : "service";
}

function isProbed({ pool }: Look, { loss, served }: Lost): boolean {
  return pool.probe !== undefined && loss.reason === "failed" && served && !loss.final;
}
