import { hostname } from "node:os";
import { expect, test } from "vitest";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import { listReloadLosses } from "../../../../../src/proxies/haproxy/config/reload-losses.ts";
import { StickTableMonitor } from "../../../../../src/proxies/haproxy/runtime/stick-table-monitor.ts";

function summarize(text: string, flags: string[] = []): string[] {
  const config = new ParsedHaproxyConfig(text, { variables: {} });
  return listReloadLosses(config, config.stateFile, flags).map((loss) => loss.summary);
}

const checked = "backend db\nserver a 10.0.0.1:80 check";
const stateFile = "global\nserver-state-file /run/states";

test.for([
  ["no state file", checked, true],
  ["an inherited check", "defaults\ndefault-server check\nlisten db\nserver a 10.0.0.1:80", true],
  ["a state file that is not loaded", `${stateFile}\n${checked}`, true],
  ["no file to load", `${checked}\nload-server-state-from-file global`, true],
  ["a file per backend", `${stateFile}\n${checked}\nload-server-state-from-file local`, true],
  ["a state file", `${stateFile}\ndefaults\nload-server-state-from-file global\n${checked}`, false],
  ["no checks", "backend db\nserver a 10.0.0.1:80", false],
] as const)("with %s, judges whether a reload loses health", ([, text, isLost]) => {
  const summary =
    "a reload briefly sends traffic to the servers of db that fail their health checks";
  expect(summarize(text)).toEqual(isLost ? [summary] : []);
});

const table = "backend db\nstick-table type ip size 1k peers lb";

test.for([
  ["no peers", "backend db\nstick-table type ip size 1k", [], true],
  ["only remote peers", `peers lb\npeer far-away 10.0.0.2:1\n${table}`, [], true],
  ["disabled peers", `peers lb\ndisabled\nbind :1\n${table}`, [], true],
  ["a table among remote peers", "peers db\npeer far-away 10.0.0.2:1\ntable t type ip", [], true],
  ["the host name as a peer", `peers lb\npeer ${hostname()} 10.0.0.1:1\n${table}`, [], false],
  ["localpeer", `global\nlocalpeer me\npeers lb\npeer me 10.0.0.1:1\n${table}`, [], false],
  ["-L", `peers lb\npeer me 10.0.0.1:1\n${table}`, ["-L", "me"], false],
  ["$HAPROXY_LOCALPEER", `peers lb\npeer "$HAPROXY_LOCALPEER" 10.0.0.1:1\n${table}`, [], false],
  ["a bind line", `peers lb\nbind :1\n${table}`, [], false],
] as const)("with %s, judges whether a reload loses a stick table", ([, text, flags, isLost]) => {
  expect(summarize(text, [...flags])).toEqual(
    isLost ? ["a reload empties the stick tables of db"] : [],
  );
});

test.for([
  ["an unfinished resync", 1, "disabled=0 flags=0x11", 3, true],
  ["a finished resync", 1, "disabled=0 flags=0x1103", 3, false],
  ["a disabled section", 1, "disabled=1 flags=0x0", 3, false],
  ["empty tables", 1, "disabled=0 flags=0x11", 0, false],
  ["a resync that has taken 30 s", 30, "disabled=0 flags=0x11", 3, false],
  ["an unknown format", 1, "status=resyncing", 3, false],
] as const)("with %s, judges whether a reload should wait", async ([, age, peers, used, waits]) => {
  const responses = [
    `Uptime_sec: ${age}`,
    `0x5653: [27/Dec/2026:00:22:57] id=lb ${peers} resync_timeout=4s\n  0x5654: id=me(local)\n        flags=0x0`,
    `# table: db, type: ip, size:1024, used:${used}`,
  ];
  const socket = { path: "", send: async () => responses };
  expect(await new StickTableMonitor().isResyncing(socket, "1@1")).toBe(waits);
});
