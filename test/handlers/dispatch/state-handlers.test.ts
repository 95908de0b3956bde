import { describe, expect, test } from "vitest";
import type { Member } from "../../../src/base/member.js";
import { TimerQueue } from "../../../src/base/timers.js";
import type { Instant } from "../../../src/base/units.js";
import {
  parseStateSpec,
  type StateHandlerSpec,
} from "../../../src/handlers/dispatch/handler-spec.js";
import { Semaphore, type WorkerContext } from "../../../src/handlers/dispatch/lane-context.js";
import { StateHandlers } from "../../../src/handlers/dispatch/state-handlers.js";
import { eventually } from "../../../src/kit/waiting.js";
import { keptLog, member } from "../handler-events.js";
import { hubWith } from "../handler-scripts.js";

describe("parseStateSpec", () => {
  test.for([
    { text: "state=x.sh a=b", filter: "state", tags: {}, json: false, script: "x.sh a=b" },
    { text: "state+json=x", filter: "state+json", tags: {}, json: true, script: "x" },
    {
      text: "state:role=web=a=1 x.sh",
      filter: "state:role=web",
      tags: { role: "web" },
      json: false,
      script: "a=1 x.sh",
    },
    {
      text: "state+json:role=web,zone==cat >/tmp/x,y",
      filter: "state+json:role=web,zone=",
      tags: { role: "web", zone: "" },
      json: true,
      script: "cat >/tmp/x,y",
    },
  ])("parses the state handler $text", ({ text, tags, ...rest }) => {
    expect(parseStateSpec(text)).toEqual({ ...rest, tags: new Map(Object.entries(tags)) });
  });

  test.for(["state:role=web", "state:role", "state:", "state=", "state:a=1,a=2=x", "state:=1=x"])(
    "rejects %s and shows the expected syntax",
    (text) => {
      expect(() => parseStateSpec(text)).toThrow(
        `Invalid event script: '${text}' is not of the form state[+json][:TAG=VALUE{,TAG=VALUE}]=SCRIPT`,
      );
    },
  );

  test.for(["stateful=x", "state", "user:state=x", "member-join,state=x", "state+yaml=x"])(
    "returns undefined for %s, which is not a state handler",
    (text) => {
      expect(parseStateSpec(text)).toBeUndefined();
    },
  );
});

/** Creates state handlers in virtual time, with a fake runner whose runs the test finishes. */
function handlersOf(...texts: string[]) {
  const timers = new TimerQueue();
  const log = keptLog();
  let now: Instant = 0;
  let members: readonly Member[] | undefined = [];
  const runs: { text: string; end: (succeeded: boolean) => void; over: boolean }[] = [];
  const spec = (text: string) => parseStateSpec(text) as StateHandlerSpec;
  const context: WorkerContext = {
    log,
    now: () => now,
    semaphore: new Semaphore(16),
    schedule: (delay, run) => {
      let cancelled = false;
      timers.at(now + delay, () => {
        if (!cancelled) run();
      });
      return () => {
        cancelled = true;
      };
    },
    runner: {
      giveUp: () => expect.unreachable(),
      run: (script, news) =>
        new Promise((resolve) => {
          const state = "members" in news ? news.members : [];
          const run = {
            text: `${script}: ${state.map(({ name }) => name).join(" ")}`,
            over: false,
            end: (succeeded: boolean) => {
              run.over = true;
              resolve({ id: runs.length, isOk: succeeded });
            },
          };
          runs.push(run);
        }),
    },
  };
  const handlers = new StateHandlers({ ...context, members: () => members });
  handlers.replace(texts.map(spec));
  /** Waits until pending promise callbacks have run. */
  const settle = () => new Promise((resolve) => setImmediate(resolve));
  return {
    handlers,
    log,
    replace: (...given: string[]) => handlers.replace(given.map(spec)),
    set: (...state: Member[]) => {
      members = state;
      handlers.onMembersChanged();
    },
    unknown: () => {
      members = undefined;
    },
    /** Returns the runs that have started so far. */
    begun: () => runs.map(({ text }) => text),
    /** Finishes the single run that is in progress. */
    end: async (succeeded = true) => {
      const open = runs.filter(({ over }) => !over);
      expect(open).toHaveLength(1);
      open[0]?.end(succeeded);
      await settle();
    },
    pass: async (time: number) => {
      const end = now + time;
      for (let due = timers.deadline(); due !== undefined && due <= end; due = timers.deadline()) {
        now = due;
        timers.runDue(now);
        await settle();
      }
      now = end;
    },
  };
}

const web = (name: string, tags: Readonly<Record<string, string>> = {}) =>
  member(name, { tags: { role: "web", ...tags } });

