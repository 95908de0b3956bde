import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { agentCommands } from "../../src/kit/agent-program.js";
import { freshNet } from "../../src/kit/loopback.js";
import { ManagedProcess } from "../../src/kit/program.js";
import { eventually, timeUntil } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { AgentProcess } from "./support/agent-process.js";
import { Haproxy, serves } from "./support/haproxy.js";
import type { Load } from "./support/load-client.js";
import { reportLine } from "./support/load-record.js";
import { lbConfig } from "./support/stage.js";
import { WebProcess } from "./support/web-process.js";

const missing = missingPrograms("haproxy", "serf");

/** A web server and its Serf agent. */
interface Node {
  readonly web: WebProcess;
  readonly agent: AgentProcess;
}

/** An HAProxy and a cluster of Serf agents. Each test chooses how the two are kept in sync. */
class Scene {
  readonly haproxy: Haproxy;
  readonly config: string;
  readonly #net = freshNet();
  #hosts = 1;

  static async open(keys: object = {}): Promise<Scene> {
    const scene = new Scene(await Haproxy.start({ ip: freshNet()(1), patientChecks: true }), keys);
    onTestFinished(() => scene.haproxy.end());
    return scene;
  }

  private constructor(haproxy: Haproxy, keys: object) {
    this.haproxy = haproxy;
    this.config = join(haproxy.place.folder, "lb.json");
    const options = { pool: { probe: { path: "/health" }, ...keys } };
    writeFileSync(this.config, JSON.stringify(lbConfig(haproxy.place, options)));
  }

  get edgeIp(): string {
    return this.#net(1);
  }

  /** Starts the proxy's agent. Repeated calls use the same address. */
  async edge(...args: readonly string[]): Promise<AgentProcess> {
    return await this.#agent("edge", this.edgeIp, {}, args);
  }

