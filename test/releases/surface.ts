import { execFile, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freshNet } from "../../src/kit/loopback.js";
import { until } from "../../src/kit/waiting.js";
import { RawClient } from "../rpc/raw-client.js";
import type { Schema } from "../support/json-schema.js";

/** An agent of a built release, and what its clients need to know. */
interface Running {
  readonly ip: string;
  readonly folder: string;
  call(args: readonly string[], env?: Readonly<Record<string, string>>): Promise<Called>;
}

interface Called {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

const token = "secret";

/**
 * Everything that others write their own programs against, a line each: as the release that is built in
 * `root` says it when it is run.
 */
export async function surfaceOf(root: string): Promise<readonly string[]> {
  const program = join(root, "bin/gossipd.js");
  const folder = mkdtempSync(join(tmpdir(), "gossipd-surface-"));
  const ip = freshNet()(1);
  const call: Running["call"] = (args, env = {}) => run(program, args, env);
  const agent = spawn(process.execPath, [program, "agent", ...flagsOfAgent(ip, folder)], {
    env: { ...process.env, GOSSIPD_RPC_AUTH: token },
    stdio: ["ignore", "pipe", "inherit"],
  });
  let output = "";
  agent.stdout.on("data", (part) => {
    output += part;
  });
  try {
    await until("the agent runs", () => output.includes("Log data will now stream in"), {
      last: () => output,
    });
    const running = { ip, folder, call };
    const parts = [
      await commandLine(running),
      await settings(running),
      await exitCodes(running),
      await versions(running),
      await rpc(running),
      await http(running),
      await handlers(running),
    ];
    return [...new Set(parts.flat())].sort();
  } finally {
    agent.kill("SIGKILL");
    // A handler may outlive the agent, and still write there.
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

function flagsOfAgent(ip: string, folder: string): readonly string[] {
  const config = join(folder, "servers");
  const balancers = [
    {
      config,
      reload: ["true"],
      pools: [{ members: "role=web", include_self: true, probe: false }],
    },
  ];
  writeFileSync(config, "# gossipd begin web\n# gossipd end web\n");
  writeFileSync(
    join(folder, "lb.json"),
    JSON.stringify({ state_dir: join(folder, "lb"), settle_time: "0s", balancers }),
  );
  // Written under another name first: a file that is there is whole.
  const handler = `f=${folder}/handler-$SERF_EVENT; { env; echo; cat; } >$f.new; mv $f.new $f`;
  const script = `sh ${join(folder, "handler.sh")}`;
  writeFileSync(join(folder, "handler.sh"), handler);
  return [
    "-node=a",
    `-bind=${ip}:7946`,
    `-rpc-addr=${ip}:7373`,
    `-http-addr=${ip}:7380`,
    "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=",
    "-tag=role=web",
    "-tag=port=80",
    "-tag=lb_addr=127.0.0.1",
    `-event-handler=${script}`,
    `-event-handler=state:role=web=${script}`,
    `-lb=${join(folder, "lb.json")}`,
  ];
}

function run(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
): Promise<Called> {
  return new Promise((resolve) => {
    const own = { PATH: process.env.PATH ?? "", ...env };
    execFile(process.execPath, [program, ...args], { env: own }, (error, out, err) => {
      resolve({ code: error === null ? 0 : Number(error.code), out, err });
    });
  });
}

/** Commands and flags, from what a shell is told to complete. */
async function commandLine({ call }: Running): Promise<string[]> {
  const { out } = await call(["completion", "fish"]);
  const line = /^complete .* -n '\w+_in ([^']+)' -(?:s|o) (\S+) -d '(?:[^'\\]|\\.)*'( -r)?/gm;
  return Array.from(out.matchAll(line), ([, command, flag, value]) =>
    `flag ${command} -${flag} ${value === undefined ? "" : "VALUE"}`.trimEnd(),
  );
}

/** The agent's keys, and the variables that stand for them. */
async function settings({ call }: Running): Promise<string[]> {
  const keys = Object.keys(JSON.parse((await call(["config", "show", "-format=json"])).out));
  const names = keys.map((key) => `GOSSIPD_${key.toUpperCase().replaceAll(/\W/g, "_")}`);
  const set = Object.fromEntries([...names, "GOSSIPD_CONFIG"].map((name) => [name, "?"]));
  const { out } = await call(["config", "check"], set);
  const unknown = new Set(Array.from(out.matchAll(/variable (\w+) is unknown/g), ([, one]) => one));
  return [
    ...keys.map((key) => `key ${key}`),
    ...Object.keys(set).flatMap((name) => (unknown.has(name) ? [] : [`variable ${name}`])),
  ];
}

/** What scripts call, and look at the exit code of. */
const calls = [
  "",
  "-h",
  "bogus",
  "members",
  "members -bogus",
  "members -agree",
  "health",
  "health -ready",
  "event deploy v2",
  "query load",
  "keys -list",
  "wait -timeout=0s -members=9",
  "lb status",
  "lb status -all",
  "why nobody",
  "config",
  "config check -profile=moon",
  "reachability",
  "handlers log",
  "handlers rerun 99",
];

async function exitCodes({ call, ip }: Running): Promise<string[]> {
  const codeOf = async (text: string, prefix = "SERF", address = ip): Promise<string> => {
    const env = { [`${prefix}_RPC_ADDR`]: `${address}:7373`, [`${prefix}_RPC_AUTH`]: token };
    const { code } = await call(text.split(" ").filter(Boolean), env);
    return `exit code ${code} of "${`gossipd ${text}`.trim()}"`;
  };
  // The others then find the agent as it stays.
  const first = [
    await codeOf("wait -timeout=20s -settled"),
    await codeOf("wait -timeout=20s -lb-applied"),
  ];
  return [
    ...first,
    ...(await Promise.all(calls.map((text) => codeOf(text)))),
    `${await codeOf("members", "GOSSIPD")} with GOSSIPD_RPC_ADDR and GOSSIPD_RPC_AUTH`,
    `${await codeOf("members", "SERF", "127.0.0.1")} without an agent`,
  ];
}

/** What balancers compare with each other, so that all releases have to compute it alike. */
async function versions({ call, ip }: Running): Promise<string[]> {
  const env = { SERF_RPC_ADDR: `${ip}:7373`, SERF_RPC_AUTH: token };
  const { balancers } = JSON.parse((await call(["lb", "status", "-format=json"], env)).out);
  return balancers.map(({ version }: { version: string }) => `balancers call this pool ${version}`);
}

const nanos = 1_000_000;

/** Commands of the RPC in an order in which each has something to say, with their bodies. */
const requests: readonly (readonly [string, object?])[] = [
  ["members-filtered", { Tags: { role: "web" }, Status: "alive", Name: "a" }],
  ["members"],
  ["stats"],
  ["join", { Existing: [], Replay: false }],
  ["event", { Name: "deploy", Payload: Buffer.from("v2"), Coalesce: false }],
  ["get-coordinate", { Node: "a" }],
  ["list-keys"],
  ["install-key", { Key: "5K9OtfP7efFrNKe5WCQvXvnaXJ5cWP0SvXiwe0kkjM4=" }],
  ["remove-key", { Key: "5K9OtfP7efFrNKe5WCQvXvnaXJ5cWP0SvXiwe0kkjM4=" }],
  ["use-key", { Key: "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=" }],
  ...["application", "members", "self", "view"].map(
    (Topic) => ["ask", { Topic, Body: "{}" }] as const,
  ),
  ["ask", { Topic: "reach", Body: '{"node":"a"}' }],
];

/** Queries that members answer by themselves. */
const questions: readonly (readonly [string, string])[] = [
  ["gossipd-view", '{"ask":"digest"}'],
  ["gossipd-view", '{"ask":"buckets"}'],
  ["gossipd-view", '{"ask":"list","buckets":[0]}'],
  ["gossipd-why", '{"node":"a","within":60000,"page":0}'],
  ["gossipd-reach", '{"node":"a"}'],
  ["lb-drained", "a"],
  ["lb-status", ""],
  ["lb-order", '{"kind":"resume"}'],
];

/** All that comes back over one connection, by what was asked. */
async function rpc({ ip }: Running): Promise<string[]> {
  const client = await RawClient.connect(7373, { host: ip });
  const asked: string[] = [];
  const ask = (command: string, body?: object, name = command): void => {
    client.request(command, asked.push(`rpc ${name}`) - 1, body);
  };
  ask("handshake", { Version: 1 });
  ask("auth", { AuthKey: token });
  ask("stream", { Type: "*" });
  ask("monitor", { LogLevel: "DEBUG" });
  for (const [command, body] of requests) {
    ask(command, body, command === "ask" ? `ask ${Object.values(body ?? {})[0]}` : command);
  }
  for (const [Name, text] of questions) {
    const own = { FilterNodes: [], FilterTags: {}, RelayFactor: 0, RequestAck: true };
    const Payload = Buffer.from(text);
    ask("query", { ...own, Name, Payload, Timeout: 3_000 * nanos }, `query ${Name}`);
  }
  ask("tags", { Tags: { zone: "a" }, DeleteTags: [] });
  ask("event", { Name: "deploy", Payload: Buffer.from("v2"), Coalesce: false });
  ask("query", { Name: "load", Timeout: 3_000 * nanos }, "query load");
  const lines = new Set<string>();
  let [current, missing] = ["", questions.length + 2];
  while (missing > 0) {
    const [value] = await client.take(1);
    if (isRecord(value) && "Seq" in value) {
      current = asked[Number(value.Seq)] ?? "";
      lines.add(`${current}${value.Error === "" ? "" : ` fails: ${value.Error}`}`);
      continue;
    }
    for (const field of fieldsOf(withText(value))) lines.add(`${current} gives ${field}`);
    if (isRecord(value) && (value.Type === "done" || value.Event === "member-update")) missing -= 1;
  }
  client.destroy();
  return [...lines];
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** JSON that is carried as a text or as bytes, one value a line, in its place. */
function withText(value: unknown): unknown {
  if (!isRecord(value)) return value;
  const { Body, Payload } = value;
  const text = Body ?? (Payload === null ? "" : Buffer.from(String(Payload).slice(4), "hex"));
  const lines = String(text)
    .split("\n")
    .filter((line) => line.startsWith("{"));
  return lines.length === 0 ? value : { ...value, JSON: lines.map((line) => JSON.parse(line)) };
}

/** Where each value in a sample stands: `.members[].name`; of a list every item counts. */
function fieldsOf(sample: unknown, at = ""): string[] {
  if (Array.isArray(sample)) return sample.flatMap((item) => fieldsOf(item, `${at}[]`));
  if (!isRecord(sample)) return [];
  return Object.entries(sample).flatMap(([name, value]) => [
    `${at}.${name}`,
    ...fieldsOf(value, `${at}.${name}`),
  ]);
}

interface Operation {
  readonly parameters?: readonly { readonly name: string }[];
  readonly responses: Readonly<Record<string, unknown>>;
}

/** The HTTP API as its own document has it, and the metrics. */
async function http({ ip }: Running): Promise<string[]> {
  const get = async (path: string): Promise<string> =>
    await (await fetch(`http://${ip}:7380${path}`)).text();
  const { components, paths } = JSON.parse(await get("/v1/openapi.json")) as {
    paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
    components: { schemas: Readonly<Record<string, Schema>> };
  };
  const metrics = await get("/metrics");
  return [
    ...Object.entries(paths).flatMap(([path, methods]) =>
      Object.entries(methods).flatMap(([method, { parameters = [], responses }]) => {
        const name = `http ${method.toUpperCase()} ${path}`;
        const statuses = Object.keys(responses).map((status) => `${name} gives ${status}`);
        return [...statuses, ...parameters.map((one) => `${name} takes ${one.name}`)];
      }),
    ),
    ...Object.entries(components.schemas).flatMap(([name, one]) => fieldsIn(one, `http ${name}`)),
    ...Array.from(metrics.matchAll(/^# TYPE (.*)$/gm), ([, type]) => `metric ${type}`),
    ...Array.from(metrics.matchAll(/^(\w+)\{(.*)\} /gm)).flatMap(([, name, labels = ""]) =>
      Array.from(labels.matchAll(/(\w+)="/g), ([, label]) => `metric ${name} has ${label}`),
    ),
  ];
}

function fieldsIn(schema: Schema, at: string): string[] {
  const { anyOf = [], items, oneOf = [], properties = {}, required = [] } = schema;
  return [
    ...(schema.enum ?? []).map((word) => `${at} may be ${JSON.stringify(word)}`),
    ...[...anyOf, ...oneOf].flatMap((choice) => fieldsIn(choice, at)),
    ...(items === undefined ? [] : fieldsIn(items, `${at}[]`)),
    ...Object.entries(properties).flatMap(([name, inner]) => [
      `${at}.${name}${required.includes(name) ? "" : "?"}`,
      ...fieldsIn(inner, `${at}.${name}`),
    ]),
  ];
}

/** The variables and the data that scripts find. */
async function handlers({ folder, ip }: Running): Promise<string[]> {
  const events = ["member-join", "member-update", "query", "state", "user"];
  const read = (event: string): string => {
    const path = join(folder, `handler-${event}`);
    return existsSync(path) ? readFileSync(path, "utf8") : "";
  };
  // The last of what was done before: what runs from then on finds this tag.
  await until("all handlers have run since the tags were changed", () =>
    events.every((event) => event === "member-join" || read(event).includes("SERF_TAG_ZONE=a")),
  );
  return events.flatMap((event) => {
    // Balancers get their tag some time after the start.
    const text = read(event).replaceAll(/^SERF_TAG_BALANCER.*\n|balancer=command,/gm, "");
    const [env = "", data = ""] = text.split(/\n\n(.*)/s);
    return [
      ...Array.from(env.matchAll(/^SERF_\w+(?==)/gm), ([name]) => `handler ${event} has ${name}`),
      `handler ${event} reads ${JSON.stringify(data.replaceAll(ip, "IP"))}`,
    ];
  });
}
