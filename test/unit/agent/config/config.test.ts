import { hostname } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  type AgentConfig,
  createConfigFromSettings as configOfAgent,
  loadConfig,
  type ParsedFlag,
  readFlagLayer,
} from "../../../../src/agent/config/config.ts";
import { throwConfigError } from "../../../../src/agent/config/config-errors.ts";
import {
  type ConfigLayer,
  type ConfigSource,
  defaultSettings,
  mergeConfigLayers,
} from "../../../../src/agent/config/merge.ts";
import {
  type PartialSettings,
  type Settings,
  settingDefinitions,
} from "../../../../src/agent/config/settings.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** Builds flags in the form that the command-line parser returns. */
function flags(...pairs: [flag: string, value: string][]): ParsedFlag[] {
  return pairs.map(([flag, value]) => ({ flag, value }));
}

/** Loads the configuration from flags only. */
function loadFromFlags(...pairs: [flag: string, value: string][]): AgentConfig {
  return loadConfig({ flags: flags(...pairs), environment: {} });
}

/** Loads the settings from the given config files, in order, and flags. */
function loadSettings(files: readonly object[], ...pairs: [string, string][]): Settings {
  const named = files.map((object, index) => [`${index}.json`, JSON.stringify(object)] as const);
  const directory = tempDir(Object.fromEntries(named));
  const paths = named.map(([name]): [string, string] => ["config-file", join(directory, name)]);
  return loadFromFlags(...paths, ...pairs).settings;
}

describe("option table", () => {
  test("the option table has no duplicate flags, config keys or fields", () => {
    const flagNames = settingDefinitions
      .flatMap(({ flag, alias }) => [flag, alias?.flag])
      .filter(Boolean);
    const keys = settingDefinitions.flatMap(({ key }) => key?.toLowerCase() ?? []);
    expect(new Set(flagNames).size).toBe(flagNames.length);
    expect(new Set(keys).size).toBe(keys.length);
    expect(new Set(settingDefinitions.map(({ field }) => field)).size).toBe(
      settingDefinitions.length,
    );
  });
});

function layer(
  values: PartialSettings,
  source: ConfigSource = { kind: "file", name: "x" },
): ConfigLayer {
  return { values, getSource: () => source };
}

describe("mergeConfigLayers", () => {
  test.for<{ rule: string; base: PartialSettings; over: PartialSettings; merged: PartialSettings }>(
    [
      {
        rule: "a non-empty string overrides the earlier value",
        base: { bind: "a" },
        over: { bind: "b" },
        merged: { bind: "b" },
      },
      {
        rule: "an empty string keeps the earlier value",
        base: { bind: "a" },
        over: { bind: "" },
        merged: { bind: "a" },
      },
      {
        rule: "a non-zero number overrides the earlier value",
        base: { querySizeLimit: 1 },
        over: { querySizeLimit: 2 },
        merged: { querySizeLimit: 2 },
      },
      {
        rule: "zero keeps the earlier value",
        base: { querySizeLimit: 1, retryInterval: 5 },
        over: { querySizeLimit: 0, retryInterval: 0 },
        merged: { querySizeLimit: 1, retryInterval: 5 },
      },
      {
        rule: "a protocol below 1 keeps the earlier value",
        base: { protocol: 5 },
        over: { protocol: -3 },
        merged: { protocol: 5 },
      },
      {
        rule: "true overrides false for a switch",
        base: { replayOnJoin: false },
        over: { replayOnJoin: true },
        merged: { replayOnJoin: true },
      },
      {
        rule: "false does not override true for a switch",
        base: { skipLeaveOnInterrupt: true },
        over: { skipLeaveOnInterrupt: false },
        merged: { skipLeaveOnInterrupt: true },
      },
      {
        rule: "leave_on_terminate and compression can be turned off",
        base: { leaveOnTerminate: true, compression: true },
        over: { leaveOnTerminate: false, compression: false },
        merged: { leaveOnTerminate: false, compression: false },
      },
      {
        rule: "lists are appended",
        base: { startJoin: ["a"], retryJoin: ["a"], eventHandlers: ["a"] },
        over: { startJoin: ["b"], retryJoin: ["b"], eventHandlers: ["a"] },
        merged: { startJoin: ["a", "b"], retryJoin: ["a", "b"], eventHandlers: ["a", "a"] },
      },
      {
        rule: "tags are merged by key",
        base: {
          tags: new Map([
            ["x", "1"],
            ["y", "1"],
          ]),
        },
        over: {
          tags: new Map([
            ["y", "2"],
            ["z", "2"],
          ]),
        },
        merged: {
          tags: new Map([
            ["x", "1"],
            ["y", "2"],
            ["z", "2"],
          ]),
        },
      },
    ],
  )("merges layers: $rule", ({ base, over, merged }) => {
    expect(mergeConfigLayers([layer(base), layer(over)]).settings).toMatchObject(merged);
  });

  test("records the source of each value, list item and tag", () => {
    const [file, flag]: ConfigSource[] = [
      { kind: "file", name: "f" },
      { kind: "flag", name: "-x" },
    ];
    const fromFile: PartialSettings = {
      bind: "a",
      replayOnJoin: true,
      retryMaxAttempts: 3,
      startJoin: ["a", "b"],
      tags: new Map(Object.entries({ x: "1", y: "1" })),
    };
    const fromFlags: PartialSettings = {
      bind: "",
      replayOnJoin: true,
      retryMaxAttempts: 4,
      startJoin: ["c"],
      tags: new Map(Object.entries({ y: "2" })),
    };
    const { origins } = mergeConfigLayers([layer(fromFile, file), layer(fromFlags, flag)]);
    expect(origins).toMatchObject({
      nodeName: { kind: "default" },
      bind: file,
      replayOnJoin: file,
      retryMaxAttempts: flag,
      startJoin: [file, file, flag],
      retryJoin: [],
      tags: new Map([
        ["x", file],
        ["y", flag],
      ]),
    });
  });

  test("applies settings in order of precedence: flags, later files, earlier files, defaults", () => {
    const settings = loadSettings(
      [
        { node_name: "one", rpc_addr: "127.0.0.1:1", retry_max_attempts: 3 },
        { node_name: "two", retry_interval: "10s" },
      ],
      ["node", "three"],
      ["retry-max", "7"],
    );
    expect(settings).toMatchObject({
      nodeName: "three",
      rpcAddr: "127.0.0.1:1",
      retryMaxAttempts: 7,
      retryInterval: 10_000,
      bind: "0.0.0.0",
    });
  });

  test("appends list items from files before those from flags", () => {
    const settings = loadSettings(
      [{ start_join: ["f1"] }, { start_join: ["f2"] }],
      ["join", "g1"],
      ["join", "g2"],
    );
    expect(settings.startJoin).toEqual(["f1", "f2", "g1", "g2"]);
  });

  test("a handler timeout of 0 overrides an earlier layer, but an empty value does not", () => {
    expect(loadSettings([]).handlerTimeout).toBe(60_000);
    expect(loadSettings([{ handler_timeout: "5s" }], ["handler-timeout", ""]).handlerTimeout).toBe(
      5_000,
    );
    expect(loadSettings([{ handler_timeout: "0" }]).handlerTimeout).toBe(0);
    expect(
      loadSettings([{ handler_timeout: "5s" }], ["handler-timeout", "0s"]).handlerTimeout,
    ).toBe(0);
  });

  test("the role setting overrides a role tag from any source", () => {
    const settings = loadSettings(
      [{ role: "db", tags: { role: "web", x: "1" } }],
      ["tag", "role=cache"],
    );
    expect(settings.tags).toEqual(
      new Map([
        ["role", "db"],
        ["x", "1"],
      ]),
    );
  });
});

