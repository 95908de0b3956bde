import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../support/harness/waiting.js";
import type { RunningAgent } from "./agent.js";

/** Lists the environment variables and the standard input of event handlers. Must follow `rpcLines`. */
export async function handlerLines({ directory, ip }: RunningAgent): Promise<string[]> {
  const events = ["member-join", "member-update", "query", "state", "user"];
  const read = (event: string): string => {
    const path = join(directory, `handler-${event}`);
    return existsSync(path) ? readFileSync(path, "utf8") : "";
  };
  // `rpcLines` sets this tag and then triggers every handler, so the tag marks the final runs.
  await eventually("all handlers have run since the tags were changed", () =>
    events.every((event) => event === "member-join" || read(event).includes("SERF_TAG_ZONE=a")),
  );
  return events.flatMap((event) => {
    // The balancer tag is set some time after the start, so an early run may not have it.
    const text = read(event).replaceAll(/^SERF_TAG_BALANCER.*\n|balancer=command,/gm, "");
    const [env = "", data = ""] = text.split(/\n\n(.*)/s);
    return [
      ...Array.from(env.matchAll(/^SERF_\w+(?==)/gm), ([name]) => `handler ${event} has ${name}`),
      `handler ${event} reads ${JSON.stringify(data.replaceAll(ip, "IP"))}`,
    ];
  });
}
