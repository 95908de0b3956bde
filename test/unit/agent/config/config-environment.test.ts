import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type AgentConfig, loadConfig } from "../../../../src/agent/config/config.ts";
import { throwConfigError } from "../../../../src/agent/config/config-errors.ts";
import { readEnvironmentLayer } from "../../../../src/agent/config/environment-layer.ts";
import { type PartialSettings, settingDefinitions } from "../../../../src/agent/config/settings.ts";
import { secretEnvVariables } from "../../../../src/handlers/script/handler-input.ts";
import { tempDir } from "../../../support/temp-dir.ts";

type Variables = Readonly<Record<string, string>>;

function readValues(environment: Variables): PartialSettings {
  return readEnvironmentLayer(environment, throwConfigError).values;
}

function loadTestConfig(environment: Variables, ...flagPairs: [string, string][]): AgentConfig {
  return loadConfig({ flags: flagPairs.map(([flag, value]) => ({ flag, value })), environment });
}

describe("environment variables for options", () => {
  test("maps every option to a distinct environment variable", () => {
    const variables = settingDefinitions.map((option) => option.variable);
    expect(new Set(variables).size).toBe(settingDefinitions.length);
    expect(variables).toEqual(
      expect.arrayContaining([
        "GOSSIPD_NODE_NAME",
        "GOSSIPD_BIND",
        "GOSSIPD_MDNS_INTERFACE",
        "GOSSIPD_ENABLE_COMPRESSION",
        "GOSSIPD_LEAVE_ON_TERMINATE",
        "GOSSIPD_RPC_AUTH",
        "GOSSIPD_CONFIG",
      ]),
    );
  });

  test("removes the variables of all secret options from the handler environment", () => {
    const secret = settingDefinitions
      .filter((option) => option.secret === true)
      .map((o) => o.variable);
    expect([...secretEnvVariables].sort()).toEqual(secret.sort());
  });

  test("reads every option from its environment variable", () => {
    const samples = {
      text: "x",
      integer: "3",
      duration: "3s",
      limit: "3s",
      switch: "true",
      toggle: "true",
      list: "x",
      tags: "k=v",
      object: '{"a":{}}',
    };
    const all = settingDefinitions.map((option) => [option.variable, samples[option.kind]]);
    const values = readValues(Object.fromEntries(all) as Variables);
    expect(Object.keys(values).sort()).toEqual(settingDefinitions.map(({ field }) => field).sort());
  });
});

