import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { eventually, timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { ClusterAgent } from "../support/cluster-agent.ts";
import { configWithoutAborts, Haproxy, waitForServers } from "../support/haproxy.ts";
import type { LoadGenerator } from "../support/load-client.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { lbConfig } from "../support/testbed.ts";
import { WebProcess } from "../support/web-process.ts";

const missing = missingPrograms("haproxy", "serf");

/** A web server and its Serf agent. */
interface Node {
  readonly web: WebProcess;
  readonly agent: ClusterAgent;
}

async function waitForMemberStatus(
  agent: ClusterAgent,
  name: string,
  status: string,
): Promise<void> {
  await timeUntil(
    `${agent.name} lists ${name} as ${status}`,
    async () => (await agent.members()).get(name)?.status === status,
  );
}

/** An HAProxy and a cluster of Serf agents. Each test chooses how the two are kept in sync. */
class SerfFixture {
  readonly haproxy: Haproxy;
  readonly config: string;
  readonly #net = freshNet();
  #hostCount = 1;

  static async open(poolOverrides: object = {}): Promise<SerfFixture> {
    const fixture = new SerfFixture(
      await Haproxy.start({
        ip: freshNet()(1),
        lenientChecks: true,
        renderConfig: configWithoutAborts,
      }),
      poolOverrides,
    );
    onTestFinished(() => fixture.haproxy.stop());
    return fixture;
  }

  private constructor(haproxy: Haproxy, poolOverrides: object) {
    this.haproxy = haproxy;
    this.config = join(haproxy.layout.directory, "lb.json");
    const options = { pool: { probe: { path: "/health" }, ...poolOverrides } };
    writeFileSync(this.config, JSON.stringify(lbConfig(haproxy.layout, options)));
  }

  get edgeIp(): string {
    return this.#net(1);
  }

  /** Starts the proxy's agent. Repeated calls use the same address. */
  async startEdge(...args: readonly string[]): Promise<ClusterAgent> {
    return await this.#startAgent("edge", this.edgeIp, {}, args);
  }

  async startNode(name: string, edge: ClusterAgent): Promise<Node> {
    this.#hostCount += 1;
    const ip = this.#net(this.#hostCount);
    const web = await WebProcess.start({ name, ip });
    onTestFinished(() => web.child.kill());
    const tags = { role: "web", port: String(web.port) };
    return { web, agent: await this.#startAgent(name, ip, tags, [`-join=${edge.gossip}`]) };
  }

  async #startAgent(
    name: string,
    ip: string,
    tags: Readonly<Record<string, string>>,
    args: readonly string[],
  ): Promise<ClusterAgent> {
    const profile = "-profile=local";
    const agent = await ClusterAgent.start({
      kind: "serf",
      name,
      ip,
      tags,
      args: [profile, ...args],
    });
    onTestFinished(() => agent.kill());
    return agent;
  }

  /** Starts `gossipd lb watch` against the agent at `ip`. */
  async watch({ ip }: ClusterAgent): Promise<ManagedProcess> {
    const child = this.lb("watch", `-rpc-addr=${ip}:7373`, "-log-level=debug");
    await child.waitFor("follows", () => child.combinedOutput.includes("connected to agent"));
    return child;
  }

  /**
   * Returns the exit status of `lb diff`, which is 0 if the file and the proxy match the agent's
   * member list.
   */
  async diff(): Promise<string> {
    return await this.lb("diff", `-rpc-addr=${this.edgeIp}:7373`).ended;
  }

  lb(subcommand: string, ...args: readonly string[]): ManagedProcess {
    const child = new ManagedProcess(`lb ${subcommand}`, [
      ...agentCommands.gossipd,
      "lb",
      subcommand,
      `-lb=${this.config}`,
      ...args,
    ]);
    onTestFinished(() => child.kill());
    return child;
  }

  /** Waits until exactly these nodes are in service. */
  async waitForNodes(...nodes: readonly Node[]): Promise<number> {
    return await waitForServers(
      this.haproxy,
      nodes.map(({ web }) => web.address),
    );
  }

  /** Addresses of the enabled servers in the managed block. */
  get addressesOnDisk(): string[] {
    const block = /# gossipd begin web([\s\S]*)# gossipd end web/.exec(
      readFileSync(this.haproxy.layout.config, "utf8"),
    );
    const lines = (block?.[1] ?? "").split("\n").filter((line) => !/\sdisabled\b/.test(line));
    return lines
      .flatMap((line) => /server \S+ (127\.\d+\.\d+\.\d+:\d+)/.exec(line)?.[1] ?? [])
      .sort();
  }
}

