import { describe, expect, test, vi } from "vitest";
import type { Member } from "../../../../../src/base/cluster/member.ts";
import { parseStateHandlerSpec } from "../../../../../src/handlers/dispatch/handler-spec.ts";
import { createTestHub } from "../../../../support/handlers/handler-scripts.ts";
import { VirtualHub } from "../../../../support/handlers/virtual-hub.ts";
import { eventually } from "../../../../support/harness/waiting.ts";
import { createMember } from "../../../../support/members.ts";

describe("parseStateHandlerSpec", () => {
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
    expect(parseStateHandlerSpec(text)).toEqual({ ...rest, tags: new Map(Object.entries(tags)) });
  });

  test.for(["state:role=web", "state:role", "state:", "state=", "state:a=1,a=2=x", "state:=1=x"])(
    "rejects %s and shows the expected syntax",
    (text) => {
      expect(() => parseStateHandlerSpec(text)).toThrow(
        `Invalid event script: '${text}': expected state[+json][:TAG=VALUE{,TAG=VALUE}]=SCRIPT`,
      );
    },
  );

  test.for(["stateful=x", "state", "user:state=x", "member-join,state=x", "state+yaml=x"])(
    "returns undefined for %s, which is not a state handler",
    (text) => {
      expect(parseStateHandlerSpec(text)).toBeUndefined();
    },
  );
});

/** Creates state handlers in virtual time, with a fake runner whose runs the test finishes. */
function createHarness(...specTexts: string[]) {
  const site = new VirtualHub(specTexts);
  const runs: string[] = [];
  const origins: string[] = [];
  site.members = [];
  site.script = (_line, script, { members }, { attempt, cause }) => {
    origins.push(`${cause} ${attempt}`);
    runs.push(`${script}: ${members.map(({ name }) => name).join(" ")}`);
    return { takes: Number.POSITIVE_INFINITY };
  };
  return {
    hub: site.hub,
    log: site.log,
    /** The cause and the attempt number of each run. */
    origins,
    replace: (...specTexts: string[]) => site.setHandlers(specTexts),
    setMembers: (...state: Member[]) => {
      site.members = state;
      site.hub.onMembersChanged();
    },
    clearMembers: () => {
      site.members = undefined;
    },
    getBackoff: () => site.hub.getQueueStatus({ script: "x", kind: "state" }).backoff,
    /** Returns the runs that have started so far. */
    started: () => runs,
    finish: (succeeded = true) => site.finish("x", succeeded ? "ok" : "failed"),
    advance: (time: number) => site.advance(time),
  };
}

const web = (name: string, tags: Readonly<Record<string, string>> = {}) =>
  createMember(name, { tags: { role: "web", ...tags } });

