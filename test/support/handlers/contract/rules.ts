/**
 * The contract of docs/reference/handlers.md, as checks of a trace. `checkRun` finds a run that
 * starts too early or with the wrong input, and `checkWaits` one that should have started by now.
 */

import { formatMember, type Trace } from "./trace.js";

const waitLimits = { departure: 2_000, join: 10_000 };
const backgroundLimit = 10_000;
const startLimit = 10_000;
const reloadPause = 300;

export function* checkRun(trace: Trace, run): Iterable<string> {
  const { script, type } = run;
  const checks = [checkLock];
  if (script && (type === "join" || type === "departure") && !run.isUndo)
    checks.push(checkOvertaking, checkAddressReuse, checkRepeat);
  if (script && run.message && !run.isRetry) checks.push(checkMessageOrder);
  if (script?.followsPool) checks.push(checkView, checkTurns, checkUndo, checkBackoff);
  for (const check of checks)
    for (const problem of check(trace, run))
      yield `${run.name} ${run.event.kind} ${run.lines} ${run.event.name ?? ""} ${problem}`;
}

export function* checkWaits(trace: Trace): Iterable<string> {
  // A group's pause can hold up any other, which has its own limit from the group's next run.
  const isPausing = trace.lastSuccessAt > trace.now() - reloadPause;
  if (trace.isStopped || (trace.hasPool && isPausing)) return;
  for (const script of trace.scripts.filter(({ group }) => !trace.findRunning(group))) {
    for (const type of ["departure", "join"])
      for (const server of trace.listOwed(script, type))
        if (!mayChangeWait(trace, script, type, server))
          yield `${script.name} is idle, but has not had the ${type} of ${server.line}`;
    for (const message of trace.messages)
      if (message.pending.includes(script) && !findMessageHold(trace, script, message, true))
        yield `${script.name} is idle, but has not had ${message.event.name} ${message.event.ltime}`;
  }
}

/** At the end, every departure that overtook an earlier handler has been repeated after it. */
export function* checkRepeats(trace: Trace): Iterable<string> {
  for (const { departure, isReturn, line, successor } of trace.servers.values()) {
    if (departure === undefined || isReturn || successor) continue;
    const runs = trace.scripts.map((script) => trace.listRuns(script, "departure", line));
    for (const [index, own] of runs.entries())
      for (const earlier of runs.slice(0, index).map((it) => it.find(({ isOk }) => isOk)))
        if (own.at(-1)?.at < earlier?.end)
          yield `${own[0].name} had ${line} only before ${earlier.name}`;
  }
}

function* checkLock(trace: Trace, { script }) {
  const other = script && trace.findRunning(script.group);
  if (other) yield `overlaps ${other.name}`;
}

function* checkOvertaking(trace: Trace, run) {
  const { isRetry, lines, script, type } = run;
  run.isReplacement = type === "join" && isReplacement(trace, run);
  for (const earlier of isRetry ? [] : trace.scripts.slice(0, script.index)) {
    const current = trace.findRunning(earlier.group);
    const isFirstAttempt = (line) => current && trace.listRuns(earlier, type, line)[0] === current;
    const owed = trace.listOwed(earlier, type).map(({ line }) => line);
    const overtaken = [...owed, ...lines.filter(isFirstAttempt)].filter(
      (line) => lines.includes(line) && !trace.servers.get(line)?.isReused,
    );
    if (overtaken.length === 0) continue;
    // A retry that ends at this instant may not have been reported to the dispatcher yet.
    const last = trace.runs.findLast((it) => it.script?.group === earlier.group);
    const wasRetrying = last?.isRetry && (last.end ?? trace.now()) === trace.now();
    const isAllowed =
      hasBeenSlow(trace, earlier.group, waitLimits[type]) ||
      (type === "departure" ? wasRetrying : run.isReplacement);
    if (!isAllowed || earlier.group === script.group) yield `overtakes ${earlier.name}`;
    if (current && trace.now() >= current.at + waitLimits[type]) current[`${type}Overtook`] = true;
  }
}

/** Whether a group has had a run that exceeded `limit`, and cannot be seen to have caught up since. */
function hasBeenSlow(trace: Trace, group, limit): boolean {
  let nextStart = trace.now();
  for (const run of trace.runs.filter(({ script }) => script?.group === group).reverse()) {
    const end = run.end ?? trace.now();
    const wasIdle = end + reloadPause < nextStart && !run.hasTimedOut;
    // An idle group can still be behind, because it waits for an earlier one.
    if (
      wasIdle &&
      !trace.runs.some(
        (it) => it.at <= end + reloadPause && (it.end ?? Infinity) > end && it !== run,
      )
    )
      return false;
    if (end - run.at >= limit) return true;
    nextStart = run.at;
  }
  return false;
}