/** Runs a command to completion. */
async function run(
  ...command: readonly [string, ...string[]]
): Promise<{ exit: string; output: string }> {
  const child = new ManagedProcess(command.join(" "), command);
  const exit = await child.ended;
  return { exit, output: child.combinedOutput };
}

/** Starts background load against the fixture's proxy. */
function startTraffic(fixture: SerfFixture): LoadGenerator {
  return startLoad({
    target: fixture.haproxy.target,
    clients: { fresh: 2, kept: 4, post: 2 },
    rate: 200,
  });
}

describe.skipIf(missing.length > 0)("gossipd lb watch with a Serf agent", () => {
  test("applies joins and leaves without losing requests, and removes failed members", async () => {
    const fixture = await SerfFixture.open();
    const edge = await fixture.startEdge();
    const web1 = await fixture.startNode("web1", edge);
    const web2 = await fixture.startNode("web2", edge);
    const sidecar = await fixture.watch(edge);
    await fixture.waitForNodes(web1, web2);
    const traffic = startTraffic(fixture);
    const web3 = await fixture.startNode("web3", edge);
    const join = await fixture.waitForNodes(web1, web2, web3);
    // A Serf agent cannot wait for the drain, so keep its server running until the proxy has
    // removed it.
    web2.agent.signalLeave();
    const leave = await fixture.waitForNodes(web1, web3);
    await web2.web.child.stop();
    await traffic.waitForRequests(200);
    const planned = traffic.report();
    expect(planned.lost, formatLoadReport(planned)).toEqual([]);
    await Promise.all([web3.agent.kill(), web3.web.child.kill()]);
    // Serf's failure detection takes 5 s, or 20 s if no other node confirms the suspicion.
    await timeUntil("Serf reports the member as failed", async () => {
      const members = await edge.members();
      return members.get("web3")?.status === "failed";
    });
    const failure = await fixture.waitForNodes(web1);
    await traffic.waitForRequests(200);
    const report = await traffic.stop();
    process.stderr.write(
      `lb watch: join ${join.toFixed(0)} ms, leave ${leave.toFixed(0)} ms, failure ${failure.toFixed(0)} ms after Serf knew it; ${formatLoadReport(report)}\n`,
    );
    // Only in-flight POSTs, which cannot be retried, may be lost.
    expect(report.lost.filter(({ client }) => client !== "post")).toEqual([]);
    await timeUntil(
      "the config file matches",
      () => fixture.addressesOnDisk.join() === web1.web.address,
    );
    expect(await fixture.diff()).toBe("exit status 0");
    expect((await fixture.haproxy.master()).reloads).toBeLessThanOrEqual(1);
    expect(await sidecar.stop()).toBe("exit status 0");
  });

  test("responds to lb-drained, lb-status and lb-order queries from Serf", async () => {
    const fixture = await SerfFixture.open();
    const edge = await fixture.startEdge();
    const web1 = await fixture.startNode("web1", edge);
    const web2 = await fixture.startNode("web2", edge);
    const sidecar = await fixture.watch(edge);
    await fixture.waitForNodes(web1, web2);
    await timeUntil("the balancer tag is visible to peers", async () => {
      const members = await web1.agent.members();
      return members.get("edge")?.tags.balancer === "edge";
    });
    // A query ends at its timeout whether or not the response has arrived, so retry it. All of
    // these queries are idempotent.
    const query = (...args: readonly string[]): Promise<string> =>
      eventually(`edge responds to ${args.join(" ")}`, async () => {
        const rpc = `-rpc-addr=${web1.agent.ip}:7373`;
        const { output } = await run("serf", "query", rpc, "-timeout=1s", ...args);
        return /Response from 'edge': (.*)/.exec(output)?.[1];
      });
    let response = await query("lb-drained", "web1");
    expect(JSON.parse(response)).not.toMatchObject({ state: "out" });
    const hasState = (state: string) => async () => {
      response = await query("lb-drained", "web1");
      return (JSON.parse(response) as { state?: string }).state === state;
    };
    await timeUntil("web1 is seen to be served", hasState("serving"), { last: () => response });
    await web1.agent.setTags({ role: "web", port: String(web1.web.port), state: "draining" });
    await timeUntil("web1 may stop", hasState("out"), { last: () => response });
    await fixture.waitForNodes(web2);
    expect(JSON.parse(await query("lb-status"))).toMatchObject({ balancer: "edge", ok: true });
    await query("lb-order", '{"kind":"pause"}');
    await web1.agent.setTags({}, ["state"]);
    const lbCommand = [...agentCommands.gossipd, "lb"] as const;
    const rpc = `-rpc-addr=${web2.agent.ip}:7373`;
    await timeUntil(
      "it is paused",
      async () =>
        (await run(...agentCommands.gossipd, "lb", "status", `-lb=${fixture.config}`)).exit ===
        "exit status 1",
    );
    const resumed = await run(...lbCommand, "resume", rpc);
    expect(resumed.exit, resumed.output).toBe("exit status 0");
    await fixture.waitForNodes(web1, web2);
    await timeUntil(
      "all agree",
      async () => (await run(...lbCommand, "status", "-all", rpc)).exit === "exit status 0",
    );
    expect(await sidecar.stop()).toBe("exit status 0");
    await timeUntil("the balancer tag is removed", async () => {
      const members = await web1.agent.members();
      return members.get("edge")?.tags.balancer === undefined;
    });
    expect(await fixture.haproxy.servers()).not.toEqual([]);
  });

  test("keeps the pool unchanged while the agent is down and after it restarts without peers", async () => {
    const fixture = await SerfFixture.open();
    const edge = await fixture.startEdge();
    const web1 = await fixture.startNode("web1", edge);
    const web2 = await fixture.startNode("web2", edge);
    const sidecar = await fixture.watch(edge);
    await fixture.waitForNodes(web1, web2);
    // Both nodes joined through the edge agent, so they may not have heard of each other yet.
    await waitForMemberStatus(web1.agent, "web2", "alive");
    await waitForMemberStatus(web2.agent, "web1", "alive");
    const traffic = startTraffic(fixture);
    await edge.kill();
    await sidecar.waitFor("logs the unreachable agent", () =>
      sidecar.combinedOutput.includes("agent unreachable"),
    );
    // The balancer misses this leave because its agent is down.
    web2.agent.signalLeave();
    await web2.agent.ended;
    // The restarted agent can learn of the leave only from web1. Serf records a failure instead if
    // it misses the leave intent, so the leave is repeated there.
    await web1.agent.forceLeave("web2");
    await waitForMemberStatus(web1.agent, "web2", "left");
    const restarted = await fixture.startEdge();
    await sidecar.waitFor("waits", () => sidecar.combinedOutput.includes("agent has no peers"));
    await fixture.waitForNodes(web1, web2);
    await restarted.join(web1.agent.gossip);
    await fixture.waitForNodes(web1);
    await web2.web.child.stop();
    await traffic.waitForRequests(100);
    const report = await traffic.stop();
    expect(report.lost, formatLoadReport(report)).toEqual([]);
    expect(await sidecar.stop()).toBe("exit status 0");
    await fixture.waitForNodes(web1);
  });

  test("keeps the pool unchanged while the agent is paused, and applies changes again once it resumes", async () => {
    const fixture = await SerfFixture.open();
    const edge = await fixture.startEdge();
    const web1 = await fixture.startNode("web1", edge);
    const web2 = await fixture.startNode("web2", edge);
    const sidecar = await fixture.watch(edge);
    await fixture.waitForNodes(web1, web2);
    edge.freeze();
    await sidecar.waitFor("logs the unreachable agent", () =>
      sidecar.combinedOutput.includes("agent unreachable"),
    );
    await fixture.waitForNodes(web1, web2);
    const web3 = await fixture.startNode("web3", web1.agent);
    edge.thaw();
    await fixture.waitForNodes(web1, web2, web3);
    expect(await sidecar.stop()).toBe("exit status 0");
  });

  test("lb status reports a killed or stopped lb watch process, and restarting lb watch does not reload the proxy", async () => {
    const fixture = await SerfFixture.open();
    const edge = await fixture.startEdge();
    const web1 = await fixture.startNode("web1", edge);
    const web2 = await fixture.startNode("web2", edge);
    const first = await fixture.watch(edge);
    await fixture.waitForNodes(web1, web2);
    const status = async (): Promise<string> => await fixture.lb("status").ended;
    await timeUntil("the balancer is in sync", async () => (await status()) === "exit status 0");
    const { reloads } = await fixture.haproxy.master();
    const traffic = startTraffic(fixture);
    await first.kill();
    expect(await status()).toBe("exit status 2");
    web2.agent.signalLeave();
    await web2.agent.ended;
    const second = await fixture.watch(edge);
    await fixture.waitForNodes(web1);
    await web2.web.child.stop();
    await timeUntil("the balancer is in sync", async () => (await status()) === "exit status 0");
    const report = await traffic.stop();
    expect(report.lost, formatLoadReport(report)).toEqual([]);
    expect((await fixture.haproxy.master()).reloads).toBe(reloads);
    expect(await second.stop()).toBe("exit status 0");
    expect(await status()).toBe("exit status 2");
  });
});