describe("state handlers", () => {
  test("runs 50 ms after the first change in a quiet second, even if more changes follow", async () => {
    const { started, finish, advance, setMembers } = createHarness("state=x");
    await advance(1_000);
    await finish();
    setMembers(web("a"));
    await advance(40);
    setMembers(web("a"), web("b"));
    await advance(10);
    expect(started()).toEqual(["x: ", "x: a b"]);
  });

  test("runs a state handler at startup, even with an empty member list, and whenever the list changes", async () => {
    const { started, finish, advance, setMembers } = createHarness("state:role=web=x");
    await advance(50);
    expect(started()).toEqual(["x: "]);
    await finish();
    setMembers(web("a"), createMember("db"), { ...web("gone"), status: "failed" });
    await advance(50);
    await finish();
    setMembers(web("a"), web("b"));
    await advance(50);
    await finish();
    expect(started()).toEqual(["x: ", "x: a", "x: a b"]);
  });

  test.for<{ what: string; to: Member; runs: number }>([
    { what: "a changed address", to: createMember("a", { ip: "10.0.0.2" }), runs: 2 },
    { what: "a changed port", to: createMember("a", { port: 1 }), runs: 2 },
    { what: "a changed tag", to: createMember("a", { tags: { v: "2" } }), runs: 2 },
    { what: "a changed status", to: createMember("a", { status: "leaving" }), runs: 2 },
    { what: "no changes", to: createMember("a"), runs: 1 },
    {
      what: "changed protocol versions",
      to: { ...createMember("a"), protocol: { min: 1, max: 5, current: 4 } },
      runs: 1,
    },
  ])(
    "after a member update with $what, the handler's total run count is $runs",
    async ({ to, runs }) => {
      const { started, finish, advance, setMembers } = createHarness("state=x");
      setMembers(createMember("a"));
      await advance(50);
      await finish();
      setMembers(to);
      await advance(50);
      expect(started()).toHaveLength(runs);
    },
  );

  test("does not run a state handler until the member list is complete", async () => {
    const { started, advance, setMembers, clearMembers } = createHarness("state=x");
    clearMembers();
    await advance(60_000);
    expect(started()).toEqual([]);
    setMembers(web("a"));
    await advance(50);
    expect(started()).toEqual(["x: a"]);
  });

  test("debounces a burst of changes for at most 500 ms", async () => {
    const { started, advance, setMembers } = createHarness("state=x");
    for (let count = 0; count < 11; count += 1) {
      expect(started()).toEqual([]);
      setMembers(...Array.from({ length: count }, (_, index) => web(`m${index}`)));
      await advance(48);
    }
    expect(started()).toEqual(["x: m0 m1 m2 m3 m4 m5 m6 m7 m8 m9"]);
  });

  test("waits for the current run to finish, then runs with only the newest member list", async () => {
    const { started, finish, advance, setMembers } = createHarness("state=x");
    await advance(50);
    for (const name of ["a", "b", "c"]) {
      setMembers(web(name));
      await advance(1_000);
    }
    expect(started()).toEqual(["x: "]);
    await finish();
    expect(started()).toEqual(["x: ", "x: c"]);
    await finish();
    await advance(60_000);
    expect(started()).toHaveLength(2);
  });

  test("does not rerun a state handler if the member list reverts to the last delivered one", async () => {
    const { started, finish, advance, setMembers } = createHarness("state=x");
    setMembers(web("a"));
    await advance(50);
    await finish();
    setMembers(web("a"), web("b"));
    setMembers(web("a"));
    await advance(1_000);
    expect(started()).toHaveLength(1);
  });

  test("retries a failed state handler with exponential backoff from 1 s to 60 s until it succeeds", async () => {
    const { started, finish, log, advance } = createHarness("state=x");
    await advance(50);
    const delays = [1, 2, 4, 8, 16, 32, 60, 60];
    for (const [index, delay] of delays.entries()) {
      await finish(false);
      await advance(delay * 1_000 - 1);
      expect(started()).toHaveLength(index + 1);
      await advance(1);
      expect(started()).toHaveLength(index + 2);
    }
    await finish();
    await advance(120_000);
    expect(started()).toHaveLength(delays.length + 1);
    expect(log.lines.slice(0, 2)).toEqual([
      'WARN state handler failed; retrying {"filter":"state","script":"x","retryIn":"1s"}',
      'WARN state handler failed; retrying {"filter":"state","script":"x","retryIn":"2s"}',
    ]);
  });

  test("ends the retry backoff when the handler's member list changes, but not on an unrelated change", async () => {
    const { started, finish, advance, setMembers } = createHarness("state:role=web=x");
    await advance(50);
    await finish(false);
    setMembers(createMember("db"));
    await advance(100);
    expect(started()).toEqual(["x: "]);
    setMembers(createMember("db"), web("a"));
    await advance(50);
    expect(started()).toEqual(["x: ", "x: a"]);
    await finish(false);
    // After two failures the backoff is 2 s, and the cancelled first backoff must not trigger a
    // run.
    await advance(1_999);
    expect(started()).toHaveLength(2);
    await advance(1);
    expect(started()).toHaveLength(3);
  });

  test("reruns a state handler when the member list reverts to its previous value after a failed run", async () => {
    const { started, finish, advance, setMembers } = createHarness("state=x");
    setMembers(web("a"));
    await advance(50);
    await finish();
    setMembers();
    await advance(50);
    await finish(false);
    setMembers(web("a"));
    await advance(50);
    expect(started()).toEqual(["x: a", "x: ", "x: a"]);
  });

  test("never overlaps runs of a script that has several filters", async () => {
    const { started, finish, advance, setMembers } = createHarness(
      "state:role=web=x",
      "state:zone=b=x",
      "state:role=web=x",
    );
    setMembers(web("a"), createMember("b", { tags: { zone: "b" } }));
    await advance(50);
    expect(started()).toEqual(["x: a"]);
    setMembers(web("a"), createMember("c", { tags: { zone: "b" } }));
    await advance(50);
    await finish();
    await finish();
    expect(started()).toEqual(["x: a", "x: c"]);
  });

  test("counts attempts per member list, and reports the pending retry", async () => {
    const { advance, finish, getBackoff, origins, setMembers } = createHarness("state=x");
    await advance(50);
    await finish(false);
    expect(getBackoff()).toEqual({ attempt: 2, until: 1_050 });
    await advance(1_000);
    expect(getBackoff()).toBeUndefined();
    await finish(false);
    setMembers(web("a"));
    await advance(50);
    expect(origins).toEqual(["event 1", "retry 2", "event 1"]);
  });

  test("reruns only the named script for an unchanged list, and returns the run's ID", async () => {
    const { advance, finish, hub, origins } = createHarness("state=x");
    await advance(50);
    await finish();
    await expect(hub.rerun("y", 1)).rejects.toThrow("no longer configured");
    const rerun = hub.rerun("x", 1);
    await advance(0);
    expect(origins).toEqual(["event 1", "rerun 1"]);
    await finish();
    expect(await rerun).toBe(2);
  });

  test.for(["the member list is incomplete", "a reload has removed the handler"])(
    "ends a waiting rerun without a run when %s",
    async (reason) => {
      const { advance, clearMembers, finish, hub, replace, started } = createHarness("state=x");
      await advance(50);
      const rerun = hub.rerun("x", 1);
      if (reason.includes("reload")) replace();
      else clearMembers();
      await finish();
      expect(await Promise.race([rerun, advance(0)])).toBeUndefined();
      expect(started()).toHaveLength(1);
    },
  );

  test("runs different scripts concurrently", async () => {
    const { started, advance } = createHarness("state=x", "state=y");
    await advance(50);
    expect(started()).toEqual(["x: ", "y: "]);
  });

  test("runs only the added handlers after a reload", async () => {
    const { started, advance, replace, setMembers } = createHarness("state=x", "state=z");
    setMembers(web("a"));
    await advance(50);
    expect(started()).toEqual(["x: a", "z: a"]);
    replace("state=x", "state=y");
    await advance(50);
    expect(started()).toEqual(["x: a", "z: a", "y: a"]);
  });

  test("cancels the retry of a handler that a reload removes", async () => {
    const { started, finish, advance, replace } = createHarness("state=x");
    await advance(50);
    await finish(false);
    replace();
    await advance(120_000);
    expect(started()).toHaveLength(1);
  });

  test("starts no runs after stop", async () => {
    const { started, finish, hub, advance, setMembers } = createHarness("state=x");
    await advance(50);
    setMembers(web("a"));
    await hub.stop();
    await finish(false);
    setMembers(web("b"));
    await advance(120_000);
    expect(started()).toEqual(["x: "]);
  });
});

