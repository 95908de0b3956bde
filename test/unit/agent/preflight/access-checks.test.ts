import { expect, test } from "vitest";
import { listAccessNotes } from "../../../../src/agent/preflight/access-checks.ts";

const defaults = {
  httpAddr: [],
  httpToken: "",
  keyringFile: "",
  rpcAddr: "127.0.0.1:7373",
  rpcAuth: "",
};

test.for([
  { changes: {}, note: undefined },
  { changes: { httpAddr: ["7380", "localhost:1", "[::1]:2", "unix:/run/a"] }, note: undefined },
  { changes: { httpAddr: ["0.0.0.0:7380"] }, note: "set http_token" },
  { changes: { httpAddr: ["web1:7380"], httpToken: "t" }, note: "must send http_token" },
  { changes: { keyringFile: "keys.json" }, note: "only root and the agent's user" },
  { changes: { httpAddr: ["[::]:7380"] }, note: "unless it connects to 127.0.0.1:7380" },
  { changes: { keyringFile: "keys.json", rpcAddr: ":73" }, note: "with -rpc-addr 127.0.0.1:73" },
  { changes: { keyringFile: "keys.json", rpcAuth: "t" }, note: undefined },
])("notes $note for $changes", ({ changes, note }) => {
  const expected = note === undefined ? [] : [expect.stringContaining(note)];
  expect(listAccessNotes({ ...defaults, ...changes }, false)).toEqual(expected);
});

test.for([
  { changes: { httpAddr: ["10.89.0.2:7380"] }, note: "add the http_addr 127.0.0.1:7380" },
  { changes: { keyringFile: "k", rpcAddr: "10.89.0.2:73" }, note: "nobody can run gossipd keys" },
])("notes $note for $changes only in rootless Podman", ({ changes, note }) => {
  const settings = { ...defaults, ...changes };
  expect(listAccessNotes(settings, true)).toEqual([expect.stringContaining(note)]);
  expect(listAccessNotes(settings, false).join()).not.toContain("Podman");
});
