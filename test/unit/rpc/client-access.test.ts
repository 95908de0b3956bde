import { describe, expect, onTestFinished, test } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";
import { fakeClientAddress } from "../../support/system/client-address.ts";
import { asUnprivilegedUser } from "../../support/system/ordinary-user.ts";

const keyRefusal = /only root and the agent's user can manage keys.*sudo.*rpc_auth/;

async function connect({ host, port }: TestRpcServer, authKey = ""): Promise<RpcClient> {
  const client = await RpcClient.connect({ host, port, authKey });
  onTestFinished(() => client.close());
  return client;
}

test("refuses a public client without rpc_auth, and tells both sides the remedy", async () => {
  const server = await TestRpcServer.start();
  fakeClientAddress(server.port, "203.0.113.9");
  await expect(connect(server)).rejects.toThrow(/203\.0\.113\.9.*rpc_auth.*trusted_networks/);
  expect(server.warnings).toEqual([expect.stringMatching(/trusted_networks.*203\.0\.113\.9/)]);
});

test("serves a public client that has the token, including key commands", async () => {
  const server = await TestRpcServer.start({ authKey: "secret" });
  fakeClientAddress(server.port, "203.0.113.9");
  const client = await connect(server, "secret");
  await client.keys("list");
  expect(server.api.calls).toEqual([expect.stringMatching(/^keys list/)]);
});

test("serves a private client without rpc_auth, except for key commands", async () => {
  const server = await TestRpcServer.start();
  fakeClientAddress(server.port, "10.255.254.9");
  const client = await connect(server);
  expect(await client.members()).toEqual(server.api.members());
  expect((await client.keys("list")).error).toMatch(
    /can manage keys; run the command on the agent's host, or set rpc_auth/,
  );
  expect(server.api.calls).toEqual([]);
});

test.for(["10.89.0.2", "203.0.113.1", "fe80::1%eth0"])(
  "a wildcard listener serves a client at its own address %s, but names the loopback address for key commands",
  async (ip) => {
    const server = await TestRpcServer.start({ host: "0.0.0.0" });
    fakeClientAddress(server.port, ip, ip);
    const client = await connect(server);
    expect(await client.members()).toEqual(server.api.members());
    expect((await client.keys("list")).error).toContain(`-rpc-addr 127.0.0.1:${server.port} `);
    expect(server.api.calls).toEqual([]);
  },
);

test("a wildcard listener accepts key commands through the loopback address", async () => {
  const server = await TestRpcServer.start({ host: "0.0.0.0" });
  await (await connect(server)).keys("list");
  expect(server.api.calls).toHaveLength(1);
});

test.runIf(process.platform === "linux")(
  "identifies the user of a client whose address has a zone",
  async () => {
    const server = await TestRpcServer.start();
    // The kernel's socket table has no zones. A real link-local address would need root.
    fakeClientAddress(server.port, "127.0.0.1%lo", "127.0.0.1%lo");
    await (await connect(server)).keys("list");
    expect(server.api.calls).toHaveLength(1);
  },
);

describe.skipIf(process.platform !== "linux" || process.getuid?.() !== 0)("local users", () => {
  /** A socket belongs to the user who has created it. */
  async function connectUnprivileged(server: TestRpcServer, authKey = ""): Promise<RpcClient> {
    let client: RpcClient | undefined;
    await asUnprivilegedUser(async () => {
      client = await connect(server, authKey);
    });
    return client;
  }

  test.for(["list", "install", "use", "remove"] as const)(
    "refuses the key command %s from another user",
    async (operation) => {
      const server = await TestRpcServer.start();
      const client = await connectUnprivileged(server);
      expect((await client.keys(operation, "a2V5")).error).toMatch(keyRefusal);
      expect(server.api.calls).toEqual([]);
    },
  );

  test("accepts a key command from another user who has the token", async () => {
    const server = await TestRpcServer.start({ authKey: "secret" });
    await (await connectUnprivileged(server, "secret")).keys("list");
    expect(server.api.calls).toHaveLength(1);
  });

  test("an unprivileged agent accepts key commands from root and from its own user", async () => {
    const server = await TestRpcServer.start();
    const [root, owner] = [await connect(server), await connectUnprivileged(server)];
    // The first command loads code, which only root may be able to read.
    await root.keys("list");
    await asUnprivilegedUser(() => Promise.all([root.keys("list"), owner.keys("list")]));
    expect(server.api.calls).toHaveLength(3);
  });
});
