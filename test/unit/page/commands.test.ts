import { expect, test } from "vitest";
import { suggestJoinCommand, suggestWhyCommand } from "../../../src/page/commands.tsx";

const agent = {
  name: "edge-1",
  address: "10.0.0.1:7946",
  encrypted: false,
  profile: "lan",
  rpc: "127.0.0.1:7373",
  rpcAuth: false,
};

test.for<[Partial<typeof agent>, string, string | undefined]>([
  [{}, "web-1", "gossipd why web-1"],
  [{ rpc: "127.0.0.1:7399" }, "web-1", "gossipd why -rpc-addr=127.0.0.1:7399 web-1"],
  [{ rpc: "[::1]:7373" }, "web-1", "gossipd why -rpc-addr='[::1]:7373' web-1"],
  [{}, "it's $(me)", "gossipd why 'it'\\''s $(me)'"],
  [{ rpc: "" }, "web-1", undefined],
  [{}, "-all", undefined],
  [{}, "a\nb", undefined],
])(
  "given the agent settings %o, suggests diagnosing member %j with the command %s",
  ([overrides, member, command]) => {
    expect(suggestWhyCommand({ ...agent, ...overrides }, member)?.command).toBe(command);
  },
);

test.for<[Partial<typeof agent>, string]>([
  [{}, "gossipd agent -join=10.0.0.1:7946"],
  [{ profile: "wan" }, "gossipd agent -profile=wan -join=10.0.0.1:7946"],
  [
    { address: "127.0.0.1:7946" },
    "gossipd agent -node=second -bind=127.0.0.1:7947 -rpc-addr=127.0.0.1:7374 -join=127.0.0.1:7946",
  ],
])("given the agent settings %o, suggests the join command %s", ([overrides, command]) => {
  expect(suggestJoinCommand({ ...agent, ...overrides }).command).toBe(command);
});

test("adds hints about the RPC token and the encryption key to the suggested commands", () => {
  expect(suggestWhyCommand({ ...agent, rpcAuth: true }, "a")?.hints.join()).toContain(
    "SERF_RPC_AUTH",
  );
  expect(suggestJoinCommand({ ...agent, encrypted: true }).hints.join()).toContain(
    "GOSSIPD_ENCRYPT_KEY",
  );
});

test("does not call gossip encrypted while encryption is being enabled", () => {
  const hints = suggestJoinCommand({ ...agent, encryptionTransition: true }).hints.join();
  expect(hints).toContain("Encryption is not enforced yet");
  expect(hints).not.toContain("is encrypted");
});
