import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Agent, type CliResult, runCli } from "../../support/agent/agents.ts";
import { handlersDir } from "../../support/handlers/handler-sandbox.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { defaultWaitTimeout, eventually } from "../../support/harness/waiting.ts";
import { createOrigin } from "../../support/lb/origin.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { Haproxy, isInService } from "../../traffic/support/haproxy.ts";
import { LoadGenerator } from "../../traffic/support/load-client.ts";
import { formatLoadReport } from "../../traffic/support/load-recorder.ts";
import { WebProcess } from "../../traffic/support/web-process.ts";

const missing = missingPrograms("serf", "haproxy", "socat");

/**
 * Two balancers in one cluster: a gossipd agent with the built-in balancer, and a Serf agent with
 * our shell handlers. Both respond to the same drain query.
 */
describe.skipIf(missing.length > 0)("drain acknowledgement by balancers", () => {
  const ip = freshNet();
  const directory = createTempDir("drain");
  const agents: Agent[] = [];
  const webs: WebProcess[] = [];
  let hostCount = 2;
  let proxies: readonly [Haproxy, Haproxy];
  let builtIn: Agent;
  let shellManaged: Agent;

  beforeAll(async () => {
    const [builtInProxy, shellProxy] = [
      await Haproxy.start({ ip: ip(1) }),
      await Haproxy.start({ ip: ip(2) }),
    ];
    proxies = [builtInProxy, shellProxy];
    const pool = { name: "web", members: "role=web", server_options: "check" };
    const edge = {
      name: "edge",
      kind: "haproxy",
      config: builtInProxy.layout.config,
      master_socket: builtInProxy.layout.masterSocket,
      pools: [pool],
    };
    const lb = { state_dir: join(directory, "lb"), settle_time: "200ms", balancers: [edge] };
    const config = join(directory, "agent.json");
    writeFileSync(config, JSON.stringify({ load_balancer: lb }));
    const path = { PATH: `${process.env.PATH}:/usr/sbin:/sbin` };
    builtIn = await start("gossipd", "lb1", 1, [`-config-file=${config}`], path);
    const command = join(directory, "gossipd");
    writeFileSync(command, `#!/bin/sh\nexec '${process.execPath}' '${gossipdBin}' "$@"\n`, {
      mode: 0o755,
    });
    const events = "member-join,member-leave,member-failed,member-update,member-reap";
    shellManaged = await start(
      "serf",
      "lb2",
      2,
      [
        "-tag=balancer=haproxy",
        `-event-handler=${events}=${handlersDir}haproxy.sh`,
        `-event-handler=query:lb-drained=${handlersDir}lb-drained.sh`,
        `-join=${builtIn.gossip}`,
      ],
      {
        ...path,
        GOSSIPD: command,
        SERF_RPC_ADDR: `${ip(2)}:7373`,
        HAPROXY_CFG: shellProxy.layout.config,
        HAPROXY_BEGIN: "# gossipd begin web",
        HAPROXY_END: "# gossipd end web",
        HAPROXY_SERVER_OPTIONS: "check",
        HAPROXY_SOCKET: shellProxy.layout.statsSocket,
        HAPROXY_MASTER_SOCKET: shellProxy.layout.masterSocket,
      },
    );
  });

  afterEach(async () => {
    for (const agent of agents.splice(2)) await agent.end();
    for (const web of webs.splice(0)) await web.child.kill();
  });

  afterAll(async () => {
    for (const agent of agents) await agent.end();
    for (const proxy of proxies) await proxy.stop();
    removeTempDir(directory);
  });

  async function start(
    kind: Agent["kind"],
    name: string,
    host: number,
    args: readonly string[],
    env: Record<string, string> = {},
  ): Promise<Agent> {
    const agent = await Agent.start({ kind, name, ip: ip(host), args, env });
    agents.push(agent);
    return agent;
  }

  /** Starts a web server and its agent, and waits until both proxies serve it. */
  async function startNode(kind: Agent["kind"], name: string, args: readonly string[] = []) {
    hostCount += 1;
    const web = await WebProcess.start({ name, ip: ip(hostCount) });
    webs.push(web);
    const tags = ["-tag=role=web", `-tag=port=${web.port}`];
    const agent = await start(kind, name, hostCount, [...tags, `-join=${builtIn.gossip}`, ...args]);
    for (const proxy of proxies) await waitForServed(proxy, web, true);
    return { agent, web };
  }

  async function waitForServed(
    proxy: Haproxy,
    { ip: address, port }: Pick<WebProcess, "ip" | "port">,
    isServed: boolean,
  ) {
    await eventually(
      `${address} is ${isServed ? "" : "not "}served at ${proxy.layout.ip}`,
      async () => {
        const servers = await proxy.servers();
        const matching = servers.filter((server) => server.ip === address && server.port === port);
        return matching.some((server) => isInService(server) && server.up) === isServed;
      },
    );
  }

  /** Sends requests to both proxies, and resolves when `server` has answered through each of them. */
  async function startLoad(server: string): Promise<readonly LoadGenerator[]> {
    const clients = { fresh: 2, kept: 4, post: 2, slow: 2 };
    const loads = proxies.map(({ target }) =>
      LoadGenerator.start({ target, clients, rate: 200, requestTimeout: defaultWaitTimeout }),
    );
    onTestFinished(async () => {
      await Promise.all(loads.map((load) => load.stop()));
    });
    await eventually(`${server} answers through both proxies`, () =>
      loads.every((load) => load.responseCount(server) > 0),
    );
    return loads;
  }

  /** Lets each proxy handle 100 more requests, then checks that none was lost since the start. */
  async function expectNoLoss(loads: readonly LoadGenerator[]): Promise<void> {
    for (const load of loads) await load.waitForRequests(100);
    for (const load of loads) {
      const report = await load.stop();
      process.stdout.write(`${formatLoadReport(report)}\n`);
      expect(report.losses).toEqual({});
    }
  }

  /** Runs `drain` or `ready` with a timeout that only a balancer that never answers can reach. */
  function changeState(command: "drain" | "ready", member: string): Promise<CliResult> {
    const args = [command, `-rpc-addr=${builtIn.rpc}`, `-timeout=${defaultWaitTimeout}ms`, member];
    return runCli("gossipd", args, { timeout: 2 * defaultWaitTimeout });
  }

  test("an agent exits on SIGTERM only after both balancers have drained it, without lost requests", async () => {
    await startNode("gossipd", "web1");
    const { agent, web } = await startNode("gossipd", "web2", ["-drain-timeout=2m"]);
    const loads = await startLoad("web2");
    const startedAt = performance.now();
    agent.signal("SIGTERM");
    expect(await agent.exited).toBe(0);
    await web.child.stop();
    const elapsed = performance.now() - startedAt;
    process.stdout.write(`left ${elapsed.toFixed(0)} ms after the signal\n`);
    await expectNoLoss(loads);
    const drainedPattern =
      /load balancer finished draining this member balancer=(\w+) member=(\w+) state=out/g;
    expect(
      [...agent.output.matchAll(drainedPattern)].map(([, ...names]) => names.join()).sort(),
    ).toEqual(["edge,lb1", "haproxy,lb2"]);
  });

  test("the drain and ready commands remove and restore a server without lost requests", async () => {
    await startNode("gossipd", "web3");
    const { web } = await startNode("gossipd", "web4");
    const loads = await startLoad("web4");
    const drain = await changeState("drain", "web4");
    expect(drain).toEqual({
      code: 0,
      stdout:
        "web4 is draining\nedge on lb1: out\nhaproxy on lb2: out\nweb4 is no longer receiving requests\n",
      stderr: "",
    });
    await web.child.stop();
    await expectNoLoss(loads);
    const restarted = await WebProcess.start({ name: "web4", ip: web.ip, port: web.port });
    webs.push(restarted);
    const ready = await changeState("ready", "web4");
    expect(ready.stdout).toContain("web4 is receiving requests\n");
    expect(ready.code).toBe(0);
    for (const proxy of proxies) await waitForServed(proxy, restarted, true);
  });

  test("closes an endless response at the requested deadline and reports it", async () => {
    hostCount += 1;
    const service = createOrigin(({ url }, response) => {
      if (url !== "/events") return void response.end();
      // The heartbeat keeps HAProxy's inactivity timeouts from ending the response.
      const heartbeat = setInterval(() => response.write("\n"), 100);
      response.on("close", () => clearInterval(heartbeat));
    }).listen(0, ip(hostCount));
    onTestFinished(() => void service.close().closeAllConnections());
    await once(service, "listening");
    const server = { ip: ip(hostCount), port: (service.address() as AddressInfo).port };
    const tags = ["-tag=role=web", `-tag=port=${server.port}`];
    await start("gossipd", "stream1", hostCount, [...tags, `-join=${builtIn.gossip}`]);
    await waitForServed(proxies[0], server, true);
    const { host, port } = proxies[0].target;
    const [stream] = (await once(get({ host, port, path: "/events" }), "response")) as [
      IncomingMessage,
    ];
    stream.on("error", () => {}).resume();
    const setDeadline = (timeout: string) =>
      builtIn.cli(["drain", "-no-wait", `-timeout=${timeout}`, "stream1"]);
    // The shell handlers do not support deadlines.
    expect((await setDeadline("1h")).stderr).toContain("balancers on lb2 did not accept");
    await eventually("the balancer reports the request in flight", async () => {
      const { stdout } = await builtIn.cli([
        "query",
        "-early",
        "-node=lb1",
        "lb-drained",
        "stream1",
      ]);
      return stdout.includes('"state":"draining","inUse":1,"hasDeadline":true');
    });
    expect(stream.destroyed).toBe(false);
    await setDeadline("1ms");
    await eventually("the response is cut off", () => stream.destroyed);
    expect(await changeState("drain", "stream1")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("edge on lb1: out, 1 connection closed\n"),
    });
  });

  test("a Serf agent drains itself with a tag and the lb-drained query", async () => {
    await startNode("gossipd", "web5");
    const { agent, web } = await startNode("serf", "web6");
    const refused = await builtIn.cli(["drain", "-no-wait", "web6"]);
    expect(refused).toMatchObject({
      code: 1,
      stdout: `web6 did not respond. If it is a Serf agent, run this on its host: serf tags -set state=draining\n`,
    });
    const loads = await startLoad("web6");
    expect((await agent.cli(["tags", "-set", "state=draining"])).code).toBe(0);
    // Serf's client always waits for the whole timeout, and drops later answers. The timeout grows
    // with each poll so that the shell handler can meet it on a machine of any speed.
    let queryTimeout = 0;
    const queryDrainStates = async (): Promise<string[]> => {
      queryTimeout += 1_000;
      const flags = [`-rpc-addr=${agent.rpc}`, "-no-ack", "-format=json", "-tag=balancer=."];
      const args = ["query", ...flags, `-timeout=${queryTimeout}ms`, "lb-drained", "web6"];
      const { stdout } = await runCli("serf", args, { timeout: defaultWaitTimeout });
      const { Responses } = JSON.parse(stdout) as { Responses: Record<string, string> };
      return Object.entries(Responses)
        .map(([member, line]) => `${member} ${(JSON.parse(line) as { state: string }).state}`)
        .sort();
    };
    let last: string[] = [];
    await eventually(
      "both balancers have drained the member",
      async () => {
        last = await queryDrainStates();
        return last.join() === "lb1 out,lb2 out";
      },
      { last: () => last },
    );
    await web.child.stop();
    await expectNoLoss(loads);
    expect((await agent.cli(["leave"])).code).toBe(0);
  });

  test("stops waiting for a balancer once its member is declared failed", async () => {
    const { agent } = await startNode("gossipd", "web7", ["-drain-timeout=2m"]);
    shellManaged.signal("SIGKILL");
    agent.signal("SIGTERM");
    expect(await agent.exited).toBe(0);
    expect(agent.output).toMatch(/balancer=edge member=lb1 state=out/);
    expect(agent.output).not.toContain("did not finish draining");
    expect(agent.output.match(/finished draining this member/g)).toHaveLength(1);
  });
});