describe("StateHandlers", () => {
  test("runs at startup, even for an empty list, and whenever the list changes", async () => {
    const { begun, end, pass, set } = handlersOf("state:role=web=x");
    await pass(50);
    expect(begun()).toEqual(["x: "]);
    await end();
    set(web("a"), member("db"), { ...web("gone"), status: "failed" });
    await pass(50);
    await end();
    set(web("a"), web("b"));
    await pass(50);
    await end();
    expect(begun()).toEqual(["x: ", "x: a", "x: a b"]);
  });

  test.for<{ what: string; to: Member; runs: number }>([
    { what: "another address", to: member("a", { ip: [10, 0, 0, 2] }), runs: 2 },
    { what: "another port", to: member("a", { port: 1 }), runs: 2 },
    { what: "another tag", to: member("a", { tags: { v: "2" } }), runs: 2 },
    { what: "another status", to: member("a", { status: "leaving" }), runs: 2 },
    { what: "the same again", to: member("a"), runs: 1 },
    {
      what: "other versions",
      to: { ...member("a"), protocol: { min: 1, max: 5, current: 4 } },
      runs: 1,
    },
  ])("given a member with $what, runs $runs times in total", async ({ to, runs }) => {
    const { begun, end, pass, set } = handlersOf("state=x");
    set(member("a"));
    await pass(50);
    await end();
    set(to);
    await pass(50);
    expect(begun()).toHaveLength(runs);
  });

  test("does not run until the member list is complete", async () => {
    const { begun, pass, set, unknown } = handlersOf("state=x");
    unknown();
    await pass(60_000);
    expect(begun()).toEqual([]);
    set(web("a"));
    await pass(50);
    expect(begun()).toEqual(["x: a"]);
  });

  test("debounces a burst of changes for at most 500 ms", async () => {
    const { begun, pass, set } = handlersOf("state=x");
    for (let count = 0; count < 11; count += 1) {
      expect(begun()).toEqual([]);
      set(...Array.from({ length: count }, (_, index) => web(`m${index}`)));
      await pass(48);
    }
    expect(begun()).toEqual(["x: m0 m1 m2 m3 m4 m5 m6 m7 m8 m9"]);
  });

  test("never overlaps runs and skips to the newest list", async () => {
    const { begun, end, pass, set } = handlersOf("state=x");
    await pass(50);
    for (const name of ["a", "b", "c"]) {
      set(web(name));
      await pass(1_000);
    }
    expect(begun()).toEqual(["x: "]);
    await end();
    expect(begun()).toEqual(["x: ", "x: c"]);
    await end();
    await pass(60_000);
    expect(begun()).toHaveLength(2);
  });

  test("does not run if the list reverts to the last delivered one", async () => {
    const { begun, end, pass, set } = handlersOf("state=x");
    set(web("a"));
    await pass(50);
    await end();
    set(web("a"), web("b"));
    set(web("a"));
    await pass(1_000);
    expect(begun()).toHaveLength(1);
  });

  test("retries with exponential backoff from 1 s to 60 s until it succeeds", async () => {
    const { begun, end, log, pass } = handlersOf("state=x");
    await pass(50);
    const rests = [1, 2, 4, 8, 16, 32, 60, 60];
    for (const [index, rest] of rests.entries()) {
      await end(false);
      await pass(rest * 1_000 - 1);
      expect(begun()).toHaveLength(index + 1);
      await pass(1);
      expect(begun()).toHaveLength(index + 2);
    }
    await end();
    await pass(120_000);
    expect(begun()).toHaveLength(rests.length + 1);
    expect(log.lines.slice(0, 2)).toEqual([
      'WARN state handler failed, runs again {"filter":"state","script":"x","rest":"1s"}',
      'WARN state handler failed, runs again {"filter":"state","script":"x","rest":"2s"}',
    ]);
  });

  test("ends the backoff on a relevant change but not on an unrelated one", async () => {
    const { begun, end, pass, set } = handlersOf("state:role=web=x");
    await pass(50);
    await end(false);
    set(member("db"));
    await pass(100);
    expect(begun()).toEqual(["x: "]);
    set(member("db"), web("a"));
    await pass(50);
    expect(begun()).toEqual(["x: ", "x: a"]);
    await end(false);
    // After two failures the backoff is 2 s, and the cancelled first backoff must not trigger a
    // run.
    await pass(1_999);
    expect(begun()).toHaveLength(2);
    await pass(1);
    expect(begun()).toHaveLength(3);
  });

  test("redelivers an earlier list if a run for another list failed in between", async () => {
    const { begun, end, pass, set } = handlersOf("state=x");
    set(web("a"));
    await pass(50);
    await end();
    set();
    await pass(50);
    await end(false);
    set(web("a"));
    await pass(50);
    expect(begun()).toEqual(["x: a", "x: ", "x: a"]);
  });

  test("never overlaps runs of a script that has several filters", async () => {
    const { begun, end, pass, set } = handlersOf(
      "state:role=web=x",
      "state:zone=b=x",
      "state:role=web=x",
    );
    set(web("a"), member("b", { tags: { zone: "b" } }));
    await pass(50);
    expect(begun()).toEqual(["x: a"]);
    set(web("a"), member("c", { tags: { zone: "b" } }));
    await pass(50);
    await end();
    await end();
    expect(begun()).toEqual(["x: a", "x: c"]);
  });

  test("runs different scripts concurrently", async () => {
    const { begun, pass } = handlersOf("state=x", "state=y");
    await pass(50);
    expect(begun()).toEqual(["x: ", "y: "]);
  });

  test("runs only the added handlers after a reload", async () => {
    const { begun, end, pass, replace, set } = handlersOf("state=x", "state=z");
    set(web("a"));
    await pass(50);
    expect(begun()).toEqual(["x: a", "z: a"]);
    replace("state=x", "state=y");
    await pass(50);
    expect(begun()).toEqual(["x: a", "z: a", "y: a"]);
    expect(end).toBeDefined();
  });

  test("cancels the retry of a handler that a reload removes", async () => {
    const { begun, end, pass, replace } = handlersOf("state=x");
    await pass(50);
    await end(false);
    replace();
    await pass(120_000);
    expect(begun()).toHaveLength(1);
  });

  test("starts no runs after stop", async () => {
    const { begun, end, handlers, pass, set } = handlersOf("state=x");
    await pass(50);
    set(web("a"));
    handlers.stop();
    await end(false);
    set(web("b"));
    await pass(120_000);
    expect(begun()).toEqual(["x: "]);
  });
});

