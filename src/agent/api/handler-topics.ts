import { OperatorError } from "../../base/errors.js";
import { getProgramName } from "../../base/shell-words.js";
import type { Millis } from "../../base/units.js";
import type { EventHub } from "../../handlers/dispatch/event-hub.js";
import type { ConfiguredScript } from "../../handlers/dispatch/handler-spec.js";
import type { HandlerHost } from "../../handlers/dispatch/script-runner.js";
import type { HandlerJournal } from "../../handlers/journal/handler-journal.js";
import { eventForRerun, type RunRecord, toHandlerRun } from "../../handlers/journal/run-record.js";
import { formatIsoTime } from "../../observe/chronicle.js";
import { maxListedNodes } from "../../observe/deed.js";
import type { HandlerState, RerunResult, RunResult } from "../../observe/handler-run.js";
import type { Topics } from "../../observe/topics.js";
import { raceTimeout } from "../../system/timers.js";
import { now } from "../net/driver.js";
import type { TopicAnswers } from "../queries/insight.js";

type Subject = { readonly hub: EventHub } & Pick<HandlerHost, "members">;
type LogAsk = Partial<Topics["handlers-log"]["ask"]>;
type RerunAsk = Partial<Topics["handlers-rerun"]["ask"]>;

/** Maximum time for which a rerun request waits for the run to finish. */
const longestWait: Millis = 60_000;

/**
 * Registers the `handlers`, `handlers-log` and `handlers-rerun` topics. Returns a function that
 * reports the state of each handler in configuration order.
 */
export function answerAboutHandlers(topics: TopicAnswers, of: Subject): () => HandlerState[] {
  const { journal } = of.hub;
  const states = (): HandlerState[] => of.hub.scripts().map((script) => handlerState(of, script));
  topics.on("handlers", () => ({ handlers: states(), journal: journal.path }));
  topics.on("handlers-log", (ask) => ({ runs: chosenRuns(journal, ask).map(toHandlerRun) }));
  topics.on("handlers-rerun", (ask) => rerun(of, ask));
  return states;
}

function handlerState({ hub, members }: Subject, configured: ConfiguredScript): HandlerState {
  const { filters, coversAllMemberEvents, kind, retries, script } = configured;
  const { journal } = hub;
  const { backoff, waiting } = hub.getQueueStatus(configured);
  const { counts, times } = journal.getStats(configured);
  const runs = journal.getHandlerRuns(configured);
  const running = runs.findLast(({ end }) => end === undefined);
  const last = runs.findLast(({ end }) => end !== undefined);
  const success = journal.lastSuccess(configured);
  const isQuiet = waiting === 0 && running === undefined && backoff === undefined;
  return {
    script: journal.redactScript(script),
    filters,
    kind,
    retries,
    running: running === undefined ? null : toHandlerRun(running),
    waiting,
    resting: backoff
      ? { attempt: backoff.attempt, until: formatIsoTime(Date.now() + backoff.until - now()) }
      : null,
    counts: { ...counts },
    times: structuredClone(times),
    lastRun: last === undefined ? null : toHandlerRun(last),
    lastSuccessAt: success === undefined ? null : formatIsoTime(success),
    seen: coversAllMemberEvents
      ? journal.getSeenMembers(script, isQuiet ? members() : undefined)
      : null,
  };
}

function chosenRuns(journal: HandlerJournal, ask: LogAsk): readonly RunRecord[] {
  const { id, limit = Number.POSITIVE_INFINITY, node, results, script } = ask;
  const { within: age = Number.POSITIVE_INFINITY } = ask;
  refuseUnless(id === undefined || typeof id === "number", "id is no number");
  refuseUnless(typeof limit === "number" && limit >= 0, "limit is no number");
  refuseUnless(typeof age === "number", "within is no number of milliseconds");
  refuseUnless(node === undefined || typeof node === "string", "node is no name");
  refuseUnless(script === undefined || typeof script === "string", "script is no text");
  refuseUnless(results === undefined || Array.isArray(results), "results is no list");
  const since = Date.now() - age;
  const wanted = results === undefined ? undefined : new Set<RunResult>(results);
  const chosen = runsCalled(journal, script).filter(
    (run) =>
      (id === undefined || run.id === id) &&
      (node === undefined || run.names.includes(node)) &&
      (wanted === undefined || wanted.has(run.end?.result ?? "running")) &&
      run.startedAt >= since,
  );
  return chosen.slice(Math.max(0, chosen.length - limit));
}

async function rerun({ hub, members }: Subject, ask: RerunAsk): Promise<RerunResult> {
  const { wait = 0 } = ask;
  refuseUnless(typeof wait === "number" && wait >= 0, "wait is no number of milliseconds");
  const record = meantRun(hub, ask);
  const handler = hub.scripts().find((one) => hub.journal.getHandlerRuns(one).includes(record));
  refuseUnless(handler !== undefined, `'${record.script}' is no handler of this agent any more`);
  const event = handler.kind === "state" ? undefined : eventForRerun(record, members() ?? []);
  if (event !== undefined && "refusal" in event) {
    throw new OperatorError(`run ${record.id} cannot be run again: ${event.refusal}`);
  }
  const run =
    event === undefined
      ? hub.stateHandlers.rerun(handler.script)
      : hub.rerun(handler.script, { event, cause: "rerun", originalRunId: record.id });
  // A rerun that cannot be queued rejects immediately. A slow one keeps running after the wait
  // expires.
  const id = await raceTimeout(Math.min(wait, longestWait), run);
  const ended = id === undefined ? undefined : hub.journal.getRun(id);
  const told = new Set(event && "members" in event ? event.members.map(({ name }) => name) : []);
  return {
    script: record.script,
    event: record.event,
    nodes: [...told].slice(0, maxListedNodes),
    count: told.size,
    leftOut: event ? record.names.filter((name) => !told.has(name)).slice(0, maxListedNodes) : [],
    run: ended === undefined ? null : toHandlerRun(ended),
  };
}

/**
 * Finds the run to repeat: the one with the given ID, or else the last failed run, or else the last
 * run of the named script.
 */
function meantRun(hub: EventHub, { id, script }: RerunAsk): RunRecord {
  const { journal } = hub;
  if (id !== undefined) {
    refuseUnless(typeof id === "number", "id is no number");
    const run = journal.getRun(id);
    refuseUnless(run !== undefined, `there is no run ${id} on record`);
    return run;
  }
  refuseUnless(script === undefined || typeof script === "string", "script is no text");
  const ofConfigured = new Set(hub.scripts().flatMap((one) => journal.getHandlerRuns(one)));
  const ended = runsCalled(journal, script).filter(({ end }) => end !== undefined);
  const failed = ended.findLast((run) => run.end?.result !== "ok" && ofConfigured.has(run));
  refuseUnless(failed !== undefined || script !== undefined, "no run on record has failed");
  const run = failed ?? ended.at(-1);
  refuseUnless(run !== undefined, `no run of '${script}' is on record`);
  return run;
}

/**
 * Returns the runs whose command line equals `script`, falling back to a match on the program name,
 * which is all that the HTTP API exposes. Returns all runs if `script` is undefined.
 */
function runsCalled(journal: HandlerJournal, script: string | undefined): readonly RunRecord[] {
  if (script === undefined) return journal.runs();
  const name = journal.redactScript(script);
  const same = journal.runs().filter((run) => run.script === name);
  return same.length > 0
    ? same
    : journal.runs().filter((run) => getProgramName(run.script) === script);
}

function refuseUnless(isRight: boolean, fault: string): asserts isRight {
  if (!isRight) throw new OperatorError(fault);
}
