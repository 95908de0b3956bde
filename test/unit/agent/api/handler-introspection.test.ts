import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { registerHandlerIntrospectionMethods } from "../../../../src/agent/api/handler-introspection.ts";
import { IntrospectionRouter } from "../../../../src/agent/queries/introspection.ts";
import type { Member } from "../../../../src/base/cluster/member.ts";
import { HandlerJournal } from "../../../../src/handlers/journal/handler-journal.ts";
import type { HandlerStatus } from "../../../../src/observe/handler-run.ts";
import type {
  IntrospectionMethodName,
  IntrospectionMethods,
} from "../../../../src/observe/introspection-methods.ts";
import {
  createRecordingLog,
  memberEvent,
  query,
  userEvent,
} from "../../../support/handlers/handler-events.ts";
import { createTestHub } from "../../../support/handlers/handler-scripts.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { tempDir } from "../../../support/temp-dir.ts";

interface TopicOptions {
  readonly hasPool?: boolean;
  readonly path?: string;
  readonly view?: readonly Member[];
}

/** Creates a hub that runs real scripts, with the handler methods registered. */
function setUpTopics(
  handlers: readonly string[],
  { hasPool = false, path, view = [] }: TopicOptions = {},
) {
  let members: readonly Member[] | undefined = view;
  const now = (): number => performance.now();
  const journal = new HandlerJournal({
    log: createRecordingLog(),
    now,
    wallClock: () => Date.now(),
    path,
  });
  const fixture = createTestHub(handlers, { hasPool, journal, members: () => members });
  const methods = new IntrospectionRouter();
  registerHandlerIntrospectionMethods(methods, { hub: fixture.hub, members: () => members });
  return {
    ...fixture,
    journal,
    setMembers: (...current: Member[]) => {
      members = current;
      fixture.hub.onMembersChanged();
    },
    clearMembers: () => {
      members = undefined;
    },
    request: async <Name extends IntrospectionMethodName>(
      topic: Name,
      params: IntrospectionMethods[Name]["ask"],
    ): Promise<IntrospectionMethods[Name]["answer"]> =>
      (await methods.dispatch(topic, params)) as IntrospectionMethods[Name]["answer"],
  };
}

const joined = (...names: string[]) =>
  memberEvent("member-join", ...names.map((name) => createMember(name)));
const failedMember = (name: string) =>
  createMember(name, { port: 7947, status: "failed", tags: { role: "web" } });

test("reports each handler's script, filters, counters and the members from its delivered events", async () => {
  const { request, hub, waitForRuns } = setUpTopics(
    [
      "member-join,member-leave,member-failed=cat >/dev/null",
      "user:deploy=exit 3",
      "state+json:role=web=cat >/dev/null",
    ],
    { view: [createMember("x"), createMember("y")] },
  );
  hub.dispatch(joined("x", "z"));
  hub.dispatch(userEvent("deploy"));
  hub.onMembersChanged();
  await waitForRuns(3);
  const { handlers, journal } = await request("handlers", {});
  expect(journal).toBeNull();
  const summarize = (state: HandlerStatus) => ({
    ...state,
    times: undefined,
    lastSuccessAt: state.lastSuccessAt !== null,
    lastRun: state.lastRun?.result,
  });
  const idle = { running: null, waiting: 0, resting: null, times: undefined };
  const counts = { runs: 1, failures: 0, timeouts: 0, retries: 0, givenUp: 0 };
  expect(handlers.map(summarize)).toEqual([
    {
      ...idle,
      script: "cat >/dev/null",
      filters: ["member-join", "member-leave", "member-failed"],
      kind: "event",
      retries: false,
      counts: expect.objectContaining({ failures: 0 }),
      lastRun: "ok",
      lastSuccessAt: true,
      seen: { present: 2, gone: ["z"], unknown: ["y"] },
    },
    {
      ...idle,
      script: "exit 3",
      filters: ["user:deploy"],
      kind: "event",
      retries: false,
      counts: { ...counts, failures: 1 },
      lastRun: "failed",
      lastSuccessAt: false,
      seen: null,
    },
    {
      ...idle,
      script: "cat >/dev/null",
      filters: ["state+json:role=web"],
      kind: "state",
      retries: true,
      counts: expect.objectContaining({ failures: 0 }),
      lastRun: "ok",
      lastSuccessAt: true,
      seen: null,
    },
  ]);
});

