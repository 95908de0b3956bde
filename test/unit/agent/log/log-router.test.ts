import { describe, expect, test } from "vitest";
import { formatLogLine, LogRouter } from "../../../../src/agent/log/log-router.ts";

/** Creates a log router at `level` and a function that returns its output without timestamps. */
function createLogs(level: string): { logs: LogRouter; written: () => string[] } {
  const output: string[] = [];
  const logs = new LogRouter(level, (text) => output.push(text));
  return { logs, written: () => output.map(stripTime) };
}

function stripTime(text: string): string {
  return text.replace(/\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d/, "TIME");
}

describe("formatLogLine", () => {
  const time = new Date(2026, 10, 3, 4, 5, 6, 789).getTime();
  const record = { time, level: "info", component: "serf", fields: {}, message: "hello" } as const;

  test("uses Serf's log format in local time", () => {
    expect(formatLogLine(record)).toBe("2026/11/03 04:05:06 [INFO] serf: hello");
  });

  test.for([
    { level: "trace", name: "TRACE" },
    { level: "debug", name: "DEBUG" },
    { level: "warn", name: "WARN" },
    { level: "error", name: "ERR" },
  ] as const)("labels the level $level as $name", ({ level, name }) => {
    expect(formatLogLine({ ...record, level })).toBe(`2026/11/03 04:05:06 [${name}] serf: hello`);
  });

  test("appends the fields as key=value pairs", () => {
    const fields = {
      member: "web-1",
      reason: 'no "route"',
      empty: "",
      count: 3,
      absent: undefined,
      list: ["a"],
      failure: new Error("gone"),
    };
    expect(stripTime(formatLogLine({ ...record, fields }))).toBe(
      'TIME [INFO] serf: hello member=web-1 reason="no \\"route\\"" empty="" count=3 list=["a"] failure=gone',
    );
  });

  test("escapes control characters in messages and fields", () => {
    const message =
      "EventMemberJoin: a\n2026/11/03 04:05:06 [ERR] agent: forged\u001b[2J\u2028 127.0.0.1";
    const fields = { member: "b\nc\u009b" };
    expect(stripTime(formatLogLine({ ...record, message, fields }))).toBe(
      "TIME [INFO] serf: EventMemberJoin: a\\n2026/11/03 04:05:06 [ERR] agent: forged\\u001b[2J\\u2028 127.0.0.1" +
        ' member="b\\nc\\u009b"',
    );
  });
});

describe("log output to stdout", () => {
  test("buffers log lines until stdout is opened, then writes those at or above the log level with indentation", () => {
    const { logs, written } = createLogs("warn");
    const log = logs.forComponent("agent");
    log.warn({}, "first");
    log.info({}, "too low");
    expect(written()).toEqual([]);
    logs.open();
    log.error({ code: 1 }, "second");
    log.debug({}, "too low");
    expect(written()).toEqual([
      "    TIME [WARN] agent: first\n",
      "    TIME [ERR] agent: second code=1\n",
    ]);
  });

  test("applies a level change to the next line", () => {
    const { logs, written } = createLogs("INFO");
    logs.open();
    const log = logs.forComponent("serf");
    log.debug({}, "before");
    logs.setLevel("Debug");
    log.debug({}, "after");
    expect(written()).toEqual(["    TIME [DEBUG] serf: after\n"]);
  });

  test("keeps the current level when the new one is unknown", () => {
    const { logs, written } = createLogs("err");
    logs.open();
    expect(() => logs.setLevel("loud")).toThrow(
      "Invalid log level: LOUD. Valid log levels are: [TRACE DEBUG INFO WARN ERR]",
    );
    logs.forComponent("agent").warn({}, "too low");
    expect(written()).toEqual([]);
  });

  test("rejects an unknown initial level", () => {
    expect(() => createLogs("error")).toThrow("Invalid log level: ERROR.");
  });
});

describe("log monitor", () => {
  test("replays recent lines at the monitor's level and then streams new ones", () => {
    const { logs } = createLogs("err");
    const log = logs.forComponent("agent");
    log.debug({}, "one");
    log.trace({}, "two");
    const seen: string[] = [];
    const unsubscribe = logs.monitor("debug", (line) => seen.push(stripTime(line)));
    log.info({ a: 1 }, "three");
    log.trace({}, "four");
    unsubscribe();
    unsubscribe();
    log.error({}, "five");
    expect(seen).toEqual(["TIME [DEBUG] agent: one", "TIME [INFO] agent: three a=1"]);
  });

  test("replays the last 512 lines in order", () => {
    const { logs } = createLogs("err");
    const log = logs.forComponent("agent");
    for (let count = 1; count <= 700; count += 1) log.info({}, `line ${count}`);
    const seen: string[] = [];
    logs.monitor("TRACE", (line) => seen.push(line.replace(/.* /, "")));
    expect(seen).toEqual(Array.from({ length: 512 }, (_, index) => String(189 + index)));
  });

  test("rejects an unknown monitor level", () => {
    expect(() => createLogs("err").logs.monitor("loud", () => {})).toThrow(
      "Unknown log level: LOUD",
    );
  });
});
