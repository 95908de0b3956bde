import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../support/harness/waiting.ts";
import { type Fact, listFacts } from "../snapshot.ts";
import type { RunningAgent } from "./agent.ts";

/** Lists the environment variables and the standard input of event handlers. Must follow `observeRpc`. */
export async function observeHandlers({ directory, ip }: RunningAgent): Promise<Fact[]> {
  const events = ["member-join", "member-update", "query", "state", "user"];
  const read = (event: string): string => {
    const path = join(directory, `handler-${event}`);
    return existsSync(path) ? readFileSync(path, "utf8") : "";
  };
  // `observeRpc` sets this tag and then triggers every handler, so the tag marks the final runs.
  await eventually("all handlers have run since the tags were changed", () =>
    events.every((event) => event === "member-join" || read(event).includes("SERF_TAG_ZONE=a")),
  );
  return events.flatMap((event): Fact[] => {
    // The balancer tag is set some time after the start, so an early run may not have it.
    const text = read(event).replaceAll(/^SERF_TAG_BALANCER.*\n|balancer=command,/gm, "");
    const [env = "", data = ""] = text.split(/\n\n(.*)/s);
    return [
      ...listFacts(`Variables of a ${event} handler`, env.match(/^SERF_\w+(?==)/gm) ?? []),
      [`Input of a ${event} handler`, JSON.stringify(data.replaceAll(ip, "IP"))],
    ];
  });
}