test.for<{ variables: Variables; values: PartialSettings }>([
  { variables: { GOSSIPD_BIND: "10.0.0.1" }, values: { bind: "10.0.0.1" } },
  { variables: { GOSSIPD_BIND: "" }, values: {} },
  { variables: { GOSSIPD_PROTOCOL: "0x4" }, values: { protocol: 4 } },
  { variables: { GOSSIPD_ENABLE_COMPRESSION: "0" }, values: { compression: false } },
  { variables: { GOSSIPD_REPLAY_ON_JOIN: "T" }, values: { replayOnJoin: true } },
  { variables: { GOSSIPD_RETRY_INTERVAL: "1m" }, values: { retryInterval: 60_000 } },
  { variables: { GOSSIPD_HANDLER_TIMEOUT: "0" }, values: { handlerTimeout: 0 } },
  { variables: { GOSSIPD_START_JOIN: "a, b:1\nc\n" }, values: { startJoin: ["a", "b:1", "c"] } },
  { variables: { GOSSIPD_RETRY_JOIN: '["a","b"]' }, values: { retryJoin: ["a", "b"] } },
  { variables: { GOSSIPD_RETRY_JOIN: "[::1]:7946" }, values: { retryJoin: ["[::1]:7946"] } },
  { variables: { GOSSIPD_RETRY_JOIN: "[]" }, values: { retryJoin: [] } },
  {
    variables: { GOSSIPD_EVENT_HANDLERS: "member-join,user=a.sh 1,2\n\n b.sh\n" },
    values: { eventHandlers: ["member-join,user=a.sh 1,2", "b.sh"] },
  },
  {
    variables: { GOSSIPD_EVENT_HANDLERS: '["user=echo a\\necho b"]' },
    values: { eventHandlers: ["user=echo a\necho b"] },
  },
  {
    variables: { GOSSIPD_TAGS: "role=web, x=1=2\ny=" },
    values: { tags: new Map(Object.entries({ role: "web", x: "1=2", y: "" })) },
  },
  {
    variables: { GOSSIPD_TAGS: '{"a":"1,2","__proto__":"x"}' },
    values: {
      tags: new Map([
        ["a", "1,2"],
        ["__proto__", "x"],
      ]),
    },
  },
  {
    variables: { GOSSIPD_TAGS: '"role=web,port=8080"' },
    values: {
      tags: new Map([
        ["role", "web"],
        ["port", "8080"],
      ]),
    },
  },
  {
    variables: { GOSSIPD_TAGS: '"{\\"a\\":\\"1,2\\"}"' },
    values: { tags: new Map([["a", "1,2"]]) },
  },
  { variables: { GOSSIPD_START_JOIN: `'["a","b"]'` }, values: { startJoin: ["a", "b"] } },
  {
    variables: { GOSSIPD_RETRY_INTERVAL: "'1m'", GOSSIPD_NODE_NAME: '""' },
    values: { retryInterval: 60_000 },
  },
  { variables: { GOSSIPD_RPC_AUTH: '"x"' }, values: { rpcAuth: '"x"' } },
  {
    variables: { GOSSIPD_EVENT_HANDLERS: '"/my scripts/a.sh"\n' },
    values: { eventHandlers: ['"/my scripts/a.sh"'] },
  },
  {
    variables: { GOSSIPD_EVENT_HANDLERS: '"user=/my scripts/a.sh"' },
    values: { eventHandlers: ["user=/my scripts/a.sh"] },
  },
])("parses the environment variables $variables into settings", ({ variables, values }) => {
  expect(readValues(variables)).toEqual(values);
});

test.for([
  ["GOSSIPD_PROTOCOL", "five", "expected an integer"],
  ["GOSSIPD_REPLAY_ON_JOIN", "yes", "expected true or false"],
  [
    "GOSSIPD_RETRY_INTERVAL",
    "5",
    'time: missing unit in duration "5" (expected a duration such as 30s or 1m30s)',
  ],
  ["GOSSIPD_START_JOIN", '["a"', "a value that starts with [ must be a JSON array of strings"],
  [
    "GOSSIPD_EVENT_HANDLERS",
    "[ -f x ] && y",
    "a value that starts with [ must be a JSON array of strings",
  ],
  [
    "GOSSIPD_TAGS",
    '{"a":1}',
    "a value that starts with { must be a JSON object with string values",
  ],
  ["GOSSIPD_TAGS", "a", "expected KEY=VALUE (use a JSON object if a value contains a comma)"],
] as const)("rejects %s=%s with a one-line error", ([name, text, expected]) => {
  const line = `Invalid value ${JSON.stringify(text)} for ${name}: ${expected}`;
  expect(() => readValues({ [name]: text })).toThrow(line);
});