  async node(name: string, edge: AgentProcess): Promise<Node> {
    this.#hosts += 1;
    const ip = this.#net(this.#hosts);
    const web = await WebProcess.start({ name, ip });
    onTestFinished(() => web.child.kill());
    const tags = { role: "web", port: String(web.port) };
    return { web, agent: await this.#agent(name, ip, tags, [`-join=${edge.gossip}`]) };
  }

  async #agent(
    name: string,
    ip: string,
    tags: Readonly<Record<string, string>>,
    args: readonly string[],
  ): Promise<AgentProcess> {
    const profile = "-profile=local";
    const agent = await AgentProcess.start({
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
  async watch({ ip }: AgentProcess): Promise<ManagedProcess> {
    const child = this.lb("watch", `-rpc-addr=${ip}:7373`, "-log-level=debug");
    await child.waitFor("follows", () => child.combinedOutput.includes("following agent"));
    return child;
  }

  /**
   * Returns the exit status of `lb diff`, which is 0 if the file and the proxy match the agent's
   * member list.
   */
  async diff(): Promise<string> {
    return await this.lb("diff", `-rpc-addr=${this.edgeIp}:7373`).ended;
  }

  lb(word: string, ...args: readonly string[]): ManagedProcess {
    const child = new ManagedProcess(`lb ${word}`, [
      ...agentCommands.gossipd,
      "lb",
      word,
      `-lb=${this.config}`,
      ...args,
    ]);
    onTestFinished(() => child.kill());
    return child;
  }

  /** Waits until exactly these nodes are in service. */
  async serves(...nodes: readonly Node[]): Promise<number> {
    return await serves(
      this.haproxy,
      nodes.map(({ web }) => web.address),
    );
  }

  /** Addresses of the enabled servers in the managed block. */
  get written(): string[] {
    const own = /# gossipd begin web([\s\S]*)# gossipd end web/.exec(
      readFileSync(this.haproxy.place.config, "utf8"),
    );
    const lines = (own?.[1] ?? "").split("\n").filter((line) => !/\sdisabled\b/.test(line));
    return lines
      .flatMap((line) => /server \S+ (127\.\d+\.\d+\.\d+:\d+)/.exec(line)?.[1] ?? [])
      .sort();
  }
}

/** Runs a command to completion. */
async function run(
  ...command: readonly [string, ...string[]]
): Promise<{ how: string; said: string }> {
  const child = new ManagedProcess(command.join(" "), command);
  const how = await child.ended;
  return { how, said: child.combinedOutput };
}

/** Starts background load against the fixture's proxy. */
function load(scene: Scene): Load {
  return startLoad({
    target: scene.haproxy.target,
    clients: { fresh: 2, kept: 4, post: 2 },
    rate: 200,
  });
}

describe.skipIf(missing.length > 0)("gossipd lb watch with a Serf agent", () => {
  test("applies joins and leaves without losing requests, and removes failed members", async () => {
    const scene = await Scene.open();
    const edge = await scene.edge();
    const web1 = await scene.node("web1", edge);
    const web2 = await scene.node("web2", edge);
    const sidecar = await scene.watch(edge);
    await scene.serves(web1, web2);
    const traffic = load(scene);
    const web3 = await scene.node("web3", edge);
    const join = await scene.serves(web1, web2, web3);
    // A Serf agent cannot wait for the drain, so keep its server running until the proxy has
    // removed it.
    web2.agent.askToLeave();
    const leave = await scene.serves(web1, web3);
    await web2.web.child.stop();
    await traffic.more(200);
    const planned = traffic.report();
    expect(planned.lost, reportLine(planned)).toEqual([]);
    await Promise.all([web3.agent.kill(), web3.web.child.kill()]);
    // Serf's failure detection takes 5 s, or 20 s if no other node confirms the suspicion.
    await timeUntil("Serf says that it failed", async () => {
      const members = await edge.members();
      return members.get("web3")?.status === "failed";
    });
    const death = await scene.serves(web1);
    await traffic.more(200);
    const report = await traffic.stop();
    process.stderr.write(
      `lb watch: join ${join.toFixed(0)} ms, leave ${leave.toFixed(0)} ms, failure ${death.toFixed(0)} ms after Serf knew it; ${reportLine(report)}\n`,
    );
    // Only in-flight POSTs, which cannot be retried, may be lost.
    expect(report.lost.filter(({ client }) => client !== "post")).toEqual([]);
    await timeUntil("the file says the same", () => scene.written.join() === web1.web.address);
    expect(await scene.diff()).toBe("exit status 0");
    expect((await scene.haproxy.master()).reloads).toBeLessThanOrEqual(1);
    expect(await sidecar.stop()).toBe("exit status 0");
  });

  test("responds to lb-drained, lb-status and lb-order queries from Serf", async () => {
    const scene = await Scene.open();
    const edge = await scene.edge();
    const web1 = await scene.node("web1", edge);
    const web2 = await scene.node("web2", edge);
    const sidecar = await scene.watch(edge);
    await scene.serves(web1, web2);
    await timeUntil("others can see whom to ask", async () => {
      const members = await web1.agent.members();
      return members.get("edge")?.tags.balancer === "edge";
    });
    // A query ends at its timeout whether or not the response has arrived, so retry it. All of
    // these queries are idempotent.
    const ask = (...words: readonly string[]): Promise<string> =>
      eventually(`edge responds to ${words.join(" ")}`, async () => {
        const rpc = `-rpc-addr=${web1.agent.ip}:7373`;
        const { said } = await run("serf", "query", rpc, "-timeout=1s", ...words);
        return /Response from 'edge': (.*)/.exec(said)?.[1];
      });
    let answer = await ask("lb-drained", "web1");
    expect(JSON.parse(answer)).not.toMatchObject({ state: "out" });
    const says = (state: string) => async () => {
      answer = await ask("lb-drained", "web1");
      return (JSON.parse(answer) as { state?: string }).state === state;
    };
    await timeUntil("web1 is seen to be served", says("serving"), { last: () => answer });
    await web1.agent.setTags({ role: "web", port: String(web1.web.port), state: "draining" });
    await timeUntil("web1 may stop", says("out"), { last: () => answer });
    await scene.serves(web2);
    expect(JSON.parse(await ask("lb-status"))).toMatchObject({ balancer: "edge", ok: true });
    await ask("lb-order", '{"kind":"pause"}');
    await web1.agent.setTags({}, ["state"]);
    const all = [...agentCommands.gossipd, "lb"] as const;
    const rpc = `-rpc-addr=${web2.agent.ip}:7373`;
    await timeUntil(
      "it is paused",
      async () =>
        (await run(...agentCommands.gossipd, "lb", "status", `-lb=${scene.config}`)).how ===
        "exit status 1",
    );
    const resumed = await run(...all, "resume", rpc);
    expect(resumed.how, resumed.said).toBe("exit status 0");
    await scene.serves(web1, web2);
    await timeUntil(
      "all agree",
      async () => (await run(...all, "status", "-all", rpc)).how === "exit status 0",
    );
    expect(await sidecar.stop()).toBe("exit status 0");
    await timeUntil("nobody asks it any more", async () => {
      const members = await web1.agent.members();
      return members.get("edge")?.tags.balancer === undefined;
    });
    expect(await scene.haproxy.servers()).not.toEqual([]);
  });

  test("keeps the pool while the agent is down and after it restarts without peers", async () => {
    const scene = await Scene.open();
    const edge = await scene.edge();
    const web1 = await scene.node("web1", edge);
    const web2 = await scene.node("web2", edge);
    const sidecar = await scene.watch(edge);
    await scene.serves(web1, web2);
    const traffic = load(scene);
    await edge.kill();
    await sidecar.waitFor("sees it", () => sidecar.combinedOutput.includes("agent out of reach"));
    // The balancer misses this leave because its agent is down.
    web2.agent.askToLeave();
    await web2.agent.ended;
    const again = await scene.edge();
    await sidecar.waitFor("waits", () =>
      sidecar.combinedOutput.includes("agent knows nobody else"),
    );
    await scene.serves(web1, web2);
    await again.join(web1.agent.gossip);
    await scene.serves(web1);
    await web2.web.child.stop();
    await traffic.more(100);
    const report = await traffic.stop();
    expect(report.lost, reportLine(report)).toEqual([]);
    expect(await sidecar.stop()).toBe("exit status 0");
    await scene.serves(web1);
  });

  test("keeps the pool while the agent is suspended and resumes afterwards", async () => {
    const scene = await Scene.open();
    const edge = await scene.edge();
    const web1 = await scene.node("web1", edge);
    const web2 = await scene.node("web2", edge);
    const sidecar = await scene.watch(edge);
    await scene.serves(web1, web2);
    edge.freeze();
    await sidecar.waitFor("sees it", () => sidecar.combinedOutput.includes("agent out of reach"));
    await scene.serves(web1, web2);
    const web3 = await scene.node("web3", web1.agent);
    edge.thaw();
    await scene.serves(web1, web2, web3);
    expect(await sidecar.stop()).toBe("exit status 0");
  });

  test("reports a killed watcher in lb status, and its successor takes over without a reload", async () => {
    const scene = await Scene.open();
    const edge = await scene.edge();
    const web1 = await scene.node("web1", edge);
    const web2 = await scene.node("web2", edge);
    const first = await scene.watch(edge);
    await scene.serves(web1, web2);
    const status = async (): Promise<string> => await scene.lb("status").ended;
    await timeUntil("it is in step", async () => (await status()) === "exit status 0");
    const { reloads } = await scene.haproxy.master();
    const traffic = load(scene);
    await first.kill();
    expect(await status()).toBe("exit status 2");
    web2.agent.askToLeave();
    await web2.agent.ended;
    const second = await scene.watch(edge);
    await scene.serves(web1);
    await web2.web.child.stop();
    await timeUntil("it is in step", async () => (await status()) === "exit status 0");
    const report = await traffic.stop();
    expect(report.lost, reportLine(report)).toEqual([]);
    expect((await scene.haproxy.master()).reloads).toBe(reloads);
    expect(await second.stop()).toBe("exit status 0");
  });
});

describe.skipIf(missing.length > 0)("gossipd lb apply as a Serf event handler", () => {
  test("applies joins, leaves and failures to the proxy", async () => {
    const scene = await Scene.open();
    const events = ["join", "leave", "failed", "update", "reap"].map((what) => `member-${what}`);
    const edge = await scene.edge(`-event-handler=${events.join(",")}=${handler(scene)}`);
    const web1 = await scene.node("web1", edge);
    const web2 = await scene.node("web2", edge);
    const web3 = await scene.node("web3", edge);
    await scene.serves(web1, web2, web3);
    const traffic = load(scene);
    web2.agent.askToLeave();
    await scene.serves(web1, web3);
    await web2.web.child.stop();
    await traffic.more(100);
    const planned = traffic.report();
    expect(planned.lost, reportLine(planned)).toEqual([]);
    await Promise.all([web3.agent.kill(), web3.web.child.kill()]);
    await scene.serves(web1);
    const report = await traffic.stop();
    expect(report.lost.filter(({ client }) => client !== "post")).toEqual([]);
    // A dead server is removed through the runtime API before the file is written.
    await timeUntil("the file says the same", () => scene.written.join() === web1.web.address);
    await timeUntil("the last pass is over", async () => (await scene.diff()) === "exit status 0");
  });
});

/** Returns the handler command from the `lb apply` help, filled in for this fixture. */
function handler(scene: Scene): string {
  const [node, program] = agentCommands.gossipd;
  return `'${node}' '${program}' lb apply -q -lb '${scene.config}' -rpc-addr=${scene.edgeIp}:7373`;
}
