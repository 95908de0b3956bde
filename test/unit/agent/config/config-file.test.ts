import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { throwConfigError } from "../../../../src/agent/config/config-errors.ts";
import { decodeConfigObject, readConfigPaths } from "../../../../src/agent/config/config-file.ts";
import { getUnknownVariableWarnings } from "../../../../src/agent/config/environment-layer.ts";
import { mergeConfigLayers } from "../../../../src/agent/config/merge.ts";
import { settingDefinitions } from "../../../../src/agent/config/settings.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const read = (...paths: string[]) => readConfigPaths(paths, throwConfigError);

describe("decodeConfigObject", () => {
  test("accepts the key of every option", () => {
    const samples = {
      text: "x",
      integer: 3,
      duration: "3s",
      limit: "3s",
      switch: true,
      toggle: true,
      list: ["x"],
      tags: { k: "v" },
      object: { a: {} },
    };
    const keyed = settingDefinitions.filter(({ key }) => key !== undefined);
    const object: Record<string, unknown> = {};
    for (const { key, kind } of keyed) {
      const [outer, inner] = (key as string).split(".") as [string, string | undefined];
      if (inner === undefined) object[outer] = samples[kind];
      else object[outer] = { ...(object[outer] as object), [inner]: samples[kind] };
    }
    const { values } = decodeConfigObject(object);
    expect(Object.keys(values).sort()).toEqual(keyed.map(({ field }) => field).sort());
  });

  test.for([
    { object: { NODE_NAME: "x" }, values: { nodeName: "x" } },
    { object: { Node_Name: "x" }, values: { nodeName: "x" } },
    { object: { msgpackusenewtimeformat: true }, values: { msgpackTimeFormat: true } },
    { object: { MDNS: { Interface: "eth0" } }, values: { mdnsInterface: "eth0" } },
  ])("matches keys case-insensitively in $object", ({ object, values }) => {
    expect(decodeConfigObject(object)).toEqual({ values, errors: [] });
  });

  test.for([
    { object: { retry_interval: "1m" }, values: { retryInterval: 60_000 } },
    { object: { retry_interval: "" }, values: {} },
    { object: { tags: { a: "1" } }, values: { tags: new Map([["a", "1"]]) } },
    {
      object: JSON.parse('{"tags":{"__proto__":"x"}}') as object,
      values: { tags: new Map([["__proto__", "x"]]) },
    },
    { object: { start_join: ["a", "b"] }, values: { startJoin: ["a", "b"] } },
    { object: { leave_on_terminate: false }, values: { leaveOnTerminate: false } },
    { object: { tags: null, bind: null }, values: {} },
    { object: null, values: {} },
    { object: { tags: { a: null } }, values: { tags: new Map([["a", ""]]) } },
    { object: { start_join: [null, "a"] }, values: { startJoin: ["", "a"] } },
    {
      object: { protocol: 4.5, retry_max_attempts: -1 },
      values: { protocol: 4, retryMaxAttempts: -1 },
    },
  ])("decodes the config object $object without errors", ({ object, values }) => {
    expect(decodeConfigObject(object)).toEqual({ values, errors: [] });
  });

  test.for([
    { object: { retryjoin: 1 }, hint: 'retryjoin, did you mean "retry_join"?' },
    { object: { NodeName: 1 }, hint: 'NodeName, did you mean "node_name"?' },
    { object: { evnet_handlers: 1 }, hint: 'evnet_handlers, did you mean "event_handlers"?' },
    { object: { bnid: 1, tag: 2, x: 3 }, hint: 'bnid, tag, x, did you mean "bind", "tags"?' },
    { object: { leave_on_interrupt: true }, hint: "leave_on_interrupt" },
    { object: { dissable_ipv4: true }, hint: "dissable_ipv4" },
  ])(
    "reports unknown keys and suggests similar ones if there are any: $hint",
    ({ object, hint }) => {
      expect(decodeConfigObject(object).errors).toEqual([`'' has invalid keys: ${hint}`]);
    },
  );

  test("suggests only nested keys inside a nested object", () => {
    expect(decodeConfigObject({ mdns: { dissable_ipv4: true, bnid: 1 } }).errors).toEqual([
      `'mdns' has invalid keys: bnid, dissable_ipv4, did you mean "disable_ipv4"?`,
    ]);
  });

  test("omits the value of a secret from type errors", () => {
    expect(decodeConfigObject({ encrypt_key: 12345, rpc_auth: ["s3cret"] }).errors).toEqual([
      "'encrypt_key' expected type 'string', got unconvertible type 'float64'",
      "'rpc_auth' expected type 'string', got unconvertible type '[]interface {}'",
    ]);
  });

  test("keeps the valid settings of an object that also has errors", () => {
    const { values } = decodeConfigObject({ bind: 3, node_name: "a", tags: { a: 1 }, bogus: 1 });
    expect(values).toEqual({ nodeName: "a" });
  });

  const got = "got unconvertible type";
  test.for([
    { object: { bogus: 1, zip: 2 }, fault: "'' has invalid keys: bogus, zip" },
    { object: { node_name: "a", NODE_NAME: "b" }, fault: "'' has invalid keys: NODE_NAME" },
    { object: { leave_on_interrupt: true }, fault: "'' has invalid keys: leave_on_interrupt" },
    { object: { mdns: { bogus: 1 } }, fault: "'mdns' has invalid keys: bogus" },
    { object: { mdns: 3 }, fault: "'mdns' expected a map, got 'float64'" },
    {
      object: { node_name: 1 },
      fault: `'node_name' expected type 'string', ${got} 'float64', value: '1'`,
    },
    {
      object: { interface: [1] },
      fault: `'interface' expected type 'string', ${got} '[]interface {}', value: '[1]'`,
    },
    {
      object: { retry_interval: 5 },
      fault: `'retry_interval' expected type 'string', ${got} 'float64', value: '5'`,
    },
    {
      object: { retry_interval: "5" },
      fault: `'retry_interval': time: missing unit in duration "5"`,
    },
    {
      object: { protocol: "5" },
      fault: `'protocol' expected type 'int', ${got} 'string', value: '5'`,
    },
    {
      object: { replay_on_join: "true" },
      fault: `'replay_on_join' expected type 'bool', ${got} 'string', value: 'true'`,
    },
    {
      object: { replay_on_join: {} },
      fault: `'replay_on_join' expected type 'bool', ${got} 'map[string]interface {}', value: '{}'`,
    },
    {
      object: { tags: { a: 1 } },
      fault: `'tags[a]' expected type 'string', ${got} 'float64', value: '1'`,
    },
    { object: { tags: [] }, fault: "'tags' expected a map, got 'slice'" },
    {
      object: { start_join: "x" },
      fault: "'start_join': source data must be an array or slice, got string",
    },
    {
      object: { start_join: [1] },
      fault: `'start_join[0]' expected type 'string', ${got} 'float64', value: '1'`,
    },
    { object: [], fault: "'' expected a map, got 'slice'" },
    {
      object: { protocol: "x", bogus: 1 },
      fault: `'' has invalid keys: bogus; 'protocol' expected type 'int', ${got} 'string', value: 'x'`,
    },
  ])("reports an error for the config object $object", ({ object, fault }) => {
    expect(decodeConfigObject(object).errors.join("; ")).toBe(fault);
  });
});