describe("state handlers with real scripts", () => {
  const members = [
    createMember("db", { tags: { role: "db" } }),
    createMember("w\t1", { port: 8001, tags: { role: "web", v: "1,2" } }),
    createMember("w2", { tags: { role: "web" }, status: "failed" }),
  ];

  test("passes the matching members on stdin in Serf's column format and sets the handler environment", async () => {
    const { hub, waitForRuns, readOutput } = createTestHub(
      ["state:role=web=cd $DIR || exit; env | grep ^SERF_ | sort >env; cat >in"],
      { members: () => members },
    );
    await waitForRuns(1);
    expect(readOutput("in")).toBe("w\\t1\t127.0.0.1\tweb\trole=web,v=1,2\n");
    expect(readOutput("env").trimEnd().split("\n")).toEqual(
      expect.arrayContaining([
        "SERF_EVENT=state",
        "SERF_MEMBER_PORTS=w\\t1\t127.0.0.1:8001",
        "SERF_SELF_NAME=me",
        "SERF_SELF_ROLE=lb",
        "SERF_TAG_ROLE=lb",
      ]),
    );
    expect(hub.handlers()).toEqual(
      new Map([["state:role=web", "cd $DIR || exit; env | grep ^SERF_ | sort >env; cat >in"]]),
    );
  });

  test("passes the members as one line of JSON with state+json", async () => {
    const { waitForRuns, readOutput } = createTestHub(["state+json:role=web=cat >$DIR/in"], {
      members: () => members,
    });
    await waitForRuns(1);
    expect(JSON.parse(readOutput("in"))).toEqual({
      members: [
        {
          name: "w\t1",
          ip: "127.0.0.1",
          port: 8001,
          addr: "127.0.0.1:8001",
          status: "alive",
          tags: { role: "web", v: "1,2" },
        },
      ],
    });
    expect(readOutput("in")).toMatch(/^[^\n]*\n$/);
  });

  test("logs the error and retries a script that fails", async () => {
    const { lines, advance, waitForRuns, readOutput } = createTestHub(
      ["state=cd $DIR || exit; echo run >>runs; [ -e failed ] || { : >failed; exit 3; }"],
      { members: () => members },
    );
    await waitForRuns(1);
    await advance(1_000);
    await waitForRuns(2);
    expect(readOutput("runs")).toBe("run\nrun\n");
    expect(lines("ERR")).toEqual([
      expect.stringMatching(/^Error invoking script .*: exit status 3$/),
    ]);
  });

  test("does not ask for the local member while the agent is still starting", async () => {
    const listMembers = vi.fn(() => undefined);
    const self = vi.fn();
    createTestHub(["state=true"], { members: listMembers, self });
    await eventually("the debounce ends", () => listMembers.mock.calls.length > 0);
    expect(self).not.toHaveBeenCalled();
  });

  test("terminates a running script on stop", async () => {
    const { gate, waitForRuns, stop, readOutput } = createTestHub(
      ["state=echo $$ >$DIR/pid; read _ <$DIR/gate; echo on >>$DIR/after"],
      { members: () => members },
    );
    gate("gate");
    await eventually("it runs", () => readOutput("pid") !== "");
    await stop();
    await waitForRuns(1);
    expect(readOutput("after")).toBe("");
  });
});