describe.skipIf(missing.length > 0)("gossipd lb apply as a Serf event handler", () => {
  test("applies joins, leaves and failures to the proxy", async () => {
    const fixture = await SerfFixture.open();
    const events = ["join", "leave", "failed", "update", "reap"].map((kind) => `member-${kind}`);
    const edge = await fixture.startEdge(`-event-handler=${events.join(",")}=${handler(fixture)}`);
    const web1 = await fixture.startNode("web1", edge);
    const web2 = await fixture.startNode("web2", edge);
    const web3 = await fixture.startNode("web3", edge);
    await fixture.waitForNodes(web1, web2, web3);
    const traffic = startTraffic(fixture);
    web2.agent.signalLeave();
    await fixture.waitForNodes(web1, web3);
    await web2.web.child.stop();
    await traffic.waitForRequests(100);
    const planned = traffic.report();
    expect(planned.lost, formatLoadReport(planned)).toEqual([]);
    await Promise.all([web3.agent.kill(), web3.web.child.kill()]);
    await fixture.waitForNodes(web1);
    const report = await traffic.stop();
    expect(report.lost.filter(({ client }) => client !== "post")).toEqual([]);
    // A dead server is removed through the runtime API before the file is written.
    await timeUntil(
      "the config file matches",
      () => fixture.addressesOnDisk.join() === web1.web.address,
    );
    await timeUntil(
      "the last reconciliation has finished",
      async () => (await fixture.diff()) === "exit status 0",
    );
  });

  test.for([true, false])(
    "keeps the pool unchanged on a restarted agent without peers (state directory: %s)",
    async (hasState) => {
      const fixture = await SerfFixture.open();
      const apply = () => fixture.lb("apply", `-rpc-addr=${fixture.edgeIp}:7373`);
      const edge = await fixture.startEdge();
      const nodes = [await fixture.startNode("web1", edge), await fixture.startNode("web2", edge)];
      await waitForMemberStatus(edge, "web2", "alive");
      expect(await apply().exited).toBe(0);
      await fixture.waitForNodes(...nodes);
      // Without their agents, the nodes cannot reconnect to the restarted one.
      await Promise.all([edge, ...nodes.map(({ agent }) => agent)].map((agent) => agent.kill()));
      const { state_dir } = JSON.parse(readFileSync(fixture.config, "utf8"));
      if (!hasState) rmSync(state_dir, { recursive: true });
      await fixture.startEdge();
      const refused = apply();
      expect([await refused.exited, refused.stderr]).toEqual([
        1,
        expect.stringContaining("has no peers"),
      ]);
      expect(fixture.addressesOnDisk).toEqual(nodes.map(({ web }) => web.address).sort());
      await fixture.waitForNodes(...nodes);
    },
  );
});

/** Returns the handler command from the `lb apply` help, filled in for this fixture. */
function handler(fixture: SerfFixture): string {
  const [node, program] = agentCommands.gossipd;
  return `'${node}' '${program}' lb apply -q -lb '${fixture.config}' -rpc-addr=${fixture.edgeIp}:7373`;
}