describe("readConfigPaths", () => {
  test("reads paths in the given order and directory entries in byte order", () => {
    const directory = tempDir({
      "b.json": '{"node_name":"b","start_join":["b"],"tags":{"x":"b"}}',
      "B.json": '{"start_join":["B"],"tags":{"x":"B","y":"B"}}',
      "a.json": '{"start_join":["a"]}',
      "skipped.txt": "no json",
      "skipped.json.bak": "no json",
    });
    mkdirSync(join(directory, "x.json"));
    writeFileSync(join(directory, "x.json", "inner.json"), '{"start_join":["inner"]}');
    const otherDir = tempDir({ "first.json": '{"start_join":["first"]}' });
    symlinkSync(join(otherDir, "first.json"), join(directory, "c.json"));
    const layers = read(join(otherDir, "first.json"), directory);
    expect(mergeConfigLayers(layers).settings).toMatchObject({
      nodeName: "b",
      startJoin: ["first", "B", "a", "b", "first"],
      tags: new Map([
        ["x", "b"],
        ["y", "B"],
      ]),
    });
  });

  test("reports the path and cause for a missing file", () => {
    expect(() => read("/nonexistent/x")).toThrow(
      "Error reading '/nonexistent/x': open /nonexistent/x: no such file or directory",
    );
  });

  test("reports the unreadable file within a directory", () => {
    const directory = tempDir();
    const file = join(directory, ".#a.json");
    symlinkSync("/nonexistent/x", file);
    expect(() => read(directory)).toThrow(
      `Error reading '${file}': open ${file}: no such file or directory`,
    );
  });

  test("includes the file name in decoding errors", () => {
    const directory = tempDir({ "a.json": '{"zip":1} ignored' });
    const path = join(directory, "a.json");
    expect(() => read(directory)).toThrow(`Error decoding '${path}': '' has invalid keys: zip`);
  });

  test.for([
    { text: "", fault: "file is empty (expected JSON)" },
    { text: " \n", fault: "file is empty (expected JSON)" },
    { text: '{"node_name":"x"', fault: "unexpected end of file; check for a missing closing" },
    { text: "node_name: a\n", fault: "file appears to be YAML, but only JSON is supported" },
    { text: "# agent\n\ntags:\n  role: web\n", fault: "file appears to be YAML" },
    { text: "---\nbind: a\n", fault: "file appears to be YAML" },
    { text: "- a\n- b\n", fault: "file appears to be YAML" },
    { text: 'node_name = "a"\n', fault: "file appears to be TOML or HCL" },
    { text: '[tags]\nrole = "web"\n', fault: "file appears to be TOML or HCL" },
  ])("rejects a file with the content $text", ({ text, fault }) => {
    const path = join(tempDir({ "a.json": text }), "a.json");
    expect(() => read(path)).toThrow(`Error decoding '${path}': ${fault}`);
  });
});

