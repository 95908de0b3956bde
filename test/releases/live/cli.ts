import { type RunningAgent, rpcToken } from "./agent.js";
import { listFieldPaths } from "./sample.js";

/** Lists the commands and flags from the fish completion script. */
export async function flagLines({ run }: RunningAgent): Promise<string[]> {
  const { stdout } = await run(["completion", "fish"]);
  const line = /^complete .* -n '\w+_in ([^']+)' -(?:s|o) (\S+) -d '(?:[^'\\]|\\.)*'( -r)?/gm;
  return Array.from(stdout.matchAll(line), ([, command, flag, value]) =>
    `flag ${command} -${flag} ${value === undefined ? "" : "VALUE"}`.trimEnd(),
  );
}

/** Lists the configuration keys and their environment variables. */
export async function settingLines({ run }: RunningAgent): Promise<string[]> {
  const keys = Object.keys(JSON.parse((await run(["config", "show", "-format=json"])).stdout));
  const names = keys.map((key) => `GOSSIPD_${key.toUpperCase().replaceAll(/\W/g, "_")}`);
  const set = Object.fromEntries([...names, "GOSSIPD_CONFIG"].map((name) => [name, "?"]));
  const { stdout } = await run(["config", "check"], set);
  const unknown = new Set(
    Array.from(stdout.matchAll(/variable (\w+) is unknown/g), ([, name]) => name),
  );
  return [
    ...keys.map((key) => `key ${key}`),
    ...Object.keys(set).flatMap((name) => (unknown.has(name) ? [] : [`variable ${name}`])),
  ];
}

/** Command lines whose exit codes scripts rely on. */
const commandLines = [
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

export async function exitCodeLines({ run, ip, unusedIp }: RunningAgent): Promise<string[]> {
  const describeExitCode = async (text: string, prefix = "SERF", address = ip): Promise<string> => {
    const env = { [`${prefix}_RPC_ADDR`]: `${address}:7373`, [`${prefix}_RPC_AUTH`]: rpcToken };
    const { code } = await run(text.split(" ").filter(Boolean), env);
    return `exit code ${code} of "${`gossipd ${text}`.trim()}"`;
  };
  // These run first so that the others find the agent in a steady state.
  const lines = [
    await describeExitCode("wait -timeout=20s -settled"),
    await describeExitCode("wait -timeout=20s -lb-applied"),
  ];
  // One at a time, because twenty processes can starve the agent until `health` or a query times out.
  for (const text of commandLines) lines.push(await describeExitCode(text));
  return [
    ...lines,
    `${await describeExitCode("members", "GOSSIPD")} with GOSSIPD_RPC_ADDR and GOSSIPD_RPC_AUTH`,
    `${await describeExitCode("members", "SERF", unusedIp)} without an agent`,
  ];
}

/** Balancers compare pool versions with each other, so every release must compute the same one. */
export async function poolVersionLines({ run, clientEnv }: RunningAgent): Promise<string[]> {
  const { balancers } = JSON.parse((await run(["lb", "status", "-format=json"], clientEnv)).stdout);
  return balancers.map(({ version }: { version: string }) => `balancers call this pool ${version}`);
}

/** The keys of `info` come from maps, so its type does not name them. Tags and handlers are user data. */
export async function infoLines({ run, clientEnv }: RunningAgent): Promise<string[]> {
  const info = JSON.parse((await run(["info", "-format=json"], clientEnv)).stdout);
  return listFieldPaths({ ...info, tags: {}, event_handlers: {} }).map(
    (path) => `info prints ${path}`,
  );
}
