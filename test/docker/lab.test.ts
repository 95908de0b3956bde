import { expect, test } from "vitest";
import { timeUntil } from "../support/harness/waiting.ts";
import { testLab } from "./lab/behaviour.ts";
import { Lab } from "./lab/lab.ts";
import { docker } from "./support/engine.ts";

const lab = new Lab({ file: "docker-compose.yml" });

testLab(lab, "lab");

test("web servers resolve the counter service through DNS while its containers are scaled and killed", async () => {
  /** Returns the counter that the web server reached, or its error. */
  const fetchCounter = async (): Promise<string> => {
    const response = await fetch(`http://${lab.target.host}:${lab.target.port}/?count`);
    const body = (await response.json()) as { counter: { host?: string; error?: string } };
    return body.counter.host ?? `${body.counter.error}`;
  };
  const waitForCounters = async (counters: readonly string[]): Promise<void> => {
    const seen = new Set<string>();
    await timeUntil("every counter has responded", async () => {
      seen.add(await fetchCounter());
      return counters.every((id) => seen.has(id));
    });
    expect([...seen].sort(), "counters and errors seen").toEqual([...counters].sort());
  };
  await timeUntil("a counter responds", async () => /^[0-9a-f]{12}$/.test(await fetchCounter()));
  await waitForCounters(await lab.project.containers("counter"));
  await lab.project.compose("up", "-d", "--no-recreate", "--scale", "counter=4");
  const [victim = "", ...survivors] = await lab.project.containers("counter");
  await waitForCounters([victim, ...survivors]);
  await docker("kill", victim);
  await waitForCounters(survivors);
});
