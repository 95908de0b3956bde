import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest, getOutputLines, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

test("rejoins the cluster from its snapshot after being killed", async ({ directory, start }) => {
  const file = join(directory, "snapshot");
  const ip = freshIp();
  const peer = await start([], { name: "b b" });
  const before = await start([`-snapshot=${file}`, `-join=${peer.ip}`], { ip });
  expect(before.output).toContain("                   Snapshot: true\n");
  await eventually("both are recorded", () => /^alive: b b /m.test(readFileSync(file, "utf8")));
  before.signal("SIGKILL");
  await before.exited;

  const after = await start([`-snapshot=${file}`], { ip });
  await waitForOutput(after, `Re-joined to previously known node: b b: ${peer.gossip}`);
  expect(await after.statuses()).toEqual({ a: "alive", "b b": "alive" });
  await eventually(
    "the peer sees the agent as alive",
    async () => (await peer.statuses()).a === "alive",
  );
  expect(getOutputLines(after)).toContain(
    `    TIME [INFO] serf: Attempting re-join to previously known node: b b: ${peer.gossip}`,
  );
});

test("retries the rejoin until a member from the snapshot is reachable", async ({
  directory,
  start,
}) => {
  const ip = freshIp();
  const file = join(directory, "snapshot");
  const config = join(directory, "c.json");
  writeFileSync(file, `alive: b ${ip}:${gossipPort}\n`);
  writeFileSync(config, JSON.stringify({ snapshot_path: file, reconnect_interval: "1s" }));
  const agent = await start([`-config-file=${config}`]);
  await waitForOutput(agent, "[WARN] serf: Failed to re-join any previously known node");
  const peer = await start([], { name: "b", ip });
  await waitForOutput(agent, "Re-joined to previously known node: b:");
  await eventually("the agent has rejoined", async () => (await peer.statuses()).a === "alive");
});

test.for([
  { signal: "SIGINT", rejoin: [], members: ["a"] },
  { signal: "SIGINT", rejoin: ["-rejoin"], members: ["a", "b"] },
  { signal: "SIGTERM", rejoin: [], members: ["a", "b"] },
] as const)(
  "lists the members $members when restarted with the flags '$rejoin' after leaving on $signal",
  async (row, { directory, start }) => {
    const file = join(directory, "snapshot");
    const ip = freshIp();
    const peer = await start([], { name: "b" });
    const before = await start([`-snapshot=${file}`, `-join=${peer.ip}`, ...row.rejoin], { ip });
    before.signal(row.signal);
    expect(await before.exited).toBe(0);
    expect(/^leave$/m.test(readFileSync(file, "utf8"))).toBe(row.signal === "SIGINT");

    const after = await start([`-snapshot=${file}`, ...row.rejoin], { ip });
    await eventually("the member list matches", async () => {
      const seen = Object.keys(await after.statuses());
      return seen.join() === row.members.join();
    });
    expect(after.output.includes("re-join")).toBe(row.members.length > 1);
    if (row.members.length === 1) await waitForOutput(after, "use -rejoin");
  },
);

test("backs up a corrupt snapshot, logs a warning and starts", async ({ directory, start }) => {
  const file = join(directory, "snapshot");
  writeFileSync(file, "alive: gone 127.0.0.1\nclock: 41\nclo");
  const agent = await start([`-snapshot=${file}`]);
  await waitForOutput(agent, "[WARN] serf: Unrecognized snapshot line: alive: gone 127.0.0.1");
  await waitForOutput(agent, "ignoring incomplete last line of snapshot");
  expect(readFileSync(`${file}.unreadable-1`, "utf8")).toContain("alive: gone");
  expect(readFileSync(file, "utf8")).toMatch(
    /^event-clock: 0\nclock: 41\nquery-clock: 0\nalive: a /,
  );
});