test("filters the run log by ID, script, member, result, age and limit", async () => {
  const { request, hub, waitForRuns } = setUpTopics(["member-join=true", "user=exit 1"]);
  hub.dispatch(joined("x"));
  hub.dispatch(userEvent("a"));
  await waitForRuns(2);
  hub.dispatch(joined("y"));
  await waitForRuns(3);
  const findRuns = async (filter: IntrospectionMethods["handlers-log"]["ask"]) =>
    (await request("handlers-log", filter)).runs.map(
      ({ event, nodes }) => `${event} ${nodes.join()}`,
    );
  expect(await findRuns({})).toHaveLength(3);
  expect(await findRuns({ script: "exit 1" })).toEqual(["user:a "]);
  expect(await findRuns({ node: "y" })).toEqual(["member-join y"]);
  expect(await findRuns({ results: ["failed", "timed out"] })).toEqual(["user:a "]);
  expect(await findRuns({ script: "true", limit: 1 })).toEqual(["member-join y"]);
  expect(await findRuns({ limit: 0 })).toEqual([]);
  expect(await findRuns({ within: -1 })).toEqual([]);
  expect(await findRuns({ id: 99 })).toEqual([]);
  const invalid = { node: 1 } as unknown as IntrospectionMethods["handlers-log"]["ask"];
  await expect(request("handlers-log", invalid)).rejects.toThrow('"node" must be a string');
});

describe("handlers-rerun", () => {
  const script = "cat >>$DIR/in; test -e $DIR/fixed";

  test("reruns the last failed join with the current data of members that are still alive", async () => {
    const { request, dir, hub, waitForRuns, setMembers, readOutput } = setUpTopics([
      `member-join=${script}`,
    ]);
    hub.dispatch(joined("x", "y"));
    await waitForRuns(1);
    writeFileSync(join(dir, "fixed"), "");
    setMembers(createMember("x", { ip: "10.0.0.9" }), failedMember("y"), createMember("z"));
    const rerun = await request("handlers-rerun", { wait: 10_000 });
    expect(rerun).toMatchObject({
      script,
      event: "member-join",
      nodes: ["x"],
      leftOut: ["y"],
      run: { result: "ok", cause: "rerun", attempt: 1 },
    });
    expect(readOutput("in").split("\n").at(-2)).toBe("x\t10.0.0.9\t\t");
    await expect(request("handlers-rerun", {})).resolves.toMatchObject({ run: null });
  });

  test("reruns a member-failed event with the recorded data of reaped members", async () => {
    const { request, hub, waitForRuns, setMembers, readOutput } = setUpTopics([
      `member-failed=${script}`,
    ]);
    hub.dispatch(memberEvent("member-failed", failedMember("x"), failedMember("y")));
    await waitForRuns(1);
    setMembers(createMember("y"));
    expect(await request("handlers-rerun", { script, wait: 10_000 })).toMatchObject({
      nodes: ["x"],
      leftOut: ["y"],
      run: { result: "failed" },
    });
    expect(readOutput("in").split("\n").at(-2)).toBe("x\t127.0.0.1\tweb\trole=web");
  });

  test("explains why a run cannot be rerun", async () => {
    const { request, hub, waitForRuns, setMembers } = setUpTopics([
      "member-join,query,user=exit 1",
      "user:good=true",
    ]);
    await expect(request("handlers-rerun", {})).rejects.toThrow(
      "no failed runs found in the handler journal",
    );
    await expect(request("handlers-rerun", { id: 9 })).rejects.toThrow(
      "run 9 not found in the handler journal",
    );
    await expect(request("handlers-rerun", { script: "x" })).rejects.toThrow(
      "no runs of 'x' found in the handler journal",
    );
    hub.dispatch(query("load"));
    await waitForRuns(1);
    await expect(request("handlers-rerun", {})).rejects.toThrow(
      "cannot rerun handler run 1: queries cannot be replayed",
    );
    hub.dispatch(joined("x"));
    await waitForRuns(2);
    setMembers();
    await expect(request("handlers-rerun", {})).rejects.toThrow(
      "none of the members in the event are still alive",
    );
    hub.setHandlers([]);
    await expect(request("handlers-rerun", { id: 2 })).rejects.toThrow(
      "handler 'exit 1' is no longer configured on this agent",
    );
  });

  test("reruns a state handler with the current member list", async () => {
    const { request, setMembers, readOutput } = setUpTopics(["state=cat >>$DIR/in"]);
    setMembers(createMember("x"));
    const run = await eventually("a run", async () => {
      const { handlers } = await request("handlers", {});
      return handlers[0]?.lastRun ?? undefined;
    });
    expect(run).toMatchObject({ event: "state", nodes: ["x"] });
    expect(await request("handlers-rerun", { id: run.id, wait: 10_000 })).toMatchObject({
      run: { result: "ok", cause: "rerun", nodes: ["x"] },
    });
    expect(readOutput("in")).toBe("x\t127.0.0.1\t\t\n".repeat(2));
  });
});