describe("default settings", () => {
  test("matches Serf's defaults except for leave_on_terminate", () => {
    expect(defaultSettings).toMatchObject({
      bind: "0.0.0.0",
      rpcAddr: "127.0.0.1:7373",
      logLevel: "INFO",
      profile: "lan",
      protocol: 5,
      compression: true,
      refusalDetection: true,
      isolationCheck: true,
      immediateEvents: true,
      leaveOnTerminate: true,
      skipLeaveOnInterrupt: false,
      retryInterval: 30_000,
      retryMaxAttempts: 0,
      reconnectInterval: 30_000,
      reconnectTimeout: 86_400_000,
      tombstoneTimeout: 86_400_000,
      broadcastTimeout: 5_000,
      handlerTimeout: 60_000,
      userEventSizeLimit: 512,
      querySizeLimit: 1_024,
      queryResponseSizeLimit: 1_024,
    });
  });

  test("defaults the node name to the host name", () => {
    expect(loadFromFlags().settings.nodeName).toBe(hostname());
  });
});

describe("flag layer", () => {
  test.for<{ given: [string, string][]; values: PartialSettings }>([
    {
      given: [
        ["bind", "a"],
        ["bind", "b"],
      ],
      values: { bind: "b" },
    },
    { given: [["disable-compression", "true"]], values: { compression: false } },
    { given: [["disable-compression", "false"]], values: { compression: true } },
    { given: [["disable-refusal-detection", "true"]], values: { refusalDetection: false } },
    { given: [["disable-isolation-check", "true"]], values: { isolationCheck: false } },
    {
      given: [
        ["tag", "k=v=w"],
        ["tag", "e="],
      ],
      values: {
        tags: new Map([
          ["k", "v=w"],
          ["e", ""],
        ]),
      },
    },
    {
      given: [
        ["config-file", "a"],
        ["config-dir", "b"],
        ["config-file", "c"],
      ],
      values: { configPaths: ["a", "b", "c"] },
    },
    { given: [["retry-interval", "1m"]], values: { retryInterval: 60_000 } },
    { given: [["protocol", "4"]], values: { protocol: 4 } },
  ])("parses the command-line flags $given into settings", ({ given, values }) => {
    expect(readFlagLayer(flags(...given), throwConfigError).values).toEqual(values);
  });

  test.for<{ given: [string, string]; fault: string }>([
    { given: ["tag", "foo"], fault: "Error: Invalid tag: 'foo'" },
    { given: ["tag", "=foo"], fault: "Error: Invalid tag: '=foo'" },
    {
      given: ["retry-interval", "5"],
      fault: 'Error: -retry-interval: time: missing unit in duration "5"',
    },
  ])("rejects the flag $given", ({ given, fault }) => {
    expect(() => readFlagLayer(flags(given), throwConfigError)).toThrow(fault);
  });
});

