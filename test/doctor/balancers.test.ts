import { join } from "node:path";
import { expect, test } from "vitest";
import { checkBalancers } from "../../src/doctor/balancers.js";
import { ApplicationProblemCache } from "../../src/doctor/peers.js";
import { readLbConfig } from "../../src/lb/config/config-file.js";
import type { StatusResponse } from "../../src/lb/questions.js";
import { tempDir } from "../agent/temp-dir.js";
import { told, words } from "./files.js";

const served: StatusResponse = {
  balancer: "haproxy",
  version: "1",
  applied: "1",
  ok: true,
  holds: 0,
  reason: null,
};

/** Checks a balancer whose HAProxy binary and config file do not exist on this machine. */
async function examined(answers: readonly StatusResponse[], isOurs: boolean): Promise<string> {
  const folder = tempDir({});
  const pools = [{ members: "role=web", port: 80 }];
  const binary = join(folder, "haproxy");
  const balancers = [{ config: join(folder, "none", "haproxy.cfg"), binary, pools }];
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
    agentStatuses: answers,
    hasAgentAccess: isOurs,
    file,
  });
  return `${words(findings)}\n${told(findings).join("\n")}`;
}

test("trusts an in-sync agent about a proxy that doctor cannot access", async () => {
  const found = await examined([served], false);
  expect(found).not.toMatch(/^(fail|warn)/m);
  expect(found).toContain("the agent says that it is well");
});

test.for([
  { said: "nothing", answers: [], isOurs: false },
  { said: "that it waits", answers: [{ ...served, applied: null }], isOurs: false },
  { said: "that it is served, and may no more than we", answers: [served], isOurs: true },
])("reports a missing proxy when the agent reports $said", async ({ answers, isOurs }) => {
  expect(await examined(answers, isOurs)).toMatch(/^fail.*there is no program/m);
});

test("suggests starting an agent with the actual -lb file", async () => {
  expect(await examined([], false)).toMatch(/gossipd agent -lb \/\S+\/lb\.json,/);
});
