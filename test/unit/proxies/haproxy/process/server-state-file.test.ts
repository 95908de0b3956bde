import { describe, expect, test } from "vitest";
import { listDeclaredServers } from "../../../../../src/proxies/haproxy/config/declared-servers.ts";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import { filterServerStates } from "../../../../../src/proxies/haproxy/process/server-state-file.ts";
import type { AdminState } from "../../../../../src/rotation/model/desired-state.ts";

/** The column header of HAProxy 2.6. */
const header =
  "# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight srv_iweight srv_time_since_last_change srv_check_status srv_check_result srv_check_health srv_check_state srv_agent_state bk_f_forced_id srv_f_forced_id srv_fqdn srv_port srvrecord srv_use_ssl srv_check_port srv_check_addr srv_agent_addr srv_agent_port";

interface State {
  readonly name?: string;
  readonly addr?: string;
  readonly port?: number;
  readonly op?: number;
  readonly admin?: number;
  readonly weights?: string;
  readonly fqdn?: string;
  readonly agent?: number;
}

/** Returns the mandatory cells of a row, which are all that the new process may load. */
function formatRow({ name = "s01", addr = "10.0.0.1", port = 80, op = 2, ...rest }: State): string {
  const { admin = 0, weights = "100 100", fqdn = "-", agent = 0 } = rest;
  return `3 web 1 ${name} ${addr} ${op} ${admin} ${weights} 10 6 3 4 6 ${agent} 0 0 ${fqdn} ${port} -`;
}

function filterRows(line: string, admission: AdminState | undefined, ...states: State[]) {
  const config = new ParsedHaproxyConfig(`backend web\n  ${line}\n`, { variables: {} });
  const targets = listDeclaredServers(config).map((server) => ({ ...server, admission }));
  const rows = states.map((state) => `${formatRow(state)} 1 8081 10.0.0.8 10.0.0.9 8082`);
  const text = filterServerStates(["1", header, ...rows, ""].join("\n"), targets);
  return text?.split("\n").slice(2, -1);
}

const ready = "server s01 10.0.0.1:80 weight 100 check";
const disabled = "server s01 10.0.0.1:80 weight 100 check disabled";
const unchecked = "server s01 10.0.0.1:80 weight 100";

describe("filterServerStates: managed servers", () => {
  test.for<[string, string, AdminState, State, State | undefined]>([
    ["keeps a row that matches the desired state", ready, "ready", {}, {}],
    ["keeps a down server down", ready, "ready", { op: 0 }, { op: 0 }],
    ["drops a row with a different address", ready, "ready", { addr: "10.0.0.2" }, undefined],
    ["drops a row with a different port", ready, "ready", { port: 81 }, undefined],
    ["keeps a slot that was enabled at runtime enabled", ready, "ready", { admin: 4 }, {}],
    ["clears a cancelled drain", ready, "ready", { admin: 8 }, {}],
    ["drops a row whose maintenance was cancelled", ready, "ready", { admin: 1, op: 0 }, undefined],
    [
      "drops the down state of a server without health checks",
      unchecked,
      "ready",
      { op: 0 },
      undefined,
    ],
    ["drains a server whose line is not disabled", ready, "drain", {}, { admin: 8 }],
    ["does not enable a disabled line for a ready server", disabled, "drain", {}, undefined],
    [
      "does not enable a disabled line for a draining server",
      disabled,
      "drain",
      { admin: 8 },
      undefined,
    ],
    [
      "keeps the state and weight that an agent has set",
      `${ready} agent-check`,
      "ready",
      { admin: 12, weights: "50 100", agent: 22 },
      { admin: 8, weights: "50 100", agent: 22 },
    ],
    [
      "drops a row that would disable an agent check",
      `${ready} agent-check`,
      "ready",
      { agent: 18 },
      undefined,
    ],
    [
      "drops a stale row that would re-enable a server that is out",
      disabled,
      "out",
      { admin: 4 },
      undefined,
    ],
    ["takes the weight from the file", ready, "ready", { weights: "10 20" }, {}],
    [
      "takes the default weight if the file has none",
      "server s01 10.0.0.1:80 check",
      "ready",
      { weights: "10 1" },
      { weights: "1 1" },
    ],
  ])("filters the state of a managed server (%s)", ([_, line, admission, before, after]) => {
    expect(filterRows(line, admission, before)).toEqual(
      after === undefined ? undefined : [formatRow(after)],
    );
  });
});

describe("filterServerStates: unmanaged servers", () => {
  test("preserves runtime changes made by an operator", () => {
    for (const state of [{ admin: 1, op: 0 }, { admin: 8 }, { weights: "10 100" }]) {
      expect(filterRows(unchecked, undefined, state)).toEqual([formatRow(state)]);
    }
  });

  test("drops a server's saved state when its address differs from the config", () => {
    expect(filterRows(ready, undefined, { addr: "10.0.0.2" })).toBeUndefined();
  });

  test.for([
    ["check", "-"],
    ["check resolvers dns", "10.0.0.1"],
    ["check init-addr last,none", "10.0.0.1"],
  ])("gives a host name with the options %j the address %j", ([options, addr]) => {
    const fqdn = "web.example";
    expect(filterRows(`server s01 ${fqdn}:80 ${options}`, undefined, { fqdn })).toEqual([
      formatRow({ fqdn, addr }),
    ]);
  });

  test.for<[string, State]>([
    ["a failed check", { op: 0 }],
    ["disable-on-404", { op: 3 }],
    ['"disabled"', { op: 0, admin: 5 }],
    ["a tracked server", { op: 0, admin: 2 }],
    ["an agent check", { admin: 8, agent: 22 }],
  ])("does not keep an unchecked server out because of %s in the old config", ([, state]) => {
    expect(filterRows(unchecked, undefined, state)).toBeUndefined();
  });

  test("matches a server with a host name by its FQDN", () => {
    const line = "server s01 web.example:80 check";
    expect(filterRows(line, undefined, { fqdn: "web.example" })).toHaveLength(1);
    expect(filterRows(line, undefined, { fqdn: "old.example" })).toBeUndefined();
  });
});

test("drops servers that are not in the new config and returns undefined if none remain", () => {
  expect(filterRows(ready, "ready", { name: "gone" })).toBeUndefined();
  expect(filterRows(ready, "ready", { name: "gone" }, {})).toEqual([formatRow({})]);
});

test("returns undefined for output that is not a version 1 state dump", () => {
  expect(filterServerStates("", [])).toBeUndefined();
  expect(filterServerStates("Permission denied", [])).toBeUndefined();
  expect(filterServerStates(`2\n${header}\n${formatRow({})}\n`, [])).toBeUndefined();
});
