import { expect, onTestFinished, test, vi } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { isAmbiguousUid } from "../../../src/system/processes/user-namespace.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

vi.mock("../../../src/system/processes/user-namespace.ts");

test.runIf(process.platform === "linux")(
  "refuses key commands if the agent's own user ID stands for every unmapped user, and does not advise sudo",
  async () => {
    vi.mocked(isAmbiguousUid).mockImplementation((uid) => uid === process.geteuid());
    const server = await TestRpcServer.start();
    const client = await RpcClient.connect({ host: server.host, port: server.port, authKey: "" });
    onTestFinished(() => client.close());
    const { error } = await client.keys("list");
    expect(error).toMatch(/cannot identify this client's user.*set rpc_auth/);
    expect(error).not.toContain("sudo");
    expect(server.api.calls).toEqual([]);
  },
);
