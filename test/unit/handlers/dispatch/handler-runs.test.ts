import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { constants as osConstants } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { getProgramName } from "../../../../src/base/text/shell-words.ts";
import { HandlerJournal } from "../../../../src/handlers/journal/handler-journal.ts";
import type { SerfEvent } from "../../../../src/serf/events.ts";
import { scheduleTimeout } from "../../../../src/system/timers.ts";
import {
  createRecordingLog,
  memberEvent,
  printSerfVariables,
  query,
  userEvent,
} from "../../../support/handlers/handler-events.ts";
import { createTestHub, hasExited } from "../../../support/handlers/handler-scripts.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { missingPrograms } from "../../../support/system/programs.ts";

const web = createMember("w\t1", { port: 8001, tags: { role: "web", "a-b.c": "1,2=3" } });

describe("handler input and environment", () => {
  const commonVariables = [
    "SERF_EVENT",
    "SERF_SELF_NAME=me",
    "SERF_SELF_ROLE=lb",
    "SERF_TAG_ROLE=lb",
  ];
  const memberInput = {
    stdin: "w\\t1\t127.0.0.1\tweb\ta-b.c=1,2=3,role=web\n",
    environment: [],
  };
  const cases: { event: SerfEvent; stdin: string; environment: string[] }[] = [
    { event: memberEvent("member-join", web), ...memberInput },
    { event: memberEvent("member-leave", web), ...memberInput },
    { event: memberEvent("member-failed", web), ...memberInput },
    { event: memberEvent("member-update", web), ...memberInput },
    { event: memberEvent("member-reap", web), ...memberInput },
    {
      event: userEvent("deploy", "v1.2\n3"),
      stdin: "v1.2\n3\n",
      environment: ["SERF_USER_EVENT=deploy", "SERF_USER_LTIME=7"],
    },
    {
      event: query("load"),
      stdin: "",
      environment: ["SERF_QUERY_NAME=load", "SERF_QUERY_LTIME=9"],
    },
  ];
  test.for(cases)(
    "passes Serf's stdin and environment for a $event.kind event",
    async ({ event, stdin, environment }) => {
      const filters = ["*", event.kind, "member-join,member-leave,user:other,query:other"];
      const { hub, log, readOutput, waitForRuns } = createTestHub(
        filters.map(
          (filter, index) =>
            `${filter}=cd $DIR || exit; ${printSerfVariables} >env${index}; cat >in${index}`,
        ),
      );
      hub.dispatch(event);
      const matching = filters.flatMap((filter, index) =>
        index < 2 || filter.split(",").includes(event.kind) ? [index] : [],
      );
      await waitForRuns(matching.length);
      const expected = [
        `SERF_EVENT=${event.kind}`,
        ...commonVariables.slice(1),
        ...environment,
      ].sort();
      for (const index of matching) {
        expect(readOutput(`env${index}`).trimEnd().split("\n")).toEqual(expected);
        expect(readOutput(`in${index}`)).toBe(stdin);
      }
      expect(readOutput("env2") === "").toBe(!matching.includes(2));
      const nameSuffix = "name" in event ? `: ${event.name}` : "";
      const label = event.kind === "user" ? "user-event" : event.kind;
      expect(log.lines[0]).toBe(`INFO Received event: ${label}${nameSuffix}`);
      expect(log.lines.slice(1)).toEqual(
        matching.map(() => `DEBUG Event '${event.kind}' script output: `),
      );
    },
  );
});

