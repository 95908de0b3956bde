import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest, getOutputLines, waitForOutput } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";

// Each test runs two agent processes, and the tests run concurrently.
const test = agentTest.extend<{ cluster: DrainCluster }>({
  cluster: async ({ start }, use) => {
    const stateDir = createTempDir("drain");
    const state = join(stateDir, "state");
    writeFileSync(state, "serving");
    // This script stands in for a load balancer. It reports the state in the file for the node
    // named in the payload.
    const script = `read -r node; printf '{"balancer":"edge","node":"%s","state":"%s","inUse":2}\\n' "$node" "$(cat ${state})"`;
    const balancer = await start(
      ["-profile=local", "-tag=balancer=edge", `-event-handler=query:lb-drained=${script}`],
      { name: "lb" },
    );
    await use({
      balancer,
      setReportedState: (text) => writeFileSync(state, text),
      join: (args = []) =>
        start(["-profile=local", `-join=${balancer.ip}`, ...args], { name: "web" }),
      getStateTag: async () =>
        (await balancer.members()).find(({ name }) => name === "web")?.tags.state,
    });
    removeTempDir(stateDir);
  },
}).concurrent;

interface DrainCluster {
  readonly balancer: Agent;
  /** Sets the state that the balancer reports. */
  readonly setReportedState: (state: string) => void;
  readonly join: (args?: readonly string[]) => Promise<Agent>;
  /** Returns the leaving member's `state` tag as seen by the balancer. */
  readonly getStateTag: () => Promise<string | undefined>;
}

test.for(["a signal", "leave"])(
  "waits for the load balancer to remove the member before leaving via %s",
  async (trigger, { directory, cluster }) => {
    const tags = join(directory, "tags.json");
    writeFileSync(tags, '{"role":"web"}');
    const agent = await cluster.join([`-tags-file=${tags}`]);
    const left = trigger === "leave" ? agent.cli(["leave"]) : agent.signal("SIGTERM");
    await waitForOutput(agent, "waiting for load balancers to drain this member");
    await eventually(
      "the balancer sees the member",
      async () => (await cluster.getStateTag()) === "draining",
    );
    await waitForOutput(cluster.balancer, "Received event: query: lb-drained");
    expect(await cluster.balancer.statuses()).toEqual({ lb: "alive", web: "alive" });
    expect(agent.output).not.toContain("requesting graceful leave");
    cluster.setReportedState("out");
    expect(await agent.exited).toBe(0);
    await left;
    expect(agent.output).toMatch(
      /load balancer finished draining this member .*balancer=edge member=lb/,
    );
    expect(await cluster.balancer.statuses()).toEqual({ lb: "alive", web: "left" });
    // The draining state must not be persisted across restarts.
    expect(JSON.parse(readFileSync(tags, "utf8"))).toEqual({ role: "web" });
  },
);

test("leaves after drain_timeout if a balancer does not remove the member", async ({ cluster }) => {
  const agent = await cluster.join(["-drain-timeout=5s"]);
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
  expect(agent.output).toMatch(
    /\[WARN\] agent: load balancer did not finish draining this member balancer=edge member=lb state=serving inUse=2 elapsedMs=/,
  );
  expect(agent.output).not.toContain("-drain-timeout");
  expect(await cluster.balancer.statuses()).toEqual({ lb: "alive", web: "left" });
});

test("advises both the drain timeout and the grace period if requests outlast the drain", async ({
  cluster,
}) => {
  const agent = await cluster.join(["-drain-timeout=5s"]);
  cluster.setReportedState("draining");
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
  expect(agent.output).toMatch(
    /\[WARN\].* did not finish draining .* raise -drain-timeout, and raise the grace period/,
  );
});

test("gives the same advice if the balancer has closed the requests", async ({ cluster }) => {
  const agent = await cluster.join(["-drain-timeout=1h"]);
  cluster.setReportedState('out","closed":1,"balancer":"edge');
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
  expect(agent.output).toMatch(
    /finished draining .* closedConnections=1 .* raise -drain-timeout, and raise the grace period/,
  );
});

test("leave warns and still succeeds if a balancer does not remove the member", async ({
  cluster,
}) => {
  const agent = await cluster.join(["-drain-timeout=2s"]);
  expect(await agent.cli(["leave"])).toMatchObject({
    code: 0,
    stdout: "Graceful leave complete\n",
    stderr: expect.stringMatching(/^Warning: edge on lb did not confirm the drain \(.+\)\.\n$/),
  });
});

test("a balancer without peers does not wait for its own pool during the warm-up", async ({
  start,
}) => {
  const balancer = await start(["-handler-pool=role=web", "-event-handler=member-join=true"]);
  expect(await balancer.cli(["leave"])).toMatchObject({ code: 0, stderr: "" });
});

test("leave repeats a balancer's warning", async ({ cluster }) => {
  const agent = await cluster.join(["-drain-timeout=1h"]);
  cluster.setReportedState('out","warning":"idle clients');
  expect(await agent.cli(["leave"])).toMatchObject({
    code: 0,
    stderr: "Warning: edge on lb: idle clients.\n",
  });
  await waitForOutput(agent, "load balancer may still send requests to this member");
  expect(agent.output).not.toContain("-drain-timeout");
});

