import type { RunningAgent } from "./agent.js";

/** Commands that finish quickly, each with its positional arguments. */
const commands: Readonly<Record<string, readonly string[]>> = {
  "config show": [],
  handlers: [],
  "handlers log": [],
  "lb status": [],
  members: [],
  resolve: ["web"],
  top: [],
  why: ["a"],
};

const paths = [
  "/healthz",
  "/readyz",
  "/v1/chronicle",
  "/v1/handlers",
  "/v1/handlers/log",
  "/v1/lb",
  "/v1/members",
  "/v1/self",
];

/** Collects real documents, by the name of their output. They are never recorded, because they depend on timing. */
export async function sampleJson(agent: RunningAgent): Promise<ReadonlyMap<string, unknown>> {
  const samples = new Map<string, unknown>();
  for (const [command, positionals] of Object.entries(commands)) {
    const args = [...command.split(" "), "-format=json", ...positionals];
    samples.set(`gossipd ${command}`, JSON.parse((await agent.run(args, agent.clientEnv)).stdout));
  }
  for (const path of paths) samples.set(`GET ${path}`, JSON.parse(await agent.get(path)));
  samples.set("GET /v1/resolve", JSON.parse(await agent.get("/v1/resolve?name=web")));
  samples.set("HTTP error", JSON.parse(await agent.get("/missing")));
  return samples;
}
