import { expect, test } from "vitest";
import { defaultSettings } from "../../../../src/agent/config/merge.ts";
import {
  logSettingChanges,
  logTagChanges,
  mergeReloadableSettings,
} from "../../../../src/agent/config/reloadable-settings.ts";
import { type PartialSettings, settingDefinitions } from "../../../../src/agent/config/settings.ts";
import { formatLogLine } from "../../../../src/agent/log/log-router.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

/** Returns the lines that a reload logs, without timestamps. */
function reloadLogLines(before: PartialSettings, after: PartialSettings): string[] {
  const log = new RecordedLog();
  const running = { ...defaultSettings, ...before };
  const configured = { ...defaultSettings, ...after };
  logSettingChanges(log, running, configured);
  logTagChanges(log, running, configured);
  const records = log.lines.map((line) => ({ ...line, time: 0, component: "agent" }));
  return records.map((record) => formatLogLine(record).slice("YYYY/MM/DD HH:MM:SS ".length));
}

const tags = (pairs: Record<string, string>) => new Map(Object.entries(pairs));

test.for<{ before: PartialSettings; after: PartialSettings; lines: string[] }>([
  {
    before: { logLevel: "info" },
    after: { logLevel: "debug", leaveOnTerminate: false },
    lines: [
      "[INFO] agent: setting changed setting=log_level from=info to=debug",
      "[INFO] agent: setting changed setting=leave_on_terminate from=true to=false",
    ],
  },
  {
    before: { eventHandlers: ["a.sh", "b.sh", "a.sh"] },
    after: { eventHandlers: ["a.sh", "user=c d"] },
    lines: [
      "[INFO] agent: event handler removed handler=b.sh",
      "[INFO] agent: event handler removed handler=a.sh",
      '[INFO] agent: event handler added handler="user=c"',
    ],
  },
  {
    before: { eventHandlers: ["user:a=curl https://hooks/secret1"] },
    after: {
      eventHandlers: ["user:a=curl https://hooks/secret1", "state:role=web=curl -H secret2"],
    },
    lines: ['[INFO] agent: event handler added handler="state:role=web=curl (state:role=web)"'],
  },
  {
    before: { eventHandlers: ["a.sh", "b.sh"] },
    after: { eventHandlers: ["b.sh", "a.sh"] },
    lines: ["[INFO] agent: event handlers reordered"],
  },
  {
    before: { tags: tags({ a: "1", b: "1", c: "1" }) },
    after: { tags: tags({ a: "1", b: "2", d: "1" }) },
    lines: [
      "[INFO] agent: configured tag changed tag=b from=1 to=2",
      "[INFO] agent: configured tag changed tag=c from=1",
      "[INFO] agent: configured tag changed tag=d to=1",
    ],
  },
  {
    before: { role: "", tags: tags({}) },
    after: { role: "web", tags: tags({ role: "web" }) },
    lines: ["[INFO] agent: configured tag changed tag=role to=web"],
  },
  {
    before: { rpcAuth: "s3cret", bind: "a", retryInterval: 1_000 },
    after: { rpcAuth: "s3cr3t", bind: "b", retryInterval: 2_000, retryJoin: ["x"] },
    lines: [
      '[WARN] agent: changed settings require a restart to take effect settings="bind retry_join retry_interval rpc_auth"',
    ],
  },
  {
    before: { startJoin: ["a"], tags: tags({ a: "1" }), configPaths: ["x"] },
    after: { startJoin: ["a"], tags: tags({ a: "1" }), configPaths: ["x"] },
    lines: [],
  },
])("logs the changes when reloading from $before to $after", ({ before, after, lines }) => {
  expect(reloadLogLines(before, after)).toEqual(lines);
});

test("keeps the running value of a setting that needs a restart and warns about it on every reload", () => {
  const before = { ...defaultSettings, bind: "a", logLevel: "info" };
  const after = { ...defaultSettings, bind: "b", logLevel: "warn" };
  const merged = mergeReloadableSettings(before, after);
  expect(merged).toMatchObject({ bind: "a", logLevel: "warn" });
  expect(reloadLogLines(merged, after)).toEqual([
    "[WARN] agent: changed settings require a restart to take effect settings=bind",
  ]);
});

test("marks the expected set of settings as reloadable", () => {
  const reloadable = settingDefinitions.filter((option) => option.reloadable === true);
  expect(reloadable.map(({ field }) => field).sort()).toEqual([
    "dnsAllow",
    "dnsDatacenter",
    "dnsDomain",
    "dnsServices",
    "dnsTtl",
    "drainTimeout",
    "eventHandlers",
    "lbFile",
    "leaveOnTerminate",
    "loadBalancer",
    "logLevel",
    "remoteControl",
    "role",
    "skipLeaveOnInterrupt",
    "tags",
  ]);
});
