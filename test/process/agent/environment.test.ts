import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

test("reads its configuration from the environment and hides secrets from handlers", async ({
  directory,
  start,
}) => {
  const out = join(directory, "out");
  const encryptKey = Buffer.alloc(32, 7).toString("base64");
  const agent = await start([], {
    env: {
      GOSSIPD_RPC_AUTH: "s3cret",
      GOSSIPD_ENCRYPT_KEY: encryptKey,
      GOSSIPD_TAGS: "role=web,x=1",
      GOSSIPD_EVENT_HANDLERS: `user:go=env > ${out}.new && mv ${out}.new ${out}`,
    },
  });
  expect(agent.output).toContain("Encrypted: true");
  const refused = await agent.cli(["members"]);
  expect(refused.stdout).toContain("Authentication required");
  const env = { SERF_RPC_ADDR: agent.rpc, SERF_RPC_AUTH: "s3cret" };
  const { stdout } = await runCli("gossipd", ["members"], { env });
  expect(stdout).toContain("role=web,x=1");
  await runCli("gossipd", ["event", "go"], { env });
  const variables = await eventually("the handler ran", () => {
    try {
      return readFileSync(out, "utf8");
    } catch {
      return undefined;
    }
  });
  expect(variables).toContain("GOSSIPD_TAGS=role=web,x=1");
  expect(variables).not.toMatch(/GOSSIPD_RPC_AUTH|GOSSIPD_ENCRYPT_KEY|s3cret/);
  expect(agent.output).not.toContain("s3cret");
  expect(agent.output).not.toContain(encryptKey);
});

test("prints one error line and exits with 1 for an invalid environment variable", async () => {
  const ip = freshIp();
  const args = ["agent", `-bind=${ip}:${gossipPort}`, `-rpc-addr=${ip}:7373`];
  const env = { GOSSIPD_RETRY_MAX_ATTEMPTS: "many" };
  expect(await runCli("gossipd", args, { env })).toEqual({
    code: 1,
    stdout: '==> Invalid value "many" for GOSSIPD_RETRY_MAX_ATTEMPTS: expected an integer\n',
    stderr: "",
  });
});