describe("config validation", () => {
  test("clamps intervals to a minimum of 1s and prints the warnings in the same order as Serf", () => {
    const { warnings, settings } = loadFromFlags(
      ["role", "web"],
      ["retry-interval", "10ms"],
      ["broadcast-timeout", "1ms"],
    );
    expect(warnings).toEqual([
      "Deprecation warning: 'Role' has been replaced with 'Tags'",
      "Warning: 'RetryInterval' is too low. Setting to 1s",
      "Warning: 'BroadcastTimeout' is too low. Setting to 1s",
    ]);
    expect(settings).toMatchObject({ retryInterval: 1_000, broadcastTimeout: 1_000 });
  });

  test("uses the default in place of a negative value that Serf would accept", () => {
    const { warnings, settings } = loadFromFlags(["retry-max", "-1"], ["broadcast-timeout", "-1s"]);
    expect(warnings).toEqual(["Warning: 'BroadcastTimeout' is too low. Setting to 1s"]);
    expect(settings.retryMaxAttempts).toBe(0);
    const limits = configOfAgent({ userEventSizeLimit: -1, tombstoneTimeout: -5_000 });
    expect(limits.settings).toMatchObject({
      userEventSizeLimit: 512,
      tombstoneTimeout: 86_400_000,
    });
    expect(limits.warnings).toEqual([
      "Warning: 'tombstone_timeout' is too low. Setting to 24h0m0s",
      "Warning: 'user_event_size_limit' is too low. Setting to 512",
    ]);
  });

  test.for<{ given: [string, string]; fault: string }>([
    {
      given: ["event-handler", "foo=1 x.sh"],
      fault: "Invalid event script: Event 'foo' invoking '...'",
    },
    {
      given: ["iface", "nonexistent0"],
      fault: "Invalid network interface: route ip+net: no such network interface",
    },
    { given: ["discover", "a..b"], fault: "-discover: 'a..b' is not valid in a DNS name" },
    { given: ["mdns-iface", "lo"], fault: "-mdns-iface (mdns.interface): requires -discover" },
    {
      given: ["mdns-iface", "nonexistent0"],
      fault: "Invalid network interface: route ip+net: no such network interface",
    },
    {
      given: ["handler-timeout", "-1s"],
      fault: "-handler-timeout (handler_timeout): must not be negative",
    },
  ])("rejects the invalid setting $given", ({ given, fault }) => {
    expect(() => loadFromFlags(given)).toThrow(fault);
  });

  test.for([
    {
      object: { discover: "x", mdns: { interface: "lo", disable_ipv4: true, disable_ipv6: true } },
      fault: "-mdns-iface: mDNS is disabled for both IPv4 and IPv6; enable at least one",
    },
  ])("rejects the config $object", ({ object, fault }) => {
    expect(() => loadSettings([object])).toThrow(fault);
  });

  test("allows disabling both IPv4 and IPv6 for mDNS without an interface, as Serf does", () => {
    const mdns = { disable_ipv4: true, disable_ipv6: true };
    expect(loadSettings([{ discover: "x", mdns }]).discover).toBe("x");
  });

  test("warns about -rejoin without a snapshot", () => {
    const warning = "Warning: 'RejoinAfterLeave' enabled without snapshot file";
    expect(loadFromFlags(["rejoin", "true"]).warnings).toEqual([warning]);
    expect(loadFromFlags(["rejoin", "true"], ["snapshot", "/x"]).warnings).toEqual([]);
  });

  test("applies enable_compression, disable_coordinates and validate_node_names, and accepts MsgpackUseNewTimeFormat", () => {
    const file = {
      enable_compression: false,
      disable_coordinates: true,
      validate_node_names: true,
      MsgpackUseNewTimeFormat: true,
    };
    expect(loadSettings([file])).toMatchObject({
      compression: false,
      disableCoordinates: true,
      validateNodeNames: true,
    });
    // Serf's flag overrides the key even when the flag is not given.
    expect(loadSettings([file], ["disable-compression", "false"]).compression).toBe(true);
  });

  test("a retry count or interval of 0 does not override the value from an earlier config file", () => {
    const files = [
      { retry_max_attempts: 3, retry_interval: "2m" },
      { retry_max_attempts: 0, retry_interval: "0s" },
    ];
    expect(loadSettings(files, ["retry-max", "0"])).toMatchObject({
      retryMaxAttempts: 3,
      retryInterval: 120_000,
    });
  });
});
