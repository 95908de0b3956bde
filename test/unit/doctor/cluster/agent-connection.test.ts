import { expect, test } from "vitest";
import { asOperatorErrorOrRethrow } from "../../../../src/base/errors.ts";
import {
  checkAgent,
  openAgentConnection,
} from "../../../../src/doctor/cluster/agent-connection.ts";
import type { DoctorOptions } from "../../../../src/doctor/options.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";
import { refuseConnections } from "../../../support/system/refuse-connections.ts";

async function diagnose(target: DoctorOptions["target"]) {
  const options = { target, agentConfig: { isConfigured: false }, proxyConfigs: [], services: [] };
  const examination = options as unknown as DoctorOptions;
  return checkAgent(
    examination,
    await openAgentConnection(examination).catch(asOperatorErrorOrRethrow),
  );
}

test('reports a stopped agent as not running even if its host name contains "auth"', async () => {
  refuseConnections();
  const [finding] = await diagnose({ host: "auth-1", port: 7373, authKey: "" });
  expect(finding?.found).toBe("not running: dial tcp auth-1:7373: connect: connection refused");
  expect(finding?.remedy.join()).not.toContain("-rpc-auth");
});

test.for(["", "wrong"])(
  "suggests -rpc-auth when the agent rejects the token %j",
  async (authKey) => {
    const { port } = await TestRpcServer.start({ authKey: "secret" });
    const [finding] = await diagnose({ host: "127.0.0.1", port, authKey });
    expect(finding?.remedy.join()).toContain("-rpc-auth");
  },
);