const omitFields = (line: string): string => line.replace(/ \{".*$/, "");

describe("script completion", () => {
  test("logs the last line of a failure's output, with secrets masked", async () => {
    const log = createRecordingLog();
    const secrets = () => ["hunter2-hunter2"];
    const journal = new HandlerJournal({ log, now: () => 0, wallClock: () => 0, secrets });
    const { hub, lines, waitForRuns } = createTestHub(["cat; exit 3"], { journal });
    hub.dispatch(userEvent("x", "first\nbad token hunter2-hunter2\n\n"));
    await waitForRuns(1);
    const output = journal.redactScript("bad token hunter2-hunter2");
    expect(output).not.toContain("hunter2");
    const fields = JSON.stringify({ output, details: "gossipd handlers log -failed -output" });
    expect(lines("ERR")).toEqual([`Error invoking script 'cat': exit status 3 ${fields}`]);
  });

  test.for([
    { script: "exit 3", failure: "exit status 3" },
    { script: "kill -KILL $$", failure: "signal: killed" },
    { script: "kill -TERM $$", failure: "signal: terminated" },
    { script: "kill -USR1 $$", failure: `signal: signal ${osConstants.signals.SIGUSR1}` },
    { script: "/no/such/handler.sh", failure: "exit status 127" },
    { script: "if", failure: "exit status 2" },
  ])(
    "logs one error for the script $script and continues with the next event",
    async ({ script, failure }) => {
      const { hub, lines, waitForRuns, readOutput } = createTestHub([
        `user:bad=${script}`,
        "user:good=echo ok >$DIR/ok",
      ]);
      hub.dispatch(userEvent("bad"));
      hub.dispatch(userEvent("good"));
      await waitForRuns(2);
      expect(lines("ERR").map(omitFields)).toEqual([
        `Error invoking script '${getProgramName(script)}': ${failure}`,
      ]);
      expect(readOutput("ok")).toBe("ok\n");
    },
  );

  test("runs the remaining handlers of an event after one fails", async () => {
    const { hub, waitForRuns, readOutput } = createTestHub([
      "member-join=exit 1",
      "member-join=cat >$DIR/in",
    ]);
    hub.dispatch(memberEvent("member-join", createMember("a")));
    await waitForRuns(2);
    expect(readOutput("in")).toBe("a\t127.0.0.1\t\t\n");
  });

  test("keeps only the last 8 KiB when a script prints 20 MiB", async () => {
    const { hub, lines, waitForRuns } = createTestHub([
      "head -c 20971520 /dev/zero | tr '\\0' x; echo end",
    ]);
    hub.dispatch(userEvent("big"));
    await waitForRuns(1);
    const [truncation, output] = lines("DEBUG");
    expect(truncation).toMatch(/output truncated.*"writtenBytes":20971524,"keptBytes":8192/);
    expect(output).toBe(`Event 'user' script output: ${"x".repeat(8_188)}end\n`);
  });

  test("succeeds when a script ignores a large stdin", async () => {
    const { hub, log, lines, waitForRuns } = createTestHub(["true"]);
    const members = Array.from({ length: 20_000 }, (_, index) => createMember(`node-${index}`));
    hub.dispatch(memberEvent("member-join", ...members));
    await waitForRuns(1);
    expect([...lines("ERR"), ...lines("WARN")]).toEqual([]);
    expect(log.lines).toHaveLength(2);
  });

  test("passes all 5,000 members on stdin and truncates SERF_MEMBER_PORTS", async () => {
    const { hub, waitForRuns, readOutput } = createTestHub([
      'cd $DIR || exit; wc -l >lines; echo "$SERF_MEMBER_PORTS" | wc -l >ports; echo "$SERF_MEMBER_PORTS_OMITTED" >>ports',
    ]);
    const members = Array.from({ length: 5_000 }, (_, index) => createMember(`node-${index}`));
    hub.dispatch(memberEvent("member-join", ...members));
    await waitForRuns(1);
    expect(Number(readOutput("lines"))).toBe(5_000);
    const [ports = 0, omitted = 0] = readOutput("ports").trim().split("\n").map(Number);
    expect(ports).toBeGreaterThan(2_000);
    expect(ports + omitted).toBe(5_000);
  });

  test("ends a run when the script exits, and leaves its background process running", async () => {
    const daemon = "read _ <gate; seq 100000 && echo alive >result";
    const { hub, gate, advance, lines, results, stop, waitForRuns, readOutput } = createTestHub(
      [`cd $DIR || exit; (${daemon}) & seq 50000`],
      { handlerTimeout: 60_000 },
    );
    const open = gate("gate");
    hub.dispatch(userEvent("start"));
    await waitForRuns(1);
    expect(results()).toEqual(["ok"]);
    expect(lines("DEBUG").at(-1)).toMatch(/\n49999\n50000\n$/);
    await advance(120_000);
    await stop();
    await open();
    await eventually("the background process", () => readOutput("result") === "alive\n");
  });

  test("fails the run without crashing when the environment is too large", async () => {
    const environment = () => ({ HUGE: "x".repeat(200_000) });
    const { hub, lines, waitForRuns } = createTestHub(["true"], { environment });
    hub.dispatch(userEvent("x"));
    await waitForRuns(1);
    expect(lines("ERR")).toEqual(["Error invoking script 'true': spawn E2BIG"]);
  });

  test("warns once about a slow script", async () => {
    const script = "echo >$DIR/begun; read _ <$DIR/gate";
    const { hub, gate, lines, advance, waitForRuns, readOutput } = createTestHub([script]);
    const open = gate("gate");
    hub.dispatch(userEvent("x"));
    await eventually("the script began", () => readOutput("begun") !== "");
    await advance(999);
    expect(lines("WARN")).toEqual([]);
    await advance(1);
    await advance(10_000);
    await open();
    await waitForRuns(1);
    expect(lines("WARN")).toEqual(["Script 'echo' slow, execution exceeding 1s"]);
  });
});

const waitForExit = (pid: number) =>
  eventually(`${pid} is gone`, () => hasExited(pid), { interval: 5 });

describe("handler timeout", () => {
  const [limit, killGrace] = [60_000, 5_000];
  /**
   * A child process that writes its parent's PID and its own once it can receive signals, and then
   * sleeps.
   */
  const child = "sh -c 'echo $PPID $$ >$DIR/pids; exec sleep 600'";

  /** Runs a script that starts `child` and advances time until the script times out. */
  async function runUntilTimeout(script: string) {
    const fixture = createTestHub([`*=${script}`], { handlerTimeout: limit });
    fixture.hub.dispatch(query("load"));
    await eventually("the child is ready", () => fixture.readOutput("pids").endsWith("\n"), {
      interval: 5,
    });
    await fixture.advance(limit - 1);
    expect(fixture.lines("ERR")).toEqual([]);
    await fixture.advance(1);
    return {
      ...fixture,
      pids: fixture.readOutput("pids").split(" ").map(Number) as [number, number],
    };
  }

  test.for([
    { what: "sends SIGTERM to the whole process group", trap: "", failure: "signal: terminated" },
    {
      what: "sends SIGKILL if SIGTERM is ignored",
      trap: "trap '' TERM",
      failure: "signal: killed",
    },
    {
      what: "fails the run even if the script exits with 0",
      trap: "trap 'exit 0' TERM",
      failure: "terminated by the agent",
    },
  ])("terminates a script that times out: $what", async ({ trap, failure }) => {
    const script = `${trap}\n${child} & wait; wait`;
    const { hub, lines, advance, pids, waitForRuns } = await runUntilTimeout(script);
    expect(pids).toHaveLength(2);
    if (failure !== "signal: killed") await Promise.all(pids.map(waitForExit));
    await advance(killGrace);
    await waitForRuns(1);
    expect(lines("ERR")).toEqual([
      expect.stringMatching(/^handler timed out; terminating it/),
      `Error invoking script '${getProgramName(script)}': ${failure}`,
    ]);
    await Promise.all(pids.map(waitForExit));
    const { counts } = hub.journal.getStats({ script, kind: "event" });
    expect(counts).toMatchObject({ runs: 1, failures: 1, timeouts: 1 });
  });

  test("kills a background process that outlives a timed-out script before the next run starts", async () => {
    const { hub, advance, pids, results, waitForRuns } = await runUntilTimeout(
      `[ -e $DIR/pids ] && exit 0; (trap '' TERM; exec ${child}) >/dev/null 2>&1 & wait`,
    );
    hub.dispatch(userEvent("next"));
    await eventually("the agent has seen the script end", () => !existsSync(`/proc/${pids[0]}`));
    await advance(killGrace - 1);
    expect([results(), hasExited(pids[1])]).toEqual([[], false]);
    await advance(1);
    await waitForExit(pids[1]);
    await waitForRuns(2);
    expect(results()).toEqual(["timed out", "ok"]);
  });

  test.skipIf(missingPrograms("setsid").length > 0)(
    "finishes a timed-out run even if a process outside the process group keeps the output pipe open",
    async () => {
      const { lines, advance, pids, waitForRuns } = await runUntilTimeout(`setsid ${child} & wait`);
      onTestFinished(() => void process.kill(pids[1]));
      await advance(killGrace);
      await waitForRuns(1);
      expect(lines("ERR")).toHaveLength(2);
      expect(hasExited(pids[1])).toBe(false);
    },
  );

  test("accepts a timeout above the maximum timer delay", async () => {
    const { hub, lines, waitForRuns } = createTestHub(["sleep 0.1"], {
      handlerTimeout: 2 ** 32,
      schedule: scheduleTimeout,
    });
    hub.dispatch(userEvent("x"));
    await waitForRuns(1);
    expect(lines("ERR")).toEqual([]);
  });

  test("disables the timeout when it is 0", async () => {
    const script = "echo >$DIR/begun; read _ <$DIR/gate";
    const { hub, gate, advance, results, waitForRuns, readOutput } = createTestHub([script], {
      handlerTimeout: 0,
    });
    const open = gate("gate");
    hub.dispatch(userEvent("x"));
    await eventually("the script began", () => readOutput("begun") !== "");
    await advance(1_000 * limit);
    await open();
    await waitForRuns(1);
    expect(results()).toEqual(["ok"]);
  });
});

describe("query responses", () => {
  test.for([
    { script: "echo 0.42", answer: ["1: 0.42\n"] },
    { script: "printf 0.42", answer: ["1: 0.42"] },
    { script: "echo 0.42 >&2", answer: ["1: 0.42\n"] },
    { script: "cat", answer: ["1: payload\n"] },
    { script: "true", answer: [] },
    { script: "echo 0.42; exit 1", answer: [] },
    { script: "echo 0.42; kill -KILL $$", answer: [] },
    {
      script: "for i in 1 2 3 4; do echo out $i; echo err $i >&2; done",
      answer: [`1: ${[1, 2, 3, 4].map((i) => `out ${i}\nerr ${i}\n`).join("")}`],
    },
  ])(
    "derives the query response from the output and exit status of the script $script",
    async ({ script, answer }) => {
      const { hub, responses, waitForRuns } = createTestHub([`query:load=${script}`]);
      hub.dispatch(query("load", { payload: "payload" }));
      await waitForRuns(1);
      expect(responses).toEqual(answer);
    },
  );

  test("includes what background work writes, without holding up the script's next event", async () => {
    const { gate, hub, responses, waitForRuns } = createTestHub([
      '*=[ "$SERF_EVENT" != query ] || { (read _ <$DIR/gate; echo late) & echo early; }',
    ]);
    const open = gate("gate");
    hub.dispatch(query("load"));
    hub.dispatch(memberEvent("member-join", web));
    await waitForRuns(2);
    expect(responses).toEqual([]);
    await open();
    await expect.poll(() => responses).toEqual(["1: early\nlate\n"]);
  });

  test("stops waiting for background work a second before the deadline, with a warning", async () => {
    const { advance, hub, lines, responses, waitForRuns } = createTestHub(
      ["query=while [ -d $DIR ]; do sleep 0.1; done & echo up"],
      { now: () => 0 },
    );
    hub.dispatch(query("load", { deadline: 15_000 }));
    await waitForRuns(1);
    await advance(13_999);
    expect(responses).toEqual([]);
    await advance(1);
    expect(responses).toEqual(["1: up\n"]);
    expect(lines("WARN")).toEqual([expect.stringMatching(/^handler has left a process running/)]);
  });

  test("sends the script's own output if that of its background work is too large", async () => {
    const responses = [];
    const respond = (_id, payload) => {
      if (payload.length > 1_024) throw new OperatorError("response exceeds limit of 1024 bytes");
      responses.push(`${payload}`);
    };
    const { gate, hub, waitForRuns } = createTestHub(
      ["query=(read _ <$DIR/gate; seq 1000) & echo started"],
      { respond },
    );
    const open = gate("gate");
    hub.dispatch(query("start"));
    await waitForRuns(1);
    await open();
    await expect.poll(() => responses).toEqual(["started\n"]);
  });

  test("sends no response for a user event", async () => {
    const { hub, responses, waitForRuns } = createTestHub(["echo out"]);
    hub.dispatch(userEvent("load"));
    await waitForRuns(1);
    expect(responses).toEqual([]);
  });

  test("logs a warning when the response cannot be sent", async () => {
    const { hub, lines, waitForRuns } = createTestHub(["query=echo 1", "query=echo 2"], {
      respond: () => {
        throw new OperatorError("response has already been sent");
      },
    });
    hub.dispatch(query("load"));
    await waitForRuns(2);
    const warning = "Failed to respond to query 'load': response has already been sent";
    expect(lines("WARN")).toEqual([warning, warning]);
  });

  test("runs a query that expired in the queue", async () => {
    let now = 0;
    const { hub, gate, waitForRuns, responses } = createTestHub(
      ["user,query=read _ <$DIR/gate; echo late"],
      {
        now: () => now,
      },
    );
    const open = gate("gate");
    hub.dispatch(userEvent("x"));
    hub.dispatch(query("load", { id: 1, deadline: 100 }));
    hub.dispatch(query("load", { id: 2, deadline: 200 }));
    now = 100;
    for (const count of [1, 2, 3]) {
      await open();
      await waitForRuns(count);
    }
    expect(responses).toEqual(["1: late\n", "2: late\n"]);
  });
});

test("delivers 5,000 events to a subscriber immediately while coalescing them for a blocked script", async () => {
  const { hub, dir, results, readOutput } = createTestHub([
    'cd $DIR || exit; until [ -e open ]; do sleep 0.02; done; echo "$SERF_EVENT$SERF_USER_EVENT\n$SERF_MEMBER_PORTS" >>told',
  ]);
  const seen: SerfEvent[] = [];
  hub.subscribe("", (event) => seen.push(event));
  const expected = new Map<string, string>();
  for (let index = 0; index < 5_000; index += 1) {
    const round = Math.floor(index / 50);
    const kind = round === 0 ? "member-join" : eventCycle[(round + index) % eventCycle.length];
    const event = memberEvent(
      kind ?? "member-join",
      createMember(`n${index % 50}`, { port: index + 1 }),
    );
    hub.dispatch(event);
    expected.set(`n${index % 50}`, summarize(event.kind, `127.0.0.1:${index + 1}`));
    if (round % 10 === 9 && index % 50 === 0) hub.dispatch(userEvent(`-round-${round}`));
  }
  hub.dispatch(userEvent("-end"));
  expect(seen).toHaveLength(5_011);
  writeFileSync(join(dir, "open"), "");
  await eventually("the last event", () => readOutput("told").includes("user-end"));
  const delivered = new Map<string, string>();
  let kind = "";
  for (const line of readOutput("told").split("\n")) {
    const [name = "", address] = line.split("\t");
    if (address === undefined) kind = line === "" ? kind : line;
    else delivered.set(name, summarize(kind, address));
  }
  expect(Object.fromEntries(delivered)).toEqual(Object.fromEntries(expected));
  expect(readOutput("told").match(/user-round-\d+/g)).toHaveLength(10);
  expect(hub.counters).toMatchObject({ dropped: 0 });
  expect(new Set(results())).toEqual(new Set(["ok"]));
  expect(hub.counters.merged).toBeGreaterThan(4_000);
});

/**
 * Summarizes a member's state. The address of a failed member is ignored, because the script may
 * never have seen the latest one.
 */
const summarize = (kind: string, address: string) =>
  kind === "member-failed" ? "failed" : address;

/** The events that each member cycles through. */
const eventCycle = ["member-update", "member-failed", "member-join"] as const;

test("passes an event through all of its handlers before the next event starts", async () => {
  const { hub, advance, gate, waitForRuns, readOutput } = createTestHub([
    "*=echo heard >>$DIR/order",
    "member-join=cd $DIR || exit; read _ <gate; echo added >>order",
    "member-leave,member-failed=echo removed >>$DIR/order",
  ]);
  const open = gate("gate");
  hub.dispatch(memberEvent("member-join", createMember("a")));
  await waitForRuns(1);
  hub.dispatch(memberEvent("member-failed", createMember("b")));
  await advance(30_000);
  await open();
  await waitForRuns(4);
  expect(readOutput("order")).toBe("heard\nadded\nheard\nremoved\n");
});

test.runIf(process.platform === "linux").for([
  { input: "ignores", command: "true", runs: "join join update " },
  { input: "redirects", command: "cat </dev/null", runs: "join join update " },
  { input: "reads", command: "cat >/dev/null", runs: "join update " },
])("after a retried join, a later script that $input its input gets $runs", async (example) => {
  const { hub, advance, waitForRuns, readOutput } = createTestHub([
    "retry:member-join=cd $DIR || exit; test -e tried || ! touch tried",
    `${example.command}; printf '%s ' "$SERF_EVENT" >>$DIR/runs`,
  ]);
  hub.dispatch(memberEvent("member-join", createMember("a")));
  await waitForRuns(2);
  await advance(1_000);
  await waitForRuns(3);
  hub.dispatch(memberEvent("member-update", createMember("a")));
  await eventually("the update has run", () => readOutput("runs").includes("update"));
  expect(readOutput("runs").replaceAll("member-", "")).toBe(example.runs);
});

test("on reload, lets running scripts finish and drops queued events only for removed handlers", async () => {
  const keptScript = "cd $DIR || exit; read _ <gate; cat >>stays";
  const removedScript = "cd $DIR || exit; read _ <gate2; cat >>goes";
  const { hub, gate, lines, waitForRuns, readOutput } = createTestHub([
    `*=${keptScript}`,
    `user=${removedScript}`,
  ]);
  const [open, open2] = [gate("gate"), gate("gate2")];
  for (const payload of ["1", "2"]) hub.dispatch(userEvent("x", payload));
  await open();
  await eventually("both run", () => hub.journal.runs().length === 3);
  hub.setHandlers([
    { filter: { kind: "user", name: "" }, script: keptScript },
    { filter: { kind: "user", name: "x" }, script: "cat >>$DIR/comes" },
  ]);
  expect(lines("INFO").at(-1)).toBe('dropped queued events for removed handlers {"waiting":1}');
  hub.dispatch(userEvent("x", "3"));
  await open2();
  await waitForRuns(2);
  for (const count of [3, 5]) {
    await open();
    await waitForRuns(count);
  }
  expect(readOutput("comes")).toBe("3\n");
  expect(readOutput("stays")).toBe("1\n2\n3\n");
  expect(readOutput("goes")).toBe("1\n");
});

describe("EventHub.stop", () => {
  test("waits for a running script and drops queued events", async () => {
    const { hub, gate, readOutput, lines } = createTestHub([
      "cd $DIR || exit; echo >begun; read _ <gate; echo >ended",
    ]);
    const open = gate("gate");
    hub.dispatch(userEvent("1"));
    hub.dispatch(userEvent("2"));
    await eventually("the script began", () => readOutput("begun") !== "");
    const stopped = hub.stop();
    await open();
    await stopped;
    expect(readOutput("ended")).toBe("\n");
    expect(lines("WARN")).toEqual([
      expect.stringMatching(/^dropped queued handler events during shutdown.*1/),
    ]);
  });

  test.for([
    { what: "SIGTERM", trap: "echo cleaned >cleaned; exit 1", cleaned: "cleaned\n" },
    { what: "SIGKILL", trap: "", cleaned: "" },
  ])("terminates a script that exceeds the grace period with $what", async ({ trap, cleaned }) => {
    const { hub, advance, results, readOutput } = createTestHub([
      `cd $DIR || exit; trap '${trap}' TERM; echo $$ >new; mv new pid; while :; do sleep 0.02; done`,
    ]);
    hub.dispatch(userEvent("1"));
    const pid = Number(await eventually("the script began", () => readOutput("pid") || undefined));
    const stopped = hub.stop();
    await advance(3_000);
    if (trap !== "") await waitForExit(pid);
    await advance(1_000);
    await stopped;
    expect(hasExited(pid)).toBe(true);
    expect(readOutput("cleaned")).toBe(cleaned);
    hub.dispatch(userEvent("2"));
    expect(results()).toEqual(["stopped"]);
  });

  test("counts the wait for a queued user event towards the grace period", async () => {
    const { hub, advance, gate, results } = createTestHub([
      'cd "$DIR"; read _ <started; read _ <resume',
    ]);
    const started = gate("started");
    gate("resume");
    hub.dispatch(userEvent("1"));
    hub.dispatch(userEvent("2"));
    await started();
    const stopped = hub.stop({ hasLeft: true });
    await advance(1_000);
    await advance(2_000);
    await stopped;
    expect(results()).toEqual(["stopped"]);
  });

  test("stops immediately and leaves no files when no script is running", async () => {
    const { hub, dir } = createTestHub(["true"]);
    await hub.stop();
    expect(readdirSync(dir)).toEqual([]);
  });
});

describe("shutdown of an agent that owns its process", () => {
  const script = 'cd "$DIR"; read _ <started; read _ <resume; wc -c >size';

  test("leaves a script running, and no longer applies its timeout", async () => {
    const { hub, gate, stop, advance, waitForRuns, results } = createTestHub([script], {
      ownsProcess: true,
    });
    const [started, resume] = [gate("started"), gate("resume")];
    hub.dispatch(userEvent("x", "input"));
    await started();
    await stop();
    await advance(60_000);
    await resume();
    await waitForRuns(1);
    expect(results()).toEqual(["ok"]);
  });

  test("terminates a script whose input would be cut short", async () => {
    const { hub, gate, stop, results } = createTestHub([script], { ownsProcess: true });
    const started = gate("started");
    gate("resume");
    hub.dispatch(userEvent("x", "a".repeat(2_000_000)));
    await started();
    await stop();
    expect(results()).toEqual(["stopped"]);
  });
});