test("drain and leave name a balancer whose agent has stopped", async ({ cluster }) => {
  const agent = await cluster.join();
  cluster.balancer.signal("SIGINT");
  await eventually("the balancer has left", async () => (await agent.statuses()).lb === "left");
  for (const command of ["drain", "leave"]) {
    const stderr = expect.stringContaining("Warning: the agent on lb ");
    expect(await agent.cli([command])).toMatchObject({ code: 0, stderr });
  }
});

test("aborts the drain on a second signal", async ({ cluster }) => {
  const agent = await cluster.join(["-drain-timeout=1h"]);
  agent.signal("SIGTERM");
  await waitForOutput(agent, "waiting for load balancers");
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(1);
});

test.for([
  { what: "a drain_timeout of 0", flags: ["-drain-timeout=0"] },
  { what: "a failed balancer", flags: [] },
])(
  "skips the drain and leaves immediately on SIGTERM with $what",
  async ({ flags }, { cluster }) => {
    const agent = await cluster.join(flags);
    if (flags.length === 0) {
      cluster.balancer.signal("SIGKILL");
      await eventually(
        "the balancer is marked as failed",
        async () => (await agent.statuses()).lb === "failed",
      );
    }
    agent.signal("SIGTERM");
    expect(await agent.exited).toBe(0);
    const lines = getOutputLines(agent);
    const at = lines.indexOf("==> Gracefully shutting down agent...");
    const warning =
      '    TIME [WARN] agent: load balancer cannot drain this member because its agent is not running member=lb status=failed remedy="restart that agent, or remove it with gossipd force-leave -prune if its proxy is gone"';
    const expected = [
      ...(flags.length === 0 ? [warning] : []),
      "    TIME [INFO] agent: requesting graceful leave from Serf",
    ];
    expect(lines.slice(at + 1, at + 1 + expected.length)).toEqual(expected);
  },
);

test("leaves even if the drain query exceeds query_size_limit", async ({ directory, cluster }) => {
  const file = join(directory, "c.json");
  writeFileSync(file, '{"query_size_limit":50}');
  const agent = await cluster.join([`-config-file=${file}`]);
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
  expect(agent.output).toContain(
    "[WARN] agent: failed to send drain query to load balancers reason=",
  );
});

test("does not change a maint state tag to draining during the shutdown drain", async ({
  cluster,
}) => {
  const agent = await cluster.join();
  expect(await agent.cli(["maint", "-no-wait"])).toMatchObject({
    code: 0,
    stdout: "web is in maintenance\n",
  });
  agent.signal("SIGTERM");
  await waitForOutput(agent, "waiting for load balancers");
  cluster.setReportedState("out");
  expect(await agent.exited).toBe(0);
  expect(cluster.balancer.output).not.toContain("draining");
});

test("drains and restores a member with commands run on another agent", async ({ cluster }) => {
  const agent = await cluster.join();
  const drained = cluster.balancer.cli(["drain", "web"]);
  await eventually("it is draining", async () => (await cluster.getStateTag()) === "draining");
  cluster.setReportedState("out");
  expect(await drained).toEqual({
    code: 0,
    stdout: "web is draining\nedge on lb: out\nweb is no longer receiving requests\n",
    stderr: "",
  });
  expect(agent.output).toMatch(
    /state changed at the request of another member state=draining from=lb/,
  );
  cluster.setReportedState("serving");
  expect(await cluster.balancer.cli(["ready", "web"])).toMatchObject({ code: 0 });
  expect(await cluster.getStateTag()).toBeUndefined();
});

test("responds to an lb-state query only on the named member, with an error if the state is unknown", async ({
  cluster,
}) => {
  await cluster.join();
  const sendQuery = async (payload: string) => {
    const args = ["query", "-format=json", "-early", "-node=web", "-timeout=4s", "lb-state"];
    const { stdout } = await cluster.balancer.cli([...args, payload]);
    return (JSON.parse(stdout) as { Responses: object }).Responses;
  };
  expect(await sendQuery("web asleep")).toEqual({
    web: 'error: invalid state "asleep" (expected one of: ready, draining, maint, starting)\n',
  });
  expect(await sendQuery("lb maint")).toEqual({});
  expect(await sendQuery("web starting")).toEqual({ web: "starting\n" });
  expect(await cluster.getStateTag()).toBe("starting");
});

test("stays in maintenance across a restart if it has a snapshot, until ready is run", async ({
  directory,
  start,
}) => {
  const args = [`-snapshot=${join(directory, "snapshot")}`];
  const restartAfter = async (agent: Agent, command: string) => {
    expect(await agent.cli([command])).toMatchObject({ code: 0, stderr: "" });
    agent.signal("SIGKILL");
    await agent.exited;
    return await start(args);
  };
  const inMaintenance = await restartAfter(await start(args), "maint");
  expect((await inMaintenance.members())[0]?.tags.state).toBe("maint");
  const ready = await restartAfter(inMaintenance, "ready");
  expect((await ready.members())[0]?.tags.state).toBeUndefined();
});

test("leave says why a balancer did not confirm the drain", async ({ cluster }) => {
  const agent = await cluster.join(["-drain-timeout=5s"]);
  cluster.setReportedState('draining","warning":"curl is still connected');
  expect(await agent.cli(["leave"])).toMatchObject({
    code: 0,
    stderr:
      "Warning: edge on lb did not confirm the drain (draining).\nWarning: edge on lb: curl is still connected.\n",
  });
  await waitForOutput(agent, 'reason="curl is still connected"');
});