describe("handler retry state", () => {
  test("retries until the script succeeds and reports the next attempt during backoff", async () => {
    const { request, hub, log, advance, waitForRuns } = setUpTopics([
      "retry:member-join=cat >/dev/null; echo x >>$DIR/n; test $(wc -l <$DIR/n) = 3",
    ]);
    hub.dispatch(joined("x"));
    const state = async () => (await request("handlers", {})).handlers[0];
    await waitForRuns(1);
    expect((await state())?.resting?.attempt).toBe(2);
    await advance(1_000);
    await waitForRuns(2);
    await advance(1_999);
    expect((await state())?.resting?.attempt).toBe(3);
    await advance(1);
    await waitForRuns(3);
    const attempts = (await request("handlers-log", {})).runs.map(({ attempt, cause, result }) => [
      attempt,
      cause,
      result,
    ]);
    expect(attempts).toEqual([
      [1, "event", "failed"],
      [2, "retry", "failed"],
      [3, "retry", "ok"],
    ]);
    expect(await state()).toMatchObject({ counts: { retries: 2, givenUp: 0 }, waiting: 0 });
    expect(log.lines.filter((line) => line.startsWith("WARN"))[0]).toContain(
      "handler failed; retrying",
    );
  });
});

describe("handler crash recovery", () => {
  const script = "cat >>$DIR/in";
  /**
   * Writes the journal that an agent leaves behind if it is killed while handling `event`. Returns
   * its path.
   */
  async function writeCrashedJournal(event: ReturnType<typeof memberEvent>) {
    const path = join(tempDir(), "journal");
    const now = (): number => 0;
    const journal = new HandlerJournal({ log: createRecordingLog(), now, wallClock: now, path });
    await journal.open();
    journal.recordStart(script, event, { attempt: 1, cause: "event", again: true });
    await journal.close();
    return path;
  }
  const failure = () => memberEvent("member-failed", failedMember("x"), failedMember("y"));

  test("after a crash, replays an interrupted member-failed event only for members that have not come back", async () => {
    const path = await writeCrashedJournal(failure());
    const { request, hub, waitForRuns, setMembers, clearMembers, readOutput } = setUpTopics(
      [`retry:member-failed=${script}`],
      {
        path,
      },
    );
    clearMembers();
    hub.onMembersChanged();
    setMembers(createMember("y"));
    await waitForRuns(1);
    expect(readOutput("in")).toBe("x\t127.0.0.1\tweb\trole=web\n");
    setMembers(createMember("y"), createMember("z"));
    const { runs: log } = await request("handlers-log", {});
    expect(log.map(({ cause, id, result }) => [id, cause, result])).toEqual([
      [1, "event", "interrupted"],
      [2, "recovery", "ok"],
    ]);
  });

  test.for([
    {
      what: "if the handler has no retry prefix",
      handler: `member-failed=${script}`,
      event: failure(),
    },
    {
      what: "if all its members have rejoined",
      handler: `retry:member-failed=${script}`,
      event: memberEvent("member-failed", failedMember("y")),
    },
    {
      what: "of member-join, because joins are emitted again after a restart",
      handler: `retry:*=${script}`,
      event: joined("y"),
    },
    {
      what: "if the handler no longer subscribes to the event",
      handler: `retry:member-leave=${script}`,
      event: failure(),
    },
  ])("does not replay an interrupted run $what", async ({ event, handler }) => {
    const { hub, waitForRuns, setMembers } = setUpTopics([handler, "user=true"], {
      path: await writeCrashedJournal(event),
    });
    setMembers(createMember("y"));
    hub.dispatch(userEvent("end"));
    await waitForRuns(1);
    expect(hub.journal.runs().filter(({ cause }) => cause === "recovery")).toEqual([]);
  });

  test("after a crash, runs a state handler with the current member list, not the interrupted run's list", async () => {
    const path = join(tempDir(), "journal");
    const now = (): number => 0;
    const before = new HandlerJournal({ log: createRecordingLog(), now, wallClock: now, path });
    const old = {
      kind: "state",
      members: [createMember("x"), createMember("gone")],
      json: false,
    } as const;
    await before.open();
    before.recordStart(script, old, { attempt: 1, cause: "event", again: true });
    await before.close();
    const { setMembers, readOutput } = setUpTopics([`state=${script}`], { path });
    setMembers(createMember("new"), createMember("x"));
    await eventually("a run", () => readOutput("in") !== "");
    expect(readOutput("in")).toBe("new\t127.0.0.1\t\t\nx\t127.0.0.1\t\t\n");
  });
});

test("refuses to rerun a departure once another member has taken over the address", async () => {
  const view = [failedMember("old"), createMember("new", { port: 7947 })];
  const { request, hub, waitForRuns } = setUpTopics(["member-failed=false"], { view });
  hub.dispatch(memberEvent("member-failed", failedMember("old")));
  await waitForRuns(1);
  await expect(request("handlers-rerun", { id: 1 })).rejects.toThrow("new now has the address");
});

test("beside a pool, compares and reruns a background handler's events with the member list", async () => {
  const { hub, request, waitForRuns } = setUpTopics(["background:*=true"], {
    hasPool: true,
    view: [createMember("worker")],
  });
  hub.dispatch(joined("worker"));
  await waitForRuns(1);
  const { handlers } = await request("handlers", {});
  expect(handlers).toMatchObject([{ seen: { present: 1, gone: [], unknown: [] } }]);
  expect(await request("handlers-rerun", { id: 1, wait: 60_000 })).toMatchObject({
    nodes: ["worker"],
    run: { result: "ok" },
  });
});