function* checkAddressReuse(trace: Trace, { lines, script, type }) {
  if (type !== "join") return;
  for (const other of trace.listGroup(script.group))
    for (const { line, successor } of trace.listOwed(other, "departure"))
      if (
        successor &&
        !successor.isReturn &&
        successor.line !== line &&
        lines.includes(successor.line)
      )
        yield `passes the departure of ${line}`;
}

function* checkRepeat(trace: Trace, { isRetry, lines, origin, script, type }) {
  for (const line of isRetry ? [] : lines) {
    const server = trace.servers.get(line);
    const previous = trace.listRuns(script, type, line).filter((it) => !it.isRetry);
    if (server === undefined || server.isReused || previous.length === 0) continue;
    if (type === "join") yield `gets ${line} twice`;
    else if (server.successor?.departure !== undefined) continue;
    else if (server.successor) yield `repeats ${line}, which is back`;
    else if (origin.again) yield `would retry the repeat of ${line}`;
    else if (script.index === 0) yield `repeats ${line} without an earlier handler`;
  }
}

function mayChangeWait(trace: Trace, script, type, server): boolean {
  const holdsUp = (run) => {
    // An earlier handler can in turn wait for an earlier one than itself.
    if (!trace.listGroup(run.script?.group).some(({ index }) => index < script.index)) return false;
    const since = type === "join" ? Math.max(run.at, server.join) : run.at;
    return !run[`${type}Overtook`] && !run.joinOvertook && trace.now() < since + waitLimits[type];
  };
  // A join waits for a conflicting departure, but in a pool not for its retries.
  const mayConflict =
    type === "join" && server.isReused && (!trace.hasPool || trace.running.length > 0);
  return trace.running.some(holdsUp) || mayConflict;
}

function* checkMessageOrder(trace: Trace, { message, script }) {
  const hold = findMessageHold(trace, script, message, false);
  if (hold) yield `does not wait for ${hold}`;
}

/** Returns what a script has to wait for, or may wait for if `isOptional`, before a message. */
function findMessageHold(trace: Trace, script, message, isOptional): string | undefined {
  const { kind } = message.event;
  const older = trace.messages.slice(0, trace.messages.indexOf(message));
  const sameKind = older.filter(({ event }) => event.kind === kind);
  const earlier = message.pending.filter(({ index }) => index < script.index);
  if (kind === "query") {
    if (sameKind.some(({ pending }) => pending.includes(script))) return "an older query";
    const isFree = ({ group }) => (trace.findRunning(group)?.type ?? "query") === "query";
    // A script that is about to start something else is busy too.
    return earlier.find((it) => isFree(it) && (isOptional || trace.findRunning(it.group)))?.name;
  }
  if (earlier.length > 0) return earlier[0].name;
  if (trace.listStalled(sameKind).has(script)) return "a retry";
  const inProgress = sameKind.filter(
    ({ pending }, index) => !trace.listStalled(sameKind.slice(0, index)).has(pending[0]),
  );
  if (
    inProgress.some(
      ({ pending, takers }) =>
        pending.includes(script) || takers.every(({ name }) => name !== script.name),
    )
  )
    return "an older user event";
  const hasWork = ({ background, end }) =>
    trace.now() < end + Math.min(background, backgroundLimit);
  if (script.runs.some(hasWork)) return "its background work";
  if (!script.followsPool || trace.rotation !== undefined) return undefined;
  trace.firstMessageAt ??= message.at;
  return trace.now() < trace.firstMessageAt + startLimit ? "the pool to start" : undefined;
}

function* checkView(trace: Trace, { event, isRetry, script }) {
  const [seen, pool] = [event.rotation, event.pool].map((it) => it?.map(formatMember).sort());
  if (`${seen}` !== `${trace.rotation}`) yield `sees ${seen} instead of ${trace.rotation}`;
  const hasFailed = (it, line) => trace.listRuns(it, "join", line).at(-1)?.isOk === false;
  const witnesses = trace
    .listGroup(script.group)
    .filter((it) => (script.join ? it === script : it.join));
  for (const line of trace.rotation?.filter((it) => !pool?.includes(it)) ?? [])
    if (!witnesses.every((it) => hasFailed(it, line)) || !isRetry)
      yield `has a pool without ${line}`;
}

