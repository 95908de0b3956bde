import { isSameAddress } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { OperatorError } from "../../base/errors.ts";
import { getProgramName } from "../../base/text/shell-words.ts";
import type { Millis } from "../../base/units.ts";
import type { EventHub } from "../../handlers/dispatch/event-hub.ts";
import type { ConfiguredScript } from "../../handlers/dispatch/handler-spec.ts";
import type { HandlerDeps } from "../../handlers/dispatch/script-runner.ts";
import type { HandlerJournal } from "../../handlers/journal/handler-journal.ts";
import {
  isDepartureEvent,
  type RunRecord,
  rebuildEventForRerun,
  toHandlerRun,
} from "../../handlers/journal/run-record.ts";
import { maxMemberNamesPerEvent } from "../../observe/agent-event.ts";
import { formatIsoTime } from "../../observe/event-history.ts";
import type { HandlerRerunResult, HandlerStatus } from "../../observe/handler-run.ts";
import type { IntrospectionMethods } from "../../observe/introspection-methods.ts";
import type { SerfEvent } from "../../serf/events.ts";
import { raceTimeout } from "../../system/timers.ts";
import { monotonicNow } from "../net/sockets/driver.ts";
import type { IntrospectionRouter } from "../queries/introspection.ts";

type HandlerTopicDeps = { readonly hub: EventHub } & Pick<HandlerDeps, "members">;
type LogParams = IntrospectionMethods["handlers-log"]["ask"];
type RerunParams = IntrospectionMethods["handlers-rerun"]["ask"];

/** Maximum time for which a rerun request waits for the run to finish. */
const maxRerunWait: Millis = 60_000;

/**
 * Registers the `handlers`, `handlers-log` and `handlers-rerun` introspection methods. Returns a
 * function that reports the state of each handler in configuration order.
 */
export function registerHandlerIntrospectionMethods(
  methods: IntrospectionRouter,
  deps: HandlerTopicDeps,
): () => HandlerStatus[] {
  const { journal } = deps.hub;
  const states = (): HandlerStatus[] =>
    deps.hub.scripts().map((script) => getHandlerState(deps, script));
  methods.on("handlers", () => ({ handlers: states(), journal: journal.path }));
  methods.on("handlers-log", (params) => ({ runs: selectRuns(journal, params).map(toHandlerRun) }));
  methods.on("handlers-rerun", (params) => rerun(deps, params));
  return states;
}

/** Returns the members that a script's events describe: the pool's rotation, or the member list. */
function listMembersFor(
  { hub, members }: HandlerTopicDeps,
  script: ConfiguredScript,
): readonly Member[] | undefined {
  return hub.getQueueStatus(script).appliesPool ? hub.pool?.rotation.members : members();
}

function getHandlerState(deps: HandlerTopicDeps, configured: ConfiguredScript): HandlerStatus {
  const { hub } = deps;
  const { filters, coversAllMemberEvents, kind, retries, script } = configured;
  const { journal } = hub;
  const { appliesPool, backoff, failedRunId, waiting } = hub.getQueueStatus(configured);
  const { counts, times } = journal.getStats(configured);
  const runs = journal.getHandlerRuns(configured);
  const running = runs.findLast(({ end }) => end === undefined);
  const last = runs.findLast(({ end }) => end !== undefined);
  const retried = failedRunId === undefined ? undefined : journal.getRun(failedRunId);
  const success = journal.lastSuccess(configured);
  const isIdle = waiting === 0 && running === undefined && backoff === undefined;
  return {
    script: journal.redactScript(script),
    filters,
    kind,
    retries: retries || appliesPool,
    running: running === undefined ? null : toHandlerRun(running),
    waiting,
    resting: backoff
      ? {
          attempt: backoff.attempt,
          until: formatIsoTime(Date.now() + backoff.until - monotonicNow()),
        }
      : null,
    counts: { ...counts },
    times: structuredClone(times),
    lastRun: last === undefined ? null : toHandlerRun(last),
    ...(retried && { retriedRun: toHandlerRun(retried) }),
    lastSuccessAt: success === undefined ? null : formatIsoTime(success),
    seen: coversAllMemberEvents
      ? journal.getSeenMembers(script, isIdle ? listMembersFor(deps, configured) : undefined)
      : null,
  };
}

