import { type Fact, listFacts } from "../snapshot.ts";
import { type Environment, type RunningAgent, rpcToken } from "./agent.ts";
import { listFieldPaths } from "./field-paths.ts";

/** Lists the commands and flags from the fish completion script. */
export async function observeFlags({ run }: RunningAgent): Promise<Fact[]> {
  const { stdout } = await run(["completion", "fish"]);
  const line = /^complete .* -n '\w+_in ([^']+)' -(?:s|o) (\S+) -d '(?:[^'\\]|\\.)*'( -r)?/gm;
  return Array.from(stdout.matchAll(line), ([, command, flag, value]) => [
    `Flags of gossipd ${command}`,
    value === undefined ? `-${flag}` : `-${flag}=VALUE`,
  ]);
}

/** Lists the configuration keys and their environment variables. */
export async function observeSettings({ run }: RunningAgent): Promise<Fact[]> {
  const keys = Object.keys(JSON.parse((await run(["config", "show", "-format=json"])).stdout));
  const names = keys.map((key) => `GOSSIPD_${key.toUpperCase().replaceAll(/\W/g, "_")}`);
  const set = Object.fromEntries([...names, "GOSSIPD_CONFIG"].map((name) => [name, "?"]));
  const { stdout } = await run(["config", "check"], set);
  const unknown = new Set(
    Array.from(stdout.matchAll(/variable (\w+) is unknown/g), ([, name]) => name),
  );
  const known = Object.keys(set).filter((name) => !unknown.has(name));
  return [...listFacts("Configuration keys", keys), ...listFacts("Configuration variables", known)];
}

/** Command lines whose exit codes scripts rely on. */
const commandLines = [
  // These run first so that the others find the agent in a steady state.
  "wait -timeout=20s -settled",
  "wait -timeout=20s -lb-applied",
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

export async function observeExitCodes({
  clientEnv,
  ip,
  run,
  unusedIp,
}: RunningAgent): Promise<Fact[]> {
  const observe = async (text: string, env: Environment, condition = ""): Promise<Fact> => {
    const { code } = await run(text.split(" ").filter(Boolean), env);
    return [`Exit code ${code}${condition}`, `gossipd ${text}`.trim()];
  };
  const facts: Fact[] = [];
  // One at a time, because twenty processes can starve the agent until `health` or a query times out.
  for (const text of commandLines) facts.push(await observe(text, clientEnv));
  const ownVariables = { GOSSIPD_RPC_ADDR: `${ip}:7373`, GOSSIPD_RPC_AUTH: rpcToken };
  return [
    ...facts,
    await observe("members", ownVariables, " with GOSSIPD_RPC_ADDR and GOSSIPD_RPC_AUTH"),
    await observe("members", { SERF_RPC_ADDR: `${unusedIp}:7373` }, " without an agent"),
  ];
}

export async function observeJsonOutput({ run, clientEnv }: RunningAgent): Promise<Fact[]> {
  const runJson = async (...args: string[]) =>
    JSON.parse((await run([...args, "-format=json"], clientEnv)).stdout);
  const listFields = (command: string, output: unknown): Fact[] =>
    listFacts(`JSON of gossipd ${command}`, listFieldPaths(output));
  const status = await runJson("lb", "status");
  return [
    ...listFields("members", await runJson("members")),
    // The handlers are the user's data.
    ...listFields("info", { ...(await runJson("info")), event_handlers: {} }),
    // The HTTP schema LbStatus has the inner fields.
    ...listFacts("JSON of gossipd lb status", Object.keys(status)),
    // Balancers compare pool versions with each other, so both releases must compute the same one.
    ["Pool version", status.balancers[0].version],
  ];
}