/** Whether a script of the group has added a server, or it is from before a restart or a reload. */
function isServing(trace: Trace, { group }, line): boolean {
  const { isReturn, join } = trace.servers.get(line);
  const hasAdded = (it) => it.since > join || trace.listRuns(it, "join", line).at(-1)?.isOk;
  return (
    isReturn ||
    trace.restored.has(line) ||
    trace.listGroup(group).some((it) => it.join && hasAdded(it))
  );
}

/** Whether a join may have gone first because its group had no server left. */
function isReplacement(trace: Trace, { lines, script }): boolean {
  const isSure = (line) => !trace.servers.get(line).isReturn && !trace.inherited.has(line);
  const earlierRuns = trace
    .listGroup(script.group)
    .flatMap((it) => lines.flatMap((line) => trace.listRuns(it, "join", line)));
  return (
    earlierRuns.some((it) => it.isReplacement) ||
    !trace.rotation.some((line) => isSure(line) && isServing(trace, script, line))
  );
}

function* checkTurns(trace: Trace, { isUndo, lines, origin, script, type }) {
  if (type !== "departure" || isUndo || !origin.again) return;
  const group = trace.listGroup(script.group);
  const waiting = group.flatMap((it) => trace.listOwed(it, "join")).filter((it) => !it.isReused);
  if (waiting.length > 0 && !trace.rotation.some((line) => isServing(trace, script, line)))
    yield `leaves the proxy empty before the join of ${waiting[0].line}`;
  // Only the first group's joins wait for nothing else.
  const previous = trace.runs.findLast((it) => it.script?.group === script.group);
  if (!group.every(({ index }) => index < group.length) || previous === undefined) return;
  const isNew = (line) => trace.servers.get(line)?.departure > previous.at;
  const passed = waiting.find(({ join }) => join < previous.at);
  if (passed && lines.every(isNew)) yield `passes the join of ${passed.line} a second time`;
}

function* checkUndo(trace: Trace, { isRetry, isUndo, lines, origin, script, type }) {
  const group = trace.listGroup(script.group);
  const joiners = group.filter(({ join }) => join);
  const getLast = (it, line) => trace.listRuns(it, "join", line).at(-1);
  const isAdded = (line) => joiners.every((it) => getLast(it, line)?.isOk);
  const added = (trace.rotation ?? []).filter(
    (it) => isAdded(it) || trace.servers.get(it).isReturn,
  ).length;
  const findProtection = (line) => {
    if (trace.inherited.has(line)) return "is from before a restart";
    if (getLast(joiners[0], line)?.isOk) return "the first join script has added";
    const attempts = joiners.flatMap((it) => trace.listRuns(it, "join", line));
    const isUp = joiners.some((it) => getLast(it, line)?.isOk) || attempts.some((it) => it.reloads);
    return trace.rotation.length === 1 && isUp ? "is the only server" : undefined;
  };
  const fresh = lines.filter((line) => trace.servers.get(line)?.isReturn === false);
  if (isUndo && lines.length > Math.max(1, added)) yield `undoes more than ${added} at once`;
  for (const line of isUndo ? fresh : [])
    if (findProtection(line)) yield `undoes ${line}, which ${findProtection(line)}`;
  if (type !== "join" || !isRetry || origin.attempt === 1 || script !== joiners[0]) return;
  if (script.since > 0 || !group.some((it) => it.departure)) return;
  for (const line of fresh.filter(
    (it) => !findProtection(it) && !joiners.some((other) => getLast(other, it)?.isOk),
  )) {
    const isUndone = (it) =>
      it.isUndo && it.lines.includes(line) && it.at >= getLast(script, line).end;
    if (!group.some(({ runs }) => runs.some(isUndone))) yield `repeats ${line} without an undo`;
  }
}

/** Checks the delay of a departure that is the only change at which its script has ever failed. */
function* checkBackoff(trace: Trace, { draining, isRetry, isUndo, lines, script, type }) {
  const failures = script.runs.filter(({ isOk }) => !isOk);
  const isAlone = failures.every(
    (it) => it.type === type && it.origin.again && `${it.lines}` === lines[0],
  );
  if (type !== "departure" || !isRetry || isUndo || !isAlone || trace.reloadedAt >= 0) return;
  if (trace.servers.get(lines[0])?.isReturn !== false) return;
  const isAwaited = draining.has(lines[0].split(" ")[0]);
  const due =
    failures.at(-1).end + Math.min(1_000 * 2 ** (failures.length - 1), isAwaited ? 5_000 : 30_000);
  const wasBusy = trace.runs.some(
    (it) => it.script?.group === script.group && it.end + reloadPause > due,
  );
  if (trace.now() < due) yield `is retried ${due - trace.now()} ms early`;
  if (trace.now() > due && !wasBusy) yield `is retried ${trace.now() - due} ms late`;
}