function selectRuns(journal: HandlerJournal, params: LogParams): readonly RunRecord[] {
  const { id, limit = Number.POSITIVE_INFINITY, node, results, script } = params;
  const { within: age = Number.POSITIVE_INFINITY } = params;
  const since = Date.now() - age;
  const matching = findRunsByScript(journal, script).filter(
    (run) =>
      (id === undefined || run.id === id) &&
      (node === undefined || run.names.includes(node)) &&
      (results === undefined || results.includes(run.end?.result ?? "running")) &&
      run.startedAt >= since,
  );
  return matching.slice(Math.max(0, matching.length - limit));
}

async function rerun(deps: HandlerTopicDeps, params: RerunParams): Promise<HandlerRerunResult> {
  const { hub } = deps;
  const { wait = 0 } = params;
  const record = findRunToRepeat(hub, params);
  const handler = hub
    .scripts()
    .find((script) => hub.journal.getHandlerRuns(script).includes(record));
  ensure(handler !== undefined, `handler '${record.script}' is no longer configured on this agent`);
  const members = listMembersFor(deps, handler) ?? [];
  const event = handler.kind === "state" ? undefined : rebuildEventForRerun(record, members);
  if (event !== undefined && "refusal" in event) {
    throw new OperatorError(`cannot rerun handler run ${record.id}: ${event.refusal}`);
  }
  const successor = event && findSuccessor(event, members);
  ensure(
    successor === undefined,
    `cannot rerun handler run ${record.id}: ${successor?.name} now has the address of a departed member, and the script could remove it`,
  );
  const run = hub.rerun(handler.script, record.id, event);
  // If the rerun cannot be queued, the request fails immediately. If the script outlasts the wait,
  // the request returns and the script keeps running.
  const id = await raceTimeout(Math.min(wait, maxRerunWait), run);
  const finished = id === undefined ? undefined : hub.journal.getRun(id);
  const delivered = new Set(
    event && "members" in event ? event.members.map(({ name }) => name) : [],
  );
  return {
    script: record.script,
    event: record.event,
    nodes: [...delivered].slice(0, maxMemberNamesPerEvent),
    count: delivered.size,
    leftOut: event
      ? record.names.filter((name) => !delivered.has(name)).slice(0, maxMemberNamesPerEvent)
      : [],
    run: finished === undefined ? null : toHandlerRun(finished),
  };
}

/**
 * Finds the run to repeat: the one with the given ID, or else the last failed run, or else the last
 * run of the named script.
 */
function findRunToRepeat(hub: EventHub, { id, script }: RerunParams): RunRecord {
  const { journal } = hub;
  if (id !== undefined) {
    const run = journal.getRun(id);
    ensure(run !== undefined, `run ${id} not found in the handler journal`);
    return run;
  }
  const configuredRuns = new Set(
    hub.scripts().flatMap((handler) => journal.getHandlerRuns(handler)),
  );
  const finished = findRunsByScript(journal, script).filter(({ end }) => end !== undefined);
  const failed = finished.findLast((run) => run.end?.result !== "ok" && configuredRuns.has(run));
  ensure(
    failed !== undefined || script !== undefined,
    "no failed runs found in the handler journal",
  );
  const run = failed ?? finished.at(-1);
  ensure(run !== undefined, `no runs of '${script}' found in the handler journal`);
  return run;
}

/**
 * Returns the runs whose command line equals `script`, falling back to a match on the name that the
 * HTTP API exposes or on the program name. Returns all runs if `script` is undefined.
 */
function findRunsByScript(
  journal: HandlerJournal,
  script: string | undefined,
): readonly RunRecord[] {
  if (script === undefined) return journal.runs();
  const name = journal.redactScript(script);
  const exact = journal.runs().filter((run) => run.script === name);
  return exact.length > 0
    ? exact
    : journal
        .runs()
        .filter((run) =>
          [journal.getPublicName(run.script), getProgramName(run.script)].includes(script),
        );
}

function ensure(condition: boolean, message: string): asserts condition {
  if (!condition) throw new OperatorError(message);
}

/** Finds an alive member at the address of a member whose departure the event reports. */
function findSuccessor(event: SerfEvent, members: readonly Member[]): Member | undefined {
  const departed = "members" in event && isDepartureEvent(event.kind) ? event.members : [];
  // Members that share an IP address are alive side by side, so only the same port is a successor.
  return members.find(
    ({ address, status }) =>
      status === "alive" && departed.some((member) => isSameAddress(member.address, address)),
  );
}
