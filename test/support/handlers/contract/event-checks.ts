/**
 * What the author of a script relies on, mostly because Serf behaves so. The checks read the runs of
 * one agent afterwards, and yield a description of every violation. No limitation excuses these.
 */

import { groupBy } from "../../../../src/base/collections.ts";
import { formatLine, formatLines, type Server } from "./cluster.ts";
import { listTakers, writerScripts } from "./setups.ts";
import { isDeparture } from "./site.ts";
import type { AgentLife, Run, World } from "./world.ts";

export function* checkEvents(world: World): Iterable<string> {
  for (const life of world.lives) {
    for (const runs of groupByProgram(life)) {
      yield* checkNoOverlap(runs);
      yield* checkNoUpdateAfterDeparture(runs);
      if (!world.setup.hasPool) yield* checkJoinsFollowDepartures(runs, world);
    }
    yield* checkNoFalseDeparture(life, world);
    yield* checkOneReplacement(life, world);
    yield* checkMemberList(life);
    yield* checkUserEventOrder(life);
  }
  // The earlier agents have dropped what was queued when they stopped.
  yield* checkMessagesArrive(world.lives.at(-1), world);
}

/** Groups the runs by script. A join script and its leave script count as one program. */
function groupByProgram({ runs }: AgentLife): Iterable<readonly Run[]> {
  // This handler misses events while a reload has removed it.
  const permanent = runs.filter(({ script }) => script !== "extra");
  return groupBy(permanent, ({ script }) =>
    writerScripts.includes(script) ? "writer" : script,
  ).values();
}

/** Scripts edit their files without a lock. */
function* checkNoOverlap(runs: readonly Run[]): Iterable<string> {
  for (const [index, run] of runs.slice(1).entries()) {
    const { endedAt = Number.POSITIVE_INFINITY, script } = runs[index];
    if (run.startedAt < endedAt) yield `${describe(run)} overlaps ${script}`;
  }
}

/** A script that writes a member's line on an update would bring the member back. */
function* checkNoUpdateAfterDeparture(runs: readonly Run[]): Iterable<string> {
  const departed = new Set<string>();
  for (const run of runs) {
    for (const line of run.members.map(formatLine)) {
      if (isDeparture(run.event)) departed.add(line);
      if (run.event.kind === "member-join") departed.delete(line);
      if (run.event.kind === "member-update" && departed.has(line))
        yield `${describe(run)} gets an update of ${line} after its departure`;
    }
  }
}

/**
 * A script that records the only database would delete the replacement of one that has left. This is
 * about the first attempt: the retries of one member must not hold up the others.
 */
function* checkJoinsFollowDepartures(runs: readonly Run[], { cluster }: World): Iterable<string> {
  const joined = new Set<Server>();
  const departed = new Set<Server>();
  const retriedNames = new Set<string>();
  for (const run of runs) {
    for (const server of run.members.map((member) => cluster.findServer(member))) {
      if (run.event.kind === "member-join") joined.add(server);
      if (!isDeparture(run.event) || departed.has(server)) continue;
      departed.add(server);
      const { name } = server.member;
      const wasBehindRetry = !joined.has(server) && retriedNames.has(name);
      if (!run.isOk) retriedNames.add(name);
      if (wasBehindRetry) continue;
      const later = [...joined].find(({ startedAt }) => startedAt > server.stoppedAt);
      if (later !== undefined)
        yield `${describe(run)} gets the departure of ${name} after the later join of ${later.member.name}`;
    }
  }
}

/** A script removes a server that has never left only as the undo of a failed join in its own group. */
function* checkNoFalseDeparture({ runs }: AgentLife, { cluster, setup }: World): Iterable<string> {
  const getGroup = (script: string): string =>
    ["add", "remove", "failing-join-notifier"].includes(script) ? "partial" : script;
  const failedJoins = new Set<string>();
  for (const run of runs) {
    for (const member of run.members) {
      const key = `${getGroup(run.script)} ${formatLine(member)}`;
      if (run.event.kind === "member-join" && run.isOk === false) failedJoins.add(key);
      if (!isDeparture(run.event) || (setup.hasPool && failedJoins.has(key))) continue;
      if (!cluster.findServer(member).departures.some((time) => time <= run.startedAt))
        yield `${describe(run)} gets a departure of ${member.name}, which has never left`;
    }
  }
}

/** Unless it passes the writer, a separate reload gets each departure at most once. */
export function* checkNoRepeatedDeparture({ cluster, runs }: World): Iterable<string> {
  const departed = runs
    .filter(({ event, script }) => script === "reload" && isDeparture(event))
    .flatMap(({ members }) => members);
  // A pool's departure has the member as the script last saw it, which can be an earlier life.
  for (const [name, { length }] of groupBy(departed, (member) => member.name)) {
    const lives = cluster.servers.filter(({ member }) => member.name === name);
    const count = lives.flatMap(({ departures }) => departures).length;
    if (length > count) yield `reload gets ${length} departures of ${name} instead of ${count}`;
  }
}

/** `member-failed=replace` launches a server each time, so it must run at most once for each failure. */
function* checkOneReplacement({ runs }: AgentLife, { cluster }: World): Iterable<string> {
  const replaced = runs
    .filter(({ script }) => script === "replace")
    .flatMap(({ members }) => members);
  for (const [name, { length }] of groupBy(replaced, (member) => member.name)) {
    const failures = cluster.servers.filter(
      ({ member }) => member.name === name && member.status === "failed",
    );
    if (length > failures.length)
      yield `${failures.length} failures of ${name} launch ${length} replacements`;
  }
}

/** A pool's script that asks for the members sees the rotation, whatever has failed. */
function* checkMemberList({ runs }: AgentLife): Iterable<string> {
  for (const run of runs) {
    if (run.event.rotation === undefined) continue;
    const seen = formatLines(run.event.rotation).join();
    if (seen !== formatLines(run.rotation).join())
      yield `${describe(run)} sees the members [${seen}]`;
  }
}

/** A script gets user events in order, and the handlers of one event run one after the other. */
function* checkUserEventOrder({ runs }: AgentLife): Iterable<string> {
  const userRuns = runs.filter(({ event }) => event.kind === "user");
  for (const [index, run] of userRuns.entries()) {
    for (const { endedAt, event, script } of userRuns.slice(0, index)) {
      if (script === run.script && event.ltime > run.event.ltime)
        yield `${describe(run)} gets an older user event`;
      if (event.ltime === run.event.ltime && endedAt > run.startedAt)
        yield `${describe(run)} does not wait for ${script}`;
    }
  }
}

/** Every handler gets each of its user events and queries, and again only after it has failed. */
function* checkMessagesArrive({ messages, runs }: AgentLife, { setup }: World): Iterable<string> {
  for (const { kind, ltime, name } of messages) {
    const own = runs.filter(({ event, script }) => event.ltime === ltime && script !== "extra");
    const runsByScript = groupBy(own, ({ script }) => script);
    for (const [script, attempts] of runsByScript)
      if (attempts.slice(0, -1).some(({ isOk }) => isOk))
        yield `${script} gets ${kind} ${name} twice`;
    // A query has a deadline, so it skips ahead of a script that is busy.
    const format = (scripts: string[]) => (kind === "query" ? scripts.sort() : scripts).join();
    const actual = format([...runsByScript.keys()]);
    const expected = format(listTakers(setup, `${kind}:${name}`));
    if (actual !== expected) yield `${kind} ${name} runs [${actual}] instead of [${expected}]`;
  }
}

function describe({ script, startedAt }: Run): string {
  return `${script} at ${startedAt}`;
}
