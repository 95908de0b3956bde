import { expect, test } from "vitest";
import { createJsonLogFormatter } from "../../../../src/agent/log/json-format.ts";
import { LogRouter } from "../../../../src/agent/log/log-router.ts";

const record = { time: 0, level: "warn", component: "serf", fields: {}, message: "m" } as const;

test("formats a record as one JSON object with typed fields", () => {
  const fields = { count: 2, reason: new Error("failed"), absent: undefined, level: "x" };
  expect(createJsonLogFormatter()({ ...record, fields })).toBe(
    '{"level":"warn","time":"1970-01-01T00:00:00.000Z","component":"serf","count":2,"reason":"failed","_level":"x","msg":"m"}\n',
  );
});

test("escapes line breaks and bidirectional overrides without changing the parsed value", () => {
  const message = 'a\nb\u2028\u202e\u007f"%s';
  const line = createJsonLogFormatter()({ ...record, message });
  expect(line).toMatch(/^[ -~]+\n$/);
  expect(JSON.parse(line).msg).toBe(message);
});

test("syslog still receives text when stdout is JSON", () => {
  const received: string[] = [];
  const logs = new LogRouter("info", () => {}, createJsonLogFormatter());
  logs.copyTo((_level, text) => received.push(text));
  logs.forComponent("agent").info({ count: 1 }, "started");
  expect(received).toEqual(["agent: started count=1"]);
});
