import { createServer } from "node:net";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runAgent } from "../../../src/agent/run-agent.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** Runs an agent in this process that is expected to fail at startup. */
async function runFailingAgent(...args: string[]): Promise<{ code: number; lines: string[] }> {
  let output = "";
  const baseArgs = ["-node=a", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"];
  const flags = [...baseArgs, ...args].map((arg) => {
    const [, flag = "", value = ""] = /^-([^=]*)=(.*)$/s.exec(arg) ?? [];
    return { flag, value };
  });
  const out = (text: string): void => {
    output += text;
  };
  const terminal = { program: "gossipd", out, err: out };
  const code = await runAgent({ flags, environment: {} }, terminal);
  return { code, lines: output.trimEnd().split("\n") };
}

const startPrefix = "==> Failed to start the Gossipd agent: ";
const setupPrefix = "==> Failed to setup the Gossipd agent: ";
const levels = "[TRACE DEBUG INFO WARN ERR]";

test.for([
  { arg: "-tag=foo", line: "==> Error: Invalid tag: 'foo' (expected KEY=VALUE, such as role=web)" },
  {
    arg: "-log-level=loud",
    line: `==> Invalid log level: LOUD. Valid log levels are: ${levels}`,
  },
  { arg: "-profile=moon", line: "==> Unknown profile: moon" },
  {
    arg: "-bind=127.0.0.1:x",
    line: "==> Invalid bind address: address tcp/x: unknown port",
  },
  {
    arg: "-encrypt=abc",
    line: '==> Invalid encryption key: illegal base64 data at input byte 0; generate a key with "gossipd keygen"',
  },
  {
    arg: "-config-file=/nonexistent",
    line: "==> Error reading '/nonexistent': open /nonexistent: no such file or directory",
  },
  {
    arg: "-event-handler=foo=x",
    line: "==> Invalid event script: Event 'foo' invoking 'x'",
  },
  {
    arg: "-snapshot=/no/x",
    line: `${startPrefix}Error creating Serf: Failed to setup snapshot: failed to open snapshot: open /no/x: no such file or directory`,
  },
  {
    arg: "-protocol=9",
    line: `${startPrefix}Protocol version '9' too high. Must be in range: [2, 5]`,
  },
  {
    arg: `-tag=a=${"x".repeat(600)}`,
    line: `${startPrefix}Encoded length of tags exceeds limit of 512 bytes`,
  },
  {
    arg: "-keyring-file=/nonexistent",
    line: `${setupPrefix}open /nonexistent: no such file or directory`,
  },
  {
    arg: "-rpc-addr=nonsense",
    line: "==> Error starting RPC listener: listen tcp: address nonsense: missing port in address",
  },
])("rejects $arg with one error line and exit code 1", async ({ arg, line }) => {
  const { code, lines } = await runFailingAgent(arg);
  expect(code).toBe(1);
  expect(lines.filter((outputLine) => !outputLine.startsWith("==> Starting"))).toEqual([line]);
});

test("rejects a node name with an underscore when validate_node_names is set", async () => {
  const config = join(tempDir({ "c.json": '{"validate_node_names":true}' }), "c.json");
  const { code, lines } = await runFailingAgent("-node=a_b", `-config-file=${config}`);
  expect(code).toBe(1);
  expect(lines).toEqual([
    "==> Starting Gossipd agent...",
    `${startPrefix}Node name contains invalid characters "a_b"; use only letters, digits, dashes and dots`,
  ]);
});

test("rejects -tag together with -tags-file", async () => {
  const { lines } = await runFailingAgent("-tags-file=/nonexistent", "-tag=a=b");
  expect(lines.at(-1)).toBe(`${setupPrefix}Tags config not allowed while using tag files`);
});

test("rejects -encrypt together with -keyring-file and prints a hint", async () => {
  const key = Buffer.alloc(16).toString("base64");
  const { lines } = await runFailingAgent("-keyring-file=/nonexistent", `-encrypt=${key}`);
  expect(lines.slice(-2)).toEqual([
    `${setupPrefix}Encryption key not allowed while using a keyring`,
    "==> To use the keyring file, unset GOSSIPD_ENCRYPT_KEY and remove the -encrypt flag and the encrypt_key setting.",
  ]);
});

test("prints warnings before the startup error", async () => {
  const { lines } = await runFailingAgent("-role=x", "-profile=moon");
  expect(lines).toEqual([
    "==> Deprecation warning: 'Role' has been replaced with 'Tags'",
    "==> Unknown profile: moon",
  ]);
});

test("aborts startup when a signal arrives before the agent has been created", async () => {
  const ip = freshNet()(1);
  let output = "";
  const out = (text: string): void => {
    output += text;
    if (text.includes("Starting Gossipd agent...")) process.emit("SIGTERM");
  };
  const flags = [
    { flag: "bind", value: `${ip}:${gossipPort}` },
    { flag: "rpc-addr", value: `${ip}:7373` },
  ];
  const inputs = { flags, environment: {} };
  expect(await runAgent(inputs, { program: "gossipd", out, err: out })).toBe(1);
  await eventually("the address is free", () => canListen(ip), { interval: 20 });
  expect(output).toBe("==> Starting Gossipd agent...\n==> Caught signal: terminated\n");
});

/** Whether the gossip port is free at `ip`. */
async function canListen(ip: string): Promise<boolean> {
  const server = createServer();
  return await new Promise((resolve) => {
    server.once("error", () => resolve(false));
    server.listen(gossipPort, ip, () => server.close(() => resolve(true)));
  });
}
