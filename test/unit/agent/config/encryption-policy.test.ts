import { expect, test } from "vitest";
import { type AgentConfig, loadConfig } from "../../../../src/agent/config/config.ts";
import { loadKeyring } from "../../../../src/agent/disk/keyring-file.ts";
import { resolveStartupConfig } from "../../../../src/agent/preflight/startup-config.ts";

const key = { GOSSIPD_ENCRYPT_KEY: Buffer.alloc(16, 1).toString("base64") };
const plainIn = { GOSSIPD_ENCRYPT_VERIFY_INCOMING: "false" };
const plainOut = { GOSSIPD_ENCRYPT_VERIFY_OUTGOING: "false" };

function load(environment: Record<string, string>): AgentConfig {
  return loadConfig({ flags: [{ flag: "bind", value: "127.0.0.1" }], environment });
}

test.for([
  {
    variables: { ...key, ...plainIn, ...plainOut },
    policy: [false, false],
    warnings: ["gossip is not encrypted"],
  },
  {
    variables: { ...key, ...plainIn },
    policy: [false, true],
    warnings: ["unencrypted gossip is accepted"],
  },
  { variables: key, policy: [true, true], warnings: [] },
  { variables: plainIn, policy: [undefined, undefined], warnings: ["no effect without a key"] },
])("loads the policy $policy with the warnings $warnings", ({ variables, policy, warnings }) => {
  const { mistakes, settings } = load(variables);
  const keyring = loadKeyring(settings);
  expect([keyring?.verifyIncoming, keyring?.verifyOutgoing]).toEqual(policy);
  expect(mistakes).toEqual(warnings.map((text) => expect.stringContaining(text)));
});

test("does not start an agent that would send plaintext but reject it", async () => {
  await expect(resolveStartupConfig(load({ ...key, ...plainOut }))).rejects.toThrow(
    "set encrypt_verify_incoming to false too",
  );
});
