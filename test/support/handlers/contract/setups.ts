/** Generates handler set-ups as Serf's users write them, and models what their scripts do. */

import fc from "fast-check";
import { isSameHost } from "./trace.js";

const changes = "member-join,member-leave,member-failed";

/** Handlers that keep no list. Each is configured before or after those that do. */
const neighbours = {
  "slow-notifier": `${changes}=slow-notifier`,
  "hung-notifier": "*=hung-notifier",
  "failing-notifier": `${changes}=failing-notifier`,
  "join-notifier": "member-join=failing-join-notifier",
  state: "state=render",
};

const messageHandlers = [
  "retry:user:notify=failing-webhook",
  "user:fetch=slow-fetch",
  "user:switch=switch",
  "user=log",
  "user:deploy,query=background-deploy",
  "query=status",
  "query,user:fetch=slow-report",
];

export const setups = fc.record({
  hasPool: fc.boolean(),
  /** How the list is written. */
  writer: fc.constantFrom("append", "edit", "dispatch", "regenerate"),
  /** The reload ends the script, or is a later handler, or everything runs in the background. */
  reload: fc.constantFrom("inline", "inline", "separate", "background"),
  takes: fc.constantFrom(10, 10, 1_000, 1_000, 3_000, 3_000, 12_000),
  /** Which step fails during an outage. */
  trouble: fc.constantFrom("none", "none", "fails-first", "reload-fails", "fails-last"),
  retries: fc.constantFrom(false, false, true),
  /** Whether the balancer can see the proxy reload. */
  isProxyLocal: fc.boolean(),
  before: fc.shuffledSubarray(Object.keys(neighbours), { maxLength: 1 }),
  after: fc.shuffledSubarray(Object.keys(neighbours), { maxLength: 1 }),
  messages: fc.shuffledSubarray(messageHandlers, { maxLength: 4 }),
});

export function listHandlers({ after, before, messages, reload, retries, writer }): string[] {
  const writers = ["append", "edit"].includes(writer)
    ? ["member-join=add", "member-leave,member-failed=remove"]
    : ["*=update"];
  const handlers = [
    ...before.map((name) => neighbours[name]),
    ...writers.map((handler) => (retries ? `retry:${handler}` : handler)),
    ...(reload === "separate" ? [`${changes}=reload`] : []),
    ...after.map((name) => neighbours[name]),
    ...messages,
  ];
  return [...new Set(handlers)];
}

/** A list of servers, the proxy that loads it, and the scripts of one set-up. */
export class Site {
  /** The lines of the file, as `NAME ADDRESS`. */
  list = [];
  loaded = [];
  /** The last input of the state handler. */
  rendered;
  hasOutage = false;
  readonly #setup;

  constructor(setup) {
    this.#setup = setup;
  }

  /**
   * Starts a script, and returns a `FakeOutcome`. `members` are the lines on stdin, and `listMembers`
   * stands for `gossipd members`.
   */
  run(script, kind, members, listMembers, schedule) {
    const { hasOutage } = this;
    const { isProxyLocal, reload, takes, trouble } = this.#setup;
    const fails = (step) => hasOutage && trouble === step;
    const toResult = (isFailed) => (isFailed ? "failed" : "ok");
    if (script === "reload") {
      const onExit = (isOk) => isOk && this.#load();
      return { takes: 10, result: toResult(fails("reload-fails")), onExit };
    }
    if (script === "render") {
      const onExit = (isOk) => isOk && Object.assign(this, { rendered: members });
      return { takes: 100, result: toResult(fails("fails-first")), onExit };
    }
    if (!["add", "remove", "update"].includes(script)) return describeNeighbour(script, hasOutage);
    const write = this.#selectWrite(kind, members, listMembers);
    if (write === undefined) return { takes: 10 };
    const reloads = reload !== "separate" && !fails("reload-fails");
    const work = () => {
      this.list = write();
      if (reloads) this.#load();
    };
    if (reload === "background") {
      if (!fails("fails-first")) schedule(10 + takes, work);
      return { takes: 10, background: takes };
    }
    if (fails("fails-first")) return { takes: 10, result: "failed" };
    // Like HAProxy, the proxy rejects a list that has a server twice.
    const isRejected = reload === "inline" && (!reloads || hasDuplicates(write()));
    return {
      takes,
      result: toResult(isRejected || fails("fails-last")),
      reloads: isProxyLocal && reloads && !isRejected,
      onExit: work,
    };
  }

  #selectWrite(kind, members, listMembers) {
    const { writer } = this.#setup;
    const others = () => this.list.filter((line) => !members.some((it) => isSameHost(it, line)));
    if (writer === "regenerate") return listMembers;
    if (kind === "member-join")
      return () => [...(writer === "append" ? this.list : others()), ...members];
    return kind === "member-leave" || kind === "member-failed" ? others : undefined;
  }

  #load() {
    if (!hasDuplicates(this.list)) this.loaded = this.list.toSorted();
  }
}

function describeNeighbour(script, hasOutage) {
  if (script.startsWith("slow-")) return { takes: 3_000 };
  if (script.startsWith("hung-") && hasOutage) return { takes: 60_000, result: "timed out" };
  if (script.startsWith("failing-") && hasOutage) return { takes: 200, result: "failed" };
  if (script.startsWith("background-"))
    return { takes: 10, background: hasOutage ? 30_000 : 4_000 };
  return { takes: 10 };
}

function hasDuplicates(lines) {
  return new Set(lines.map((line) => line.split(" ")[0])).size < lines.length;
}