describe("flag names used as keys", () => {
  test.for([
    [{ node: "a" }, '"node_name"'],
    [{ join: [] }, '"start_join"'],
    [{ "-log-level": "info" }, '"log_level"'],
    [{ mdns_iface: "eth0" }, '"interface" inside "mdns"'],
    [{ mdns: { iface: "eth0" } }, '"interface"'],
    [{ config_file: "a.json" }, "the -config-file flag"],
  ] as const)("the error for the config %j suggests the key %s", ([config, suggestion]) => {
    expect(decodeConfigObject(config).errors).toEqual([
      expect.stringContaining(`, did you mean ${suggestion}?`),
    ]);
  });

  test("suggests the config key when a flag name that differs from it is used as a key", () => {
    for (const { flag, key } of settingDefinitions) {
      if (flag === undefined || key === undefined || flag === key) continue;
      expect(decodeConfigObject({ [flag]: "" }).errors[0]).toContain(
        `did you mean "${key.split(".").at(-1)}"`,
      );
    }
  });

  test("suggests GOSSIPD_NODE_NAME when GOSSIPD_NODE is set", () => {
    expect(getUnknownVariableWarnings({ GOSSIPD_NODE: "a" })).toEqual([
      "Warning: unknown environment variable GOSSIPD_NODE, did you mean GOSSIPD_NODE_NAME?",
    ]);
  });
});