describe("environment layer", () => {
  test("environment variables override config files and are overridden by flags", () => {
    const file = JSON.stringify({ node_name: "f", bind: "127.0.0.1", log_level: "warn" });
    const path = join(tempDir({ "c.json": file }), "c.json");
    const { settings, origins } = loadTestConfig(
      { GOSSIPD_NODE_NAME: "e", GOSSIPD_BIND: "127.0.0.2" },
      ["config-file", path],
      ["node", "g"],
    );
    expect(settings).toMatchObject({ nodeName: "g", bind: "127.0.0.2", logLevel: "warn" });
    expect(origins).toMatchObject({
      nodeName: { kind: "flag", name: "-node" },
      bind: { kind: "environment", name: "GOSSIPD_BIND" },
      logLevel: { kind: "file", name: path },
      rpcAddr: { kind: "default" },
    });
  });

  test("merges files, environment and flags by OR-ing booleans, appending lists and merging tags", () => {
    const file = { replay_on_join: true, start_join: ["f"], tags: { a: "f", b: "f" } };
    const path = join(tempDir({ "c.json": JSON.stringify(file) }), "c.json");
    const { settings } = loadTestConfig(
      { GOSSIPD_REPLAY_ON_JOIN: "false", GOSSIPD_START_JOIN: "e", GOSSIPD_TAGS: "a=e,c=e" },
      ["config-file", path],
      ["join", "g"],
      ["tag", "c=g"],
    );
    expect(settings.replayOnJoin).toBe(true);
    expect(settings.startJoin).toEqual(["f", "e", "g"]);
    expect(Object.fromEntries(settings.tags)).toEqual({ a: "e", b: "f", c: "g" });
  });

  test("reads the paths in GOSSIPD_CONFIG before those from flags", () => {
    const first = join(tempDir({ "a.json": '{"start_join":["a"]}' }));
    const second = join(tempDir({ "b.json": '{"start_join":["b"]}' }), "b.json");
    const last = join(tempDir({ "c.json": '{"start_join":["c"]}' }), "c.json");
    const { settings } = loadTestConfig({ GOSSIPD_CONFIG: `${first}\n${second}` }, [
      "config-file",
      last,
    ]);
    expect(settings.startJoin).toEqual(["a", "b", "c"]);
  });

  test("converts GOSSIPD_ROLE to a tag and records the variable as its source", () => {
    const { settings, origins } = loadTestConfig({ GOSSIPD_ROLE: "web" });
    expect(settings.tags).toEqual(new Map([["role", "web"]]));
    expect(origins.tags.get("role")).toEqual({ kind: "environment", name: "GOSSIPD_ROLE" });
  });

  test("warns about an unknown GOSSIPD_ variable and suggests a similar one", () => {
    const { warnings } = loadTestConfig({
      GOSSIPD_RETRYJOIN: "a",
      GOSSIPD_JOIN: "1",
      GOSSIPD_Y: "",
    });
    expect(warnings).toEqual([
      "Warning: unknown environment variable GOSSIPD_JOIN, did you mean GOSSIPD_START_JOIN?",
      "Warning: unknown environment variable GOSSIPD_RETRYJOIN, did you mean GOSSIPD_RETRY_JOIN?",
    ]);
  });

  test("warns that GOSSIPD_PORT is unknown when its value is not a Kubernetes service URL", () => {
    expect(loadTestConfig({ GOSSIPD_PORT: "7946" }).warnings).toEqual([
      "Warning: unknown environment variable GOSSIPD_PORT",
    ]);
  });

  test("does not warn about GOSSIPD_ variables that belong to handlers, the Docker image or Kubernetes", () => {
    const { warnings } = loadTestConfig({
      GOSSIPD_EVENT_LOG: "/x",
      GOSSIPD_HEALTH_FILE: "/x",
      GOSSIPD_SERVICE_HOST: "10.0.0.1",
      GOSSIPD_SERVICE_PORT_RPC: "7373",
      GOSSIPD_PORT: "tcp://10.0.0.1:7946",
      GOSSIPD_PORT_7946_TCP: "tcp://10.0.0.1:7946",
      GOSSIPD_RPC_SERVICE_HOST: "10.0.0.2",
      GOSSIPD_RPC_SERVICE_PORT: "7373",
      GOSSIPD_RPC_PORT: "tcp://10.0.0.2:7373",
      GOSSIPD_RPC_PORT_7373_TCP_ADDR: "10.0.0.2",
      SERF_RPC_ADDR: "127.0.0.1:1",
    });
    expect(warnings).toEqual([]);
  });
});
