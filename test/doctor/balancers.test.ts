import { join } from "node:path";
import { expect, test } from "vitest";
import { checkBalancers } from "../../src/doctor/balancers.js";
import { ApplicationProblemCache } from "../../src/doctor/peer-client.js";
import { readLbConfig } from "../../src/lb/config/config-file.js";
import type { LbStatusResponse } from "../../src/lb/queries.js";
import { tempDir } from "../agent/temp-dir.js";
import { formatProblems, summarizeFindings } from "./helpers.js";

const inSyncStatus: LbStatusResponse = {
  balancer: "haproxy",
  version: "1",
  applied: "1",
  ok: true,
  holds: 0,
  reason: null,
};

/** Checks a balancer whose HAProxy binary and config file do not exist on this machine. */
async function runCheck(
  statuses: readonly LbStatusResponse[],
  hasAgentAccess: boolean,
): Promise<string> {
  const directory = tempDir({});
  const pools = [{ members: "role=web", port: 80 }];
  const binary = join(directory, "haproxy");
  const balancers = [{ config: join(directory, "none", "haproxy.cfg"), binary, pools }];
  const file = join(tempDir({ "lb.json": JSON.stringify({ balancers }) }), "lb.json");
  const findings = await checkBalancers({
    config: readLbConfig(file),
    path: "/nowhere",
    view: undefined,
    deps: {
      applications: new ApplicationProblemCache(undefined),
      peers: undefined,
      reservedPorts: new Set(),
      members: [],
    },
    status: undefined,
    agentStatuses: statuses,
    hasAgentAccess,
    file,
  });
  return `${formatProblems(findings)}\n${summarizeFindings(findings).join("\n")}`;
}

test("reports the proxy as healthy when doctor cannot access it but the agent reports it as in sync", async () => {
  const report = await runCheck([inSyncStatus], false);
  expect(report).not.toMatch(/^(fail|warn)/m);
  expect(report).toContain("healthy, according to the agent");
});

test.for([
  { reported: "no status", answers: [], hasAgentAccess: false },
  {
    reported: "a pending change",
    answers: [{ ...inSyncStatus, applied: null }],
    hasAgentAccess: false,
  },
  {
    reported: "in sync and doctor has the same access",
    answers: [inSyncStatus],
    hasAgentAccess: true,
  },
])(
  "fails the check for a missing proxy binary (agent status: $reported)",
  async ({ answers, hasAgentAccess }) => {
    expect(await runCheck(answers, hasAgentAccess)).toMatch(/^fail.*cannot execute/m);
  },
);

test("includes the given -lb file in the suggested command for starting an agent", async () => {
  expect(await runCheck([], false)).toMatch(/gossipd agent -lb \/\S+\/lb\.json,/);
});
