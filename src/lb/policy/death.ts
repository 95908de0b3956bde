import { type Instant, type Millis, seconds } from "../../base/units.js";
import { inquire, type Look, patienceFor, serviceAt } from "./look.js";
import type { Lost } from "./pool-entries.js";

// The one rule on whether a server is dead whose member the group lost.
//
// The pool believes the group, unless the service has answered every probe as it always did. Once it was silent, or
// something else answered, the address is free: containers get those of others within a second, so what answers there
// later is another service. Only the member itself brings it back.

/**
 * What is at the address of a member that the group calls failed.
 *
 * `silent`: nothing; it is dead, and its address is free from now on. `stranger`: something answers, but not as its
 * service did, or after a silence without its agent: another container has the address. `service`: its service answers
 * as ever, as far as that can be told: gossip may have failed, or its agent alone, not the member.
 */
type Trace = "unknown" | "silent" | "stranger" | "service";

/**
 * After an isolation, failed service probes are ignored for this long. A result from the isolation stays
 * cached until the next probe has finished, and links may come back one at a time.
 */
const reconnectGrace: Millis = seconds(3);

/** Whether it may be gossip that fails, and not the server. `held`: all that the pool holds. */
export function isDisputed(look: Look, entry: Lost, held: readonly Lost[]): boolean {
  const end = entry.loss.at + look.guard.disputeLimit;
  const isOver = look.now >= end;
  if (isOver && entry.loss.phase !== "held") return false;
  noteTrace(look, entry, held);
  if (isOver || !stillAnswers(look, entry)) return false;
  look.deadlines.push(end);
  return true;
}

/** Its service has answered every probe. */
export function stillAnswers(look: Look, entry: Lost): boolean {
  const { orphaned, silent } = entry.loss;
  if (!isProbed(look, entry) || look.isolated || silent || orphaned) return false;
  return traceOf(look, entry) === "service";
}

/** Whether the loss may not be true, when many are lost at once. `left`: how many servers are there for sure. */
export function isDoubtful({ guard, isolated, now }: Look, { loss }: Lost, left: number): boolean {
  // What was found dead and is out never returns by itself.
  if (loss.final || (loss.silent && loss.phase === "released")) return false;
  if (isolated || left < Math.max(1, guard.minServers)) return true;
  // The group has not known it for so long: it is gone.
  if (loss.reason === "vanished" && now >= loss.at + guard.window) return false;
  return !loss.silent;
}

/** Until when a released server keeps its sessions, as its service may still answer; undefined: they end now. */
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
    // An agent that hears no member reaches no service either: that says nothing of them.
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
  // Of several that are held the network may have been cut, and is mended: then their agents are there as well.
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
