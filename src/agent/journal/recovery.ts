import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Member, MemberEvent, UserEvent } from "../../serf/events.js";
import { type HandlerSpec, passes } from "../handlers/handler-spec.js";
import type { Repetition } from "../handlers/handlers.js";
import type { HandlerJournal } from "./handler-journal.js";
import type { RunRecord } from "./run-record.js";
import { isLoss, isPresence } from "./seen-members.js";

export interface RecoveryParts {
  readonly log: Log;
  readonly journal: HandlerJournal;
  /** All members, sorted by name; undefined while they are not all there is. */
  readonly members: () => readonly Member[] | undefined;
  readonly repeat: (repetition: Repetition) => Promise<unknown>;
}

/** What a script can be told again of a run, and of whom no more; or why it cannot be told at all. */
type OnceMore =
  | { readonly event: MemberEvent | UserEvent; readonly leftOut: readonly string[] }
  | { readonly refusal: string };

/**
 * Runs again what an earlier agent left undone: once, when the members are known, for handlers that ask for
 * retries, and if it still holds. A new agent tells its handlers of all who are here as joins anyway; of who
 * was lost while a script ran or rested nobody would ever tell them.
 */
export class Recovery {
  readonly #parts: RecoveryParts;
  #isDone = false;

  constructor(parts: RecoveryParts) {
    this.#parts = parts;
  }

  /** The members have changed, or may be believed from now on. */
  look(handlersNow: () => readonly HandlerSpec[]): void {
    if (this.#isDone) return;
    const members = this.#parts.members();
    if (members === undefined) return;
    this.#isDone = true;
    const handlers = handlersNow();
    for (const record of this.#parts.journal.takeUnfinished()) {
      void this.#recover(record, handlers, members);
    }
  }

  async #recover(
    record: RunRecord,
    handlers: readonly HandlerSpec[],
    members: readonly Member[],
  ): Promise<void> {
    const { journal, log, repeat } = this.#parts;
    const { event: kind, id, script: name } = record;
    const handler = handlers.find(({ retry, script }) => retry && journal.nameOf(script) === name);
    // Those who are here are told as joins, and each state handler is told the whole list.
    if (handler === undefined || kind === "state" || kind === "member-join") return;
    const again = onceMore(record, members);
    if ("refusal" in again) {
      log.info({ run: id, script: name, reason: again.refusal }, "run is not made up for");
      return;
    }
    const { event } = again;
    const { script } = handler;
    if (!handlers.some((one) => one.script === script && passes(one.filter, event))) return;
    log.info({ run: id, script: name, event: kind }, "run was left undone, runs again");
    try {
      await repeat({ script, event, cause: "recovery", of: id });
    } catch (error) {
      if (!(error instanceof OperatorError)) throw error;
      log.warn({ run: id, script: name, reason: error.message }, "run is not made up for");
    }
  }
}

/**
 * What a run was for, as it is now: of a join or an update those who are alive, with their data as it is; of
 * a loss those who are not back. `members`: all, as they are.
 */
export function onceMore(record: RunRecord, members: readonly Member[]): OnceMore {
  const { event, message } = record;
  if (isPresence(event)) return stillHere(event, record, members);
  if (isLoss(event)) return stillGone(event, record, members);
  if (message !== undefined) return { event: message, leftOut: [] };
  return {
    refusal: event.startsWith("query:")
      ? "it was for a query, which nobody waits for any more"
      : "the payload of its event is not on record",
  };
}

function stillHere(
  kind: MemberEvent["kind"],
  { names }: RunRecord,
  members: readonly Member[],
): OnceMore {
  const wanted = new Set(names);
  const here = members.filter(({ name, status }) => status === "alive" && wanted.has(name));
  const found = new Set(here.map(({ name }) => name));
  if (here.length === 0) return { refusal: "none of its members is alive any more" };
  return { event: { kind, members: here }, leftOut: names.filter((name) => !found.has(name)) };
}

/** A member that is forgotten is told of as it was. */
function stillGone(
  kind: MemberEvent["kind"],
  { lost, names }: RunRecord,
  members: readonly Member[],
): OnceMore {
  const known = new Map(members.map((member) => [member.name, member]));
  const kept = new Map(lost.map((member) => [member.name, member]));
  const gone = names.flatMap((name) => {
    const member = known.get(name) ?? kept.get(name);
    return member === undefined || member.status === "alive" ? [] : [member];
  });
  const found = new Set(gone.map(({ name }) => name));
  if (gone.length === 0) return { refusal: "all of its members are back" };
  return { event: { kind, members: gone }, leftOut: names.filter((name) => !found.has(name)) };
}
