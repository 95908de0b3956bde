import { expect, test } from "vitest";
import { diffLines, parseHandlerError, parseMemberEvent } from "../../../demo/agent-monitor.ts";
import { parseBackendList } from "../../../demo/builtin.ts";
import { parseServersState } from "../../../demo/haproxy.ts";
import { parseUpstreamServers } from "../../../demo/nginx.ts";
import { parseOptions, selectModes } from "../../../demo/options.ts";

const stamp = "    2026/11/21 10:37:00";

test.for([
  { line: `${stamp} [INFO] serf: EventMemberJoin: web1 127.0.0.11`, news: ["joined", "web1"] },
  { line: `${stamp} [INFO] serf: EventMemberLeave: web1 127.0.0.11`, news: ["left", "web1"] },
  { line: `${stamp} [INFO] serf: EventMemberLeave (forced): a 127.0.0.1`, news: ["left", "a"] },
  { line: `${stamp} [INFO] serf: EventMemberFailed: web1 127.0.0.11`, news: ["failed", "web1"] },
  { line: `${stamp} [INFO] serf: EventMemberUpdate: web1`, news: ["was updated", "web1"] },
  { line: `${stamp} [INFO] agent: Received event: member-join`, news: undefined },
])("parses the member event $news from $line", ({ line, news }) => {
  const event = parseMemberEvent(line);
  expect(event && [event.label, event.name]).toEqual(news);
});

test.for([
  {
    line: `${stamp} [DEBUG] agent: Event 'member-join' script output: no file x\\n`,
    complaint: "no file x",
  },
  { line: `${stamp} [DEBUG] agent: Event 'member-join' script output: `, complaint: undefined },
  {
    line: `${stamp} [ERR] agent: Error invoking script ''/a b/c.sh'': exit status 3`,
    complaint: "failed: exit status 3",
  },
  { line: `${stamp} [INFO] serf: EventMemberJoin: a 127.0.0.1`, complaint: undefined },
])("parses the handler error $complaint from $line", ({ line, complaint }) => {
  expect(parseHandlerError(line)).toBe(complaint);
});

test("parses HAProxy's server state by column name", () => {
  const head =
    "1\n# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight " +
    "srv_iweight srv_time_since_last_change srv_check_status srv_check_result srv_check_health " +
    "srv_check_state srv_agent_state bk_f_forced_id srv_f_forced_id srv_fqdn srv_port srvrecord\n";
  const up = "3 web 1 web1 127.0.0.11 2 0 1 1 4 15 3 4 6 0 0 0 - 20129 - 0 0 - - 0\n";
  const down = "3 web 2 web2 127.0.0.12 0 0 1 1 4 15 2 0 6 0 0 0 - 27037 - 0 0 - - 0\n";
  const maintenance = "3 web 3 web3 127.0.0.13 0 1 1 1 4 15 3 4 6 0 0 0 - 26675 - 0 0 - - 0\n";
  const served = parseServersState(`${head}${up}${down}${maintenance}\n`);
  expect(served).toEqual(["127.0.0.11:20129", "127.0.0.12:27037 (down)"]);
  expect(parseServersState(`${head}\n`)).toEqual([]);
});

test("parses nginx upstream servers and skips those marked down", () => {
  const config = `
  upstream web {
    # gossipd begin
        server 127.0.0.11:24170 max_fails=1 fail_timeout=2s; # web1
        server 127.0.0.12:22098; # down
        server 127.0.0.1:1 down;
    # gossipd end
  }
  server { listen 127.0.0.1:80; }`;
  expect(parseUpstreamServers(config)).toEqual(["127.0.0.11:24170", "127.0.0.12:22098"]);
});

test("rejects the whole backend list if any line is invalid", () => {
  const first = { name: "web1", ip: "127.0.0.11", port: 8080 };
  expect(parseBackendList("web1 127.0.0.11 8080\n")).toEqual([first]);
  expect(parseBackendList("")).toEqual([]);
  for (const bad of ["web1 127.0.0.11", "a b 127.0.0.11 80", "web1 localhost 80", "w 1.2.3.4 0"]) {
    expect(() => parseBackendList(`web1 127.0.0.11 8080\n${bad}\n`), bad).toThrow(
      /invalid backend/,
    );
  }
});

test("diffLines returns the added and removed lines", () => {
  expect(diffLines("  a\n  b\n", "  b\n  c\n\n")).toEqual({ added: ["c"], removed: ["a"] });
});

test("parses options and rejects unknown options and proxies", () => {
  const defaults = { help: false, script: false, proxy: "auto", agent: undefined };
  expect(parseOptions([])).toEqual(defaults);
  expect(parseOptions(["--script", "--proxy", "nginx"])).toEqual({
    ...defaults,
    script: true,
    proxy: "nginx",
  });
  expect(() => parseOptions(["--proxy", "varnish"])).toThrow(
    "--proxy varnish: must be one of auto, haproxy, nginx, builtin",
  );
  expect(() => parseOptions(["--scripted"])).toThrow(/--scripted/);
});

test.for([
  { args: [], isScripted: true, modes: ["handler", "lb"] },
  { args: [], isScripted: false, modes: ["handler"] },
  { args: ["--mode", "handler"], isScripted: false, modes: ["handler"] },
  { args: ["--mode", "lb"], isScripted: true, modes: ["lb"] },
  { args: ["--agent", "serf"], isScripted: true, modes: ["handler"] },
])(
  "selects the modes $modes for the arguments $args (scripted: $isScripted)",
  ({ args, isScripted, modes }) => {
    expect(selectModes(parseOptions(args), isScripted)).toEqual(modes);
  },
);

test("rejects an unknown mode, and the lb mode with an agent other than gossipd", () => {
  expect(() => parseOptions(["--mode", "x"])).toThrow("--mode x: must be one of handler, lb");
  expect(() => parseOptions(["--mode", "lb", "--agent", "serf"])).toThrow("needs gossipd");
});

test("skips the managed block's markers in a backend list", () => {
  const list = "# gossipd begin web\nweb1 127.0.0.11 80\n# gossipd end web\n";
  expect(parseBackendList(list)).toEqual([{ name: "web1", ip: "127.0.0.11", port: 80 }]);
});

test("counts an HAProxy server enabled through the runtime API as active and ignores a draining one", () => {
  const state =
    "1\n# be_id srv_addr srv_port srv_op_state srv_admin_state\n1 127.0.0.11 80 2 4\n1 127.0.0.12 80 2 12\n";
  expect(parseServersState(state)).toEqual(["127.0.0.11:80"]);
});
