import { readFileSync } from "node:fs";
import { describe, expect, onTestFinished, test } from "vitest";
import {
  asOperatorErrorOrRethrow,
  withDefaultErrorCode,
  withErrorPrefixAsync,
  wrapOperatorError,
} from "../../../src/base/errors.ts";
import { getErrnoCode } from "../../../src/base/system-errors.ts";
import { Agent, type AgentOptions, OperatorError, RpcClient } from "../../../src/lib/index.ts";
import { getRpcErrorCode } from "../../../src/rpc/errors.ts";

async function start(options: AgentOptions = {}): Promise<Agent> {
  const agent = await Agent.start({ bind: "127.0.0.1:0", rpcAddr: "127.0.0.1:0", ...options });
  onTestFinished(() => agent.stop());
  return agent;
}

async function connect(agent: Agent, authKey = ""): Promise<RpcClient> {
  const client = await RpcClient.connect({ address: agent.rpcAddress ?? "", authKey });
  onTestFinished(() => client.close());
  return client;
}

async function codeOf(operation: () => unknown): Promise<string> {
  try {
    await operation();
    return "no error";
  } catch (thrown) {
    return asOperatorErrorOrRethrow(thrown).code;
  }
}

test("an OperatorError has the default code unless one is given, and keeps its cause", () => {
  const cause = new Error("cause");
  expect(new OperatorError("x", { cause })).toMatchObject({ code: "GOSSIPD_ERR_FAILED", cause });
  expect(new OperatorError()).not.toHaveProperty("cause");
});

test("wrapping an OperatorError preserves its code", async () => {
  const code = "GOSSIPD_ERR_TIMEOUT";
  const error = new OperatorError("x", { code });
  expect(wrapOperatorError("outer", wrapOperatorError("inner", error)).code).toBe(code);
  expect(withDefaultErrorCode(error, "GOSSIPD_ERR_INVALID_CONFIG").code).toBe(code);
  expect(await codeOf(() => withErrorPrefixAsync("outer", () => Promise.reject(error)))).toBe(code);
});

test("the code of an OperatorError is not mistaken for an errno name", () => {
  expect(getErrnoCode(new OperatorError("x"))).toBeUndefined();
});

test("docs/reference/library.md lists exactly the declared codes", () => {
  const codesIn = (path: string) =>
    new Set(readFileSync(new URL(path, import.meta.url), "utf8").match(/GOSSIPD_ERR_\w+/g));
  expect(codesIn("../../../docs/reference/library.md")).toEqual(
    codesIn("../../../src/base/errors.ts"),
  );
});

test.for([
  ["Unsupported command", "GOSSIPD_ERR_UNSUPPORTED"],
  ["this agent knows no topic setup", "GOSSIPD_ERR_UNSUPPORTED"],
  ["No pending queries matching ID", "GOSSIPD_ERR_QUERY_EXPIRED"],
  ["1 error occurred:\n\t* Authentication required\n\n", "GOSSIPD_ERR_JOIN_FAILED"],
  ["unknown node Authentication required", "GOSSIPD_ERR_FAILED"],
] as const)("the RPC error %j has the code %s", ([text, code]) => {
  expect(getRpcErrorCode(text)).toBe(code);
});

describe.for(["Agent", "RpcClient"])("%s", (kind) => {
  const large = "x".repeat(20_000);
  test.for<[string, string, (api: Agent | RpcClient) => unknown]>([
    ["an invalid filter", "INVALID_FILTER", (api) => api.members({ name: "(" })],
    ["an oversized event", "TOO_LARGE", (api) => api.userEvent("deploy", large)],
    ["an oversized query", "TOO_LARGE", (api) => api.query("load", large).next()],
    ["oversized tags", "TOO_LARGE", (api) => api.setTags({ large })],
    ["a reserved query name", "INVALID_ARGUMENT", (api) => api.query("_serf_x").next()],
    ["a malformed join address", "JOIN_FAILED", (api) => api.join(["/x"])],
    ["a malformed key", "KEY_OPERATION_FAILED", (api) => api.installKey("x")],
  ])("rejects %s with the error code %s", async ([, code, operation]) => {
    const agent = await start();
    const api = kind === "Agent" ? agent : await connect(agent);
    expect(await codeOf(() => operation(api))).toBe(`GOSSIPD_ERR_${code}`);
  });
});

test("Agent.start distinguishes invalid settings from addresses in use", async () => {
  const { rpcAddress = "", self } = await start();
  const bind = `127.0.0.1:${self.port}`;
  expect(await codeOf(() => start({ encryptKey: "x" }))).toBe("GOSSIPD_ERR_INVALID_CONFIG");
  expect(await codeOf(() => start({ bind }))).toBe("GOSSIPD_ERR_AGENT_ADDRESS_IN_USE");
  expect(await codeOf(() => start({ rpcAddr: rpcAddress }))).toBe(
    "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE",
  );
  expect(await codeOf(() => start({ httpAddr: [rpcAddress] }))).toBe("GOSSIPD_ERR_ADDRESS_IN_USE");
});

test("RpcClient distinguishes a wrong token from a closed connection", async () => {
  const agent = await start({ rpcAuth: "secret" });
  expect(await codeOf(() => connect(agent, "wrong"))).toBe("GOSSIPD_ERR_AUTH_INVALID");
  const client = await connect(agent, "secret");
  client.close();
  expect(await codeOf(() => client.members())).toBe("GOSSIPD_ERR_CONNECTION_CLOSED");
});