describe("state handlers with real scripts", () => {
  const members = [
    member("db", { tags: { role: "db" } }),
    member("w\t1", { port: 8001, tags: { role: "web", v: "1,2" } }),
    member("w2", { tags: { role: "web" }, status: "failed" }),
  ];

  test("passes the matching members in Serf's columns with the usual environment", async () => {
    const { hub, runs, written } = hubWith(
      ["state:role=web=cd $DIR || exit; env | grep ^SERF_ | sort >env; cat >in"],
      { members: () => members },
    );
    await runs(1);
    expect(written("in")).toBe("w\\t1\t10.0.0.1\tweb\trole=web,v=1,2\n");
    expect(written("env").trimEnd().split("\n")).toEqual([
      "SERF_EVENT=state",
      "SERF_MEMBER_PORTS=w\\t1\t10.0.0.1:8001",
      "SERF_SELF_NAME=me",
      "SERF_SELF_ROLE=lb",
      "SERF_TAG_ROLE=lb",
    ]);
    expect(hub.handlers()).toEqual(
      new Map([["state:role=web", "cd $DIR || exit; env | grep ^SERF_ | sort >env; cat >in"]]),
    );
  });

  test("passes the members as one line of JSON with state+json", async () => {
    const { runs, written } = hubWith(["state+json:role=web=cat >$DIR/in"], {
      members: () => members,
    });
    await runs(1);
    expect(JSON.parse(written("in"))).toEqual({
      members: [
        {
          name: "w\t1",
          ip: "10.0.0.1",
          port: 8001,
          addr: "10.0.0.1:8001",
          status: "alive",
          tags: { role: "web", v: "1,2" },
        },
      ],
    });
    expect(written("in")).toMatch(/^[^\n]*\n$/);
  });

  test("logs the error and retries a script that fails", async () => {
    const { lines, pass, runs, written } = hubWith(
      ["state=cd $DIR || exit; echo run >>runs; [ -e failed ] || { : >failed; exit 3; }"],
      { members: () => members },
    );
    await runs(1);
    await pass(1_000);
    await runs(2);
    expect(written("runs")).toBe("run\nrun\n");
    expect(lines("ERR")).toEqual([
      expect.stringMatching(/^Error invoking script .*: exit status 3$/),
    ]);
  });

  test("terminates a running script on stop", async () => {
    const { gate, runs, stop, written } = hubWith(
      ["state=echo $$ >$DIR/pid; read _ <$DIR/gate; echo on >>$DIR/after"],
      { members: () => members },
    );
    gate("gate");
    await eventually("it runs", () => written("pid") !== "");
    await stop();
    await runs(1);
    expect(written("after")).toBe("");
  });
});
