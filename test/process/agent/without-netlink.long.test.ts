import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { describe, expect } from "vitest";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import { runCli, waitForMemberStatuses } from "../../support/agent/agents.ts";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const test = agentTest.extend({
  within: async ({ directory }, use) => {
    const program = join(directory, "without-netlink");
    execFileSync("gcc", [
      "-o",
      program,
      join(packageRoot, "test/support/system/without-netlink.c"),
    ]);
    await use([program]);
  },
});

const canRun = process.platform === "linux" && missingPrograms("gcc").length === 0;

describe.runIf(canRun)("in a sandbox that forbids listing the interfaces", () => {
  test("an agent with a configured address joins and passes doctor", async ({ start, within }) => {
    const seed = await start([], { name: "seed" });
    const agent = await start([], { within, join: [seed.gossip] });
    await waitForMemberStatuses([seed, agent], { a: "alive", seed: "alive" });
    expect(agent.output).toMatch(/not watching the configured address.*AF_NETLINK/);
    expect(await agent.cli(["doctor"])).toMatchObject({ code: 0, stderr: "" });
  });

  test.for(["-bind=0.0.0.0:0", "-iface=lo"])(
    "%s fails and names AF_NETLINK",
    async (flag, { within }) => {
      const args = ["agent", `-rpc-addr=${freshIp()}:7373`, flag];
      expect(await runCli("gossipd", args, { within })).toEqual({
        code: 1,
        stdout: expect.stringContaining("add AF_NETLINK to RestrictAddressFamilies"),
        stderr: "",
      });
    },
  );
});
