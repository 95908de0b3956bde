import { chmodSync, symlinkSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { tempDir } from "../../../support/temp-dir.ts";

type Variables = Readonly<Record<string, string>>;

async function runConfig(args: readonly string[], env: Variables = {}) {
  const terminal = new FakeTerminal(env);
  const code = await runCommandLine(["config", ...args], terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

const key = Buffer.alloc(32, 7).toString("base64");

/** Bind to loopback so that no test depends on the host's network interfaces. */
const bind = "-bind=127.0.0.1";

describe("config check", () => {
  test("reports a valid configuration and exits with 0", async () => {
    expect(await runConfig(["check", bind, "-node=a", `-encrypt=${key}`])).toEqual({
      code: 0,
      stdout: "The configuration is valid.\n",
      stderr: "",
    });
  });

  test("reports a missing address only if the whole configuration could be read", async () => {
    const interfaces = vi.spyOn(os, "networkInterfaces").mockReturnValue({});
    syncBuiltinESMExports();
    onTestFinished(() => {
      interfaces.mockRestore();
      syncBuiltinESMExports();
    });
    const directory = tempDir({ "agent.json": '{ "bind": "127.0.0.1", }' });
    const { code, stdout } = await runConfig(["check", `-config-dir=${directory}`]);
    expect({ code, lines: stdout.trim().split("\n") }).toEqual({
      code: 1,
      lines: [expect.stringContaining("agent.json")],
    });
    expect((await runConfig(["check"])).stdout).toContain("cannot determine an address");
  });

  test("prints warnings and still exits with 0", async () => {
    const { code, stdout } = await runConfig(["check", bind, "-role=web"], {
      GOSSIPD_NODENAME: "a",
    });
    expect({ code, lines: stdout.split("\n") }).toEqual({
      code: 0,
      lines: [
        "Warning: unknown environment variable GOSSIPD_NODENAME, did you mean GOSSIPD_NODE_NAME?",
        "Deprecation warning: 'Role' has been replaced with 'Tags'",
        "The configuration is valid.",
        "",
      ],
    });
  });

  test("warns about a non-loopback rpc_addr without rpc_auth", async () => {
    const args = ["check", bind, "-rpc-addr=0.0.0.0:7373"];
    const { code, stdout } = await runConfig(args);
    expect({ code, stdout }).toEqual({
      code: 0,
      stdout:
        "Warning: rpc_addr 0.0.0.0:7373 is reachable from other hosts without authentication; set rpc_auth\n" +
        "The configuration is valid.\n",
    });
    expect((await runConfig(args, { GOSSIPD_RPC_AUTH: "token" })).stdout).toBe(
      "The configuration is valid.\n",
    );
  });

  test("warns about unrunnable handler scripts and literal quotes in values", async () => {
    const directory = tempDir({ "plain.sh": "#!/bin/sh\n" });
    const [plain, missing] = [join(directory, "plain.sh"), join(directory, "missing.sh")];
    const args = [`-event-handler=member-join=${plain} x`, `-event-handler=sh ${plain}`];
    const { code, stdout } = await runConfig(["check", bind, ...args, '-tag=a="b"'], {
      GOSSIPD_EVENT_HANDLERS: `"user:x=${missing}"`,
      GOSSIPD_RPC_AUTH: "'secret'",
    });
    expect({ code, lines: stdout.split("\n").sort() }).toEqual({
      code: 0,
      lines: [
        "",
        "The agent would start, but part of the configuration is ignored or may not work as intended. See the warnings above.",
        `Warning: handler member-join=${plain} x: not executable`,
        `Warning: handler user:x=${missing}: file does not exist`,
        "Warning: the value of -tag (tags) includes literal quotes; remove them if they are unintended (flag -tag)",
        "Warning: the value of rpc_auth includes literal quotes; remove them if they are unintended (environment GOSSIPD_RPC_AUTH)",
      ],
    });
  });

  test("rejects tags that do not fit in max_packet_size", async () => {
    const args = ["check", bind, `-tag=a=${"x".repeat(480)}`];
    expect((await runConfig([...args, "-max-packet-size=1232"])).code).toBe(0);
    expect((await runConfig([...args, "-max-packet-size=512"])).stdout).toContain("shorten it by");
  });

  test("lists every error with its source", async () => {
    const directory = tempDir({
      "a.json": '{"nodename":"x","protocol":9,"start_join":["/x","ok"]}',
      "b.json": "{",
      "keys.json": '["abc"]',
      "tags.json": "[]",
    });
    chmodSync(join(directory, "keys.json"), 0o600);
    const [a, b] = [join(directory, "a.json"), join(directory, "b.json")];
    const args = [
      "check",
      bind,
      `-config-file=${a}`,
      `-config-file=${b}`,
      "-config-file=/nonexistent",
      "-event-handler=user=ok",
      "-event-handler=foo=x",
      "-retry-interval=5",
      `-keyring-file=${join(directory, "keys.json")}`,
      `-tags-file=${join(directory, "tags.json")}`,
      "-rpc-addr=nowhere",
      "-iface=nonexistent0",
      "-log-level=loud",
    ];
    const { code, stdout, stderr } = await runConfig(args, {
      GOSSIPD_PROFILE: "moon",
      GOSSIPD_RETRY_MAX_ATTEMPTS: "many",
      GOSSIPD_RETRY_JOIN: "a:b:c",
      GOSSIPD_USER_EVENT_SIZE_LIMIT: "9217",
      GOSSIPD_QUERY_SIZE_LIMIT: "-1",
    });
    expect(stdout.trimEnd().split("\n").sort()).toEqual(
      [
        'Error: -retry-interval: time: missing unit in duration "5"',
        'Invalid value "many" for GOSSIPD_RETRY_MAX_ATTEMPTS: expected an integer',
        "Error reading '/nonexistent': open /nonexistent: no such file or directory",
        `Error decoding '${a}': '' has invalid keys: nodename, did you mean "node_name"?`,
        `Error decoding '${b}': unexpected end of file; check for a missing closing bracket`,
        "Warning: 'query_size_limit' is too low. Setting to 1024",
        "Warning: handler user=ok: ok was not found in the agent's PATH",
        "Invalid event script: Event 'foo' invoking 'x' (flag -event-handler)",
        "Invalid network interface: route ip+net: no such network interface: 'nonexistent0' (flag -iface)",
        "Invalid log level: LOUD. Valid log levels are: [TRACE DEBUG INFO WARN ERR] (flag -log-level)",
        "Failed to decode key from keyring: illegal base64 data at input byte 0 (flag -keyring-file)",
        "Unknown profile: moon (environment GOSSIPD_PROFILE)",
        `Protocol version '9' too high. Must be in range: [2, 5] (file ${a})`,
        "Failed to decode tags file: expected a JSON object with string values (flag -tags-file)",
        "address nowhere: missing port in address (flag -rpc-addr)",
        "user event size limit exceeds limit of 9216 bytes (environment GOSSIPD_USER_EVENT_SIZE_LIMIT)",
        `Failed to resolve /x: empty node name provided (file ${a})`,
        "Failed to resolve a:b:c: address a:b:c: too many colons in address (environment GOSSIPD_RETRY_JOIN)",
      ].sort(),
    );
    expect({ code, stderr }).toEqual({ code: 1, stderr: "" });
  });

  test.for([
    [
      "-encrypt=abc",
      'Invalid encryption key: illegal base64 data at input byte 0; generate a key with "gossipd keygen" (flag -encrypt)',
    ],
    [`-tag=a=${"x".repeat(600)}`, "Encoded length of tags exceeds limit of 512 bytes (flag -tag)"],
    [
      "-restart=often",
      '-restart (restart): invalid policy "often" (expected no, on-failure, on-failure:N or always) (flag -restart)',
    ],
    [
      "-check-tcp=x",
      '-check-tcp (check_tcp): invalid address "x" (expected PORT or HOST:PORT) (flag -check-tcp)',
    ],
    ["-bind=127.0.0.1:x", "Invalid bind address: address tcp/x: unknown port (flag -bind)"],
    ["-advertise=1:2:3", "Invalid advertise address: address 1:2:3: too many colons in address"],
    ["-retry-join=web[1-3]", "Failed to resolve web[1-3]"],
    ["-retry-join=web1:7946-7950", "Failed to resolve web1:7946-7950"],
    ["-retry-join=web1:99999", "Failed to resolve web1:99999"],
    ["-retry-join=[web1", "Failed to resolve [web1"],
  ] as const)("rejects the flag %s", async ([arg, line]) => {
    const { code, stdout } = await runConfig(["check", bind, arg]);
    expect(code).toBe(1);
    expect(stdout).toContain(line);
    expect(stdout.trimEnd().split("\n")).toHaveLength(1);
  });

  test.for([
    [{ GOSSIPD_STATSD_ADDR: "x" }, "Invalid statsd_addr: address x: missing port in address"],
    [{ GOSSIPD_STATSITE_ADDR: "x:0" }, "Invalid statsite_addr: address x:0: invalid port"],
    [
      { GOSSIPD_ENABLE_SYSLOG: "1", GOSSIPD_SYSLOG_FACILITY: "local9" },
      "invalid syslog facility: local9",
    ],
    [
      { GOSSIPD_SNAPSHOT_PATH: "/nonexistent/x" },
      "failed to open snapshot: open /nonexistent/x: no such file or directory",
    ],
    [{ GOSSIPD_SNAPSHOT_PATH: "/" }, "failed to open snapshot: open /: is a directory"],
  ] as const)("rejects the environment %j", async ([env, line]) => {
    const { code, stdout } = await runConfig(["check", bind], env);
    const variable = Object.keys(env).at(-1);
    expect({ code, stdout }).toEqual({ code: 1, stdout: `${line} (environment ${variable})\n` });
  });

  test("rejects a snapshot path that is a symlink loop", async () => {
    const loop = join(tempDir(), "loop");
    symlinkSync(loop, loop);
    const { code, stdout } = await runConfig(["check", bind, `-snapshot=${loop}`]);
    const reason = `open ${loop}: too many levels of symbolic links`;
    expect({ code, stdout }).toEqual({
      code: 1,
      stdout: `failed to open snapshot: ${reason} (flag -snapshot)\n`,
    });
  });

  test("names both sources of conflicting settings", async () => {
    const { stdout } = await runConfig(["check", bind, "-tags-file=/nonexistent", "-tag=a=1"]);
    expect(stdout).toBe(
      "Tags config not allowed while using tag files (flag -tag, flag -tags-file)\n",
    );
  });
});

describe("config show", () => {
  test("prints each value with its source", async () => {
    const file = {
      node_name: "f",
      start_join: ["f1"],
      tags: { a: "1", b: "1" },
      log_level: "warn",
    };
    const path = join(tempDir({ "c.json": JSON.stringify(file) }), "c.json");
    const { code, stdout, stderr } = await runConfig(
      ["show", bind, `-config-file=${path}`, "-tag=b=2", "-join=g1", "-node=g"],
      { GOSSIPD_START_JOIN: "e1,e2", GOSSIPD_RETRY_INTERVAL: "90s" },
    );
    const rows = stdout.split("\n").map((line) => line.split(/ {2,}/));
    const patterns = [/^node_name$/, /^bind$/, /^start_join$/, /^tags/, /^log_level$/, /^retry_/];
    expect(
      rows.filter(([name = ""]) => patterns.some((pattern) => pattern.test(name))).sort(),
    ).toEqual([
      ["bind", '"127.0.0.1"', "flag -bind"],
      ["log_level", '"warn"', `file ${path}`],
      ["node_name", '"g"', "flag -node"],
      ["retry_interval", '"1m30s"', "environment GOSSIPD_RETRY_INTERVAL"],
      ["retry_join", "[]", "default"],
      ["retry_max_attempts", "0", "default"],
      ["start_join", '"e1"', "environment GOSSIPD_START_JOIN"],
      ["start_join", '"e2"', "environment GOSSIPD_START_JOIN"],
      ["start_join", '"f1"', `file ${path}`],
      ["start_join", '"g1"', "flag -join"],
      ["tags.a", '"1"', `file ${path}`],
      ["tags.b", '"2"', "flag -tag"],
      ["tags_file", '""', "default"],
    ]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  });

  test("prints values in config file form with their sources as JSON", async () => {
    const { code, stdout } = await runConfig(["show", bind, "-join=a", "-format", "json"], {
      GOSSIPD_TAGS: "a=1",
    });
    expect(JSON.parse(stdout)).toMatchObject({
      bind: { value: "127.0.0.1", source: { kind: "flag", name: "-bind" } },
      broadcast_timeout: { value: "5s", source: { kind: "default" } },
      start_join: { value: ["a"], sources: [{ kind: "flag", name: "-join" }] },
      tags: {
        value: { a: "1" },
        sources: { a: { kind: "environment", name: "GOSSIPD_TAGS" } },
      },
      "mdns.disable_ipv4": { value: false, source: { kind: "default" } },
    });
    expect(code).toBe(0);
  });

  test("prints the stop settings' defaults as values that a file leaves unset", async () => {
    const show = async (...args: string[]) => {
      const { stdout } = await runConfig(["show", bind, "-format=json", ...args]);
      const { stop_main_only, stop_signal, stop_timeout } = JSON.parse(stdout);
      return Object.entries({ stop_main_only, stop_signal, stop_timeout });
    };
    const defaults = await show();
    const values = Object.fromEntries(defaults.map(([name, { value }]) => [name, value]));
    expect(values).toEqual({ stop_main_only: null, stop_signal: "", stop_timeout: null });
    const directory = tempDir({ "agent.json": JSON.stringify(values) });
    expect(await show(`-config-dir=${directory}`)).toEqual(defaults);
  });

  test.for([[], ["-format=json"]])("hides secrets with the flags %j", async (format) => {
    const { stdout, stderr } = await runConfig(["show", bind, ...format], {
      GOSSIPD_ENCRYPT_KEY: key,
      GOSSIPD_RPC_AUTH: "s3cret",
    });
    expect(stdout + stderr).not.toMatch(/s3cret|BwcHBw/);
    expect(stdout.match(/\(hidden\)/g)).toHaveLength(2);
  });

  test("prints the settings to stdout and errors to stderr", async () => {
    const { code, stdout, stderr } = await runConfig(["show", bind, "-profile=moon"]);
    expect(stdout).toMatch(/^profile +"moon" +flag -profile$/m);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: "Unknown profile: moon (flag -profile)\n",
    });
  });
});

describe("config usage", () => {
  test.for([
    [[], "A subcommand must be specified: check or show."],
    [["shwo"], 'Unknown command "config shwo". Did you mean "config show"?'],
    [["bogus", "-node=a"], 'Unknown command "config bogus".'],
  ] as const)("config %j prints an error and the usage", async ([args, line]) => {
    const { code, stdout } = await runConfig(args);
    expect(code).toBe(1);
    expect(stdout).toMatch(
      new RegExp(`^${line.replace(/[.?]/g, "\\$&")}\n\nUsage: gossipd config `),
    );
  });

  test.for([
    [["-h"], "Usage: gossipd config check|show "],
    [["check", "-h"], "Usage: gossipd config check [agent options]"],
    [["show", "-bind=x", "-h"], "Usage: gossipd config show [agent options]"],
  ] as const)("config %j prints the help", async ([args, first]) => {
    const { code, stderr, stdout } = await runConfig(args);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(stdout.startsWith(first)).toBe(true);
  });

  test("rejects an unknown flag and suggests a similar one", async () => {
    const { code, stderr } = await runConfig(["check", "-nodes=a"]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: "flag provided but not defined: -nodes\nDid you mean -node?\n",
    });
  });
});

test("config show prints a stop timeout of 0 as unset, without a warning", async () => {
  const { stderr, stdout } = await runConfig(["show", bind, "-stop-timeout=0", "-format=json"]);
  expect([JSON.parse(stdout).stop_timeout.value, stderr]).toEqual([null, ""]);
});
