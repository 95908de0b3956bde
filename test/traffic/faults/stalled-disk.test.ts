import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, gossipdBin } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { canMount, mountImage } from "../harness/mounts.ts";
import { startLoad } from "../harness/start-load.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { WebProcess } from "../support/web-process.ts";

const read = (path) => (existsSync(path) ? readFileSync(path, "utf8") : "");

/** Starts an agent whose stdout and stderr are the file `log` in `directory`. */
async function startAgent(name, directory, args = [], { ip = freshIp(), env = {} } = {}) {
  const log = join(directory, "log");
  const command = ["sh", "-c", 'exec "$@" >>"$0" 2>&1', log, gossipdBin, "agent"];
  const agent = new AgentProcess(command, { name, ip, args, env });
  onTestFinished(() => agent.end());
  const readLog = () => read(log);
  const waitForLog = (text) =>
    eventually(`${name} logs ${text}`, () => readLog().includes(text), { last: readLog });
  const cli = async (...argv) => {
    const { code, stderr, stdout } = await runCli("gossipd", [`-rpc-addr=${agent.rpc}`, ...argv]);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  };
  await waitForLog("Log data will now stream in");
  return Object.assign(agent, { cli, readLog, waitForLog });
}

/** Starts HAProxy and its agent. By default, all that the agent writes is on `disk`. */
async function startBalancer(disk, stateFile = `${disk}/servers`) {
  const [ip, run, config] = [freshIp(), tempDir(), join(disk, "haproxy.cfg")];
  writeFileSync(
    config,
    `global\nmaxconn 200\nserver-state-file ${stateFile}\nstats socket ${run}/admin level admin
    defaults\nmode http\nretries 0\ntimeout connect 5s\ntimeout client 30s\ntimeout server 30s
    load-server-state-from-file global
    frontend site\nbind ${ip}:8000\ndefault_backend web
    backend web\n# gossipd begin web\n# gossipd end web\n`,
  );
  const proxy = new ManagedProcess("haproxy", [
    "haproxy",
    "-W",
    "-S",
    `${run}/master`,
    "-f",
    config,
  ]);
  onTestFinished(() => proxy.end());
  const pools = [{ members: "role=web", port: 8080 }];
  const balancers = [{ config, master_socket: `${run}/master`, pools }];
  writeFileSync(`${run}/lb.json`, JSON.stringify({ state_dir: `${disk}/state`, balancers }));
  const flags = [`-lb=${run}/lb.json`, `-snapshot=${disk}/snapshot`];
  const agent = await startAgent("lb", disk, flags, { ip, env: { TMPDIR: disk } });
  return Object.assign(agent, { config, lbFile: `${run}/lb.json` });
}

async function startServer(name, lb) {
  const ip = freshIp();
  const web = await WebProcess.start({ name, ip, port: 8080 });
  onTestFinished(() => web.child.kill());
  const agent = await startAgent(name, tempDir(), [`-join=${lb.gossip}`, "-tag=role=web"], { ip });
  return { agent, web };
}

async function startServers(names, lb) {
  const servers = await Promise.all(names.map((name) => startServer(name, lb)));
  for (const name of names) await lb.cli("wait", `-name=${name}`, "-serving");
  await lb.cli("wait", "-lb-applied");
  return servers;
}

const cannotRun = !canMount() || missingPrograms("haproxy", "fsfreeze", "mkfs.ext4").length > 0;

describe.skipIf(cannotRun)("with its files on a frozen disk", () => {
  test("a balancer drains servers, keeps the last until its replacement is written, and loses no request", async () => {
    const disk = mountImage();
    const lb = await startBalancer(disk.path);
    const [last, ...servers] = await startServers(["web1", "web2", "web3"], lb);
    const load = startLoad({
      target: { host: lb.ip, port: 8000 },
      clients: { fresh: 4, kept: 4 },
      rate: 50,
    });
    await disk.whileFrozen(async () => {
      for (const { agent, web } of servers) {
        await agent.cli("drain");
        await web.child.kill();
        await agent.cli("leave");
      }
      await startServer("new1", lb);
      await lb.cli("wait", "-name=new1");
      await expect(last.agent.cli("drain", "-timeout=3s")).rejects.toThrow();
    });
    await last.agent.cli("drain");
    await last.web.child.kill();
    await lb.cli("wait", "-lb-applied");
    const report = await load.stop();
    expect(report.lost, formatLoadReport(report)).toEqual([]);
    expect(report.servers).toHaveProperty("new1");
    expect(read(join(disk.path, "haproxy.cfg"))).toContain("new1");
    await lb.waitForLog("EventMemberJoin: new1");
  });

  test("a balancer keeps draining servers while its own reload waits", async () => {
    const disk = mountImage();
    const lb = await startBalancer(disk.path);
    const [{ agent }] = await startServers(["web1", "web2"], lb);
    await disk.whileFrozen(async () => {
      writeFileSync(lb.lbFile, JSON.stringify({ ...JSON.parse(read(lb.lbFile)), interval: "20s" }));
      lb.signal("SIGHUP");
      await agent.cli("drain");
      await lb.cli("wait", "-name=web2", "-serving");
    });
    await lb.waitForLog("load balancer configuration applied");
  });

  test("a balancer keeps draining servers while a reload waits for the server state file", async () => {
    const disk = mountImage();
    const lb = await startBalancer(tempDir(), `${disk.path}/servers`);
    const [{ agent }] = await startServers(["web1", "web2"], lb);
    await disk.whileFrozen(async () => {
      writeFileSync(lb.config, read(lb.config).replace("client 30s", "client 31s"));
      await startServer("web3", lb);
      await expect.poll(() => read(join(lb.config, "../state/status.json"))).toContain("the disk");
      await agent.cli("drain");
    });
    await lb.cli("wait", "-lb-applied");
  });

  test("an agent that is stopped while it opens its snapshot leaves gracefully", async () => {
    const disk = mountImage();
    let agent: AgentProcess;
    await disk.whileFrozen(async () => {
      const args = [`-snapshot=${disk.path}/snapshot`];
      agent = new AgentProcess([gossipdBin, "agent"], { name: "a", ip: freshIp(), args });
      onTestFinished(() => agent.end());
      await agent.waitFor("starts", () => agent.stdout.includes("Starting"));
      agent.signal("SIGINT");
      await agent.waitFor("gets the signal", () => agent.stdout.includes("Caught signal"));
    });
    expect(await agent.exited).toBe(0);
  });

  test("an agent runs handlers and enters maintenance, but confirms that after the write", async () => {
    const [disk, directory] = [mountImage(), tempDir()];
    const agent = await startAgent("a", disk.path, [
      `-snapshot=${disk.path}/snapshot`,
      `-handler-journal=${disk.path}/journal`,
      `-event-handler=user=touch ${directory}/handled`,
    ]);
    const peer = await startAgent("b", directory, [`-join=${agent.gossip}`]);
    let markerAtResponse: Promise<string>;
    await disk.whileFrozen(async () => {
      markerAtResponse = agent.cli("maint").then(() => read(`${disk.path}/snapshot.maint`));
      await expect.poll(() => peer.cli("members", "-name=a")).toMatch(/alive.*state=maint/);
      await peer.cli("event", "deploy");
      await eventually("the handler has run", () => existsSync(`${directory}/handled`));
    });
    expect(await markerAtResponse).toContain("in maintenance");
    await agent.cli("leave");
    expect(read(`${disk.path}/snapshot`)).toMatch(/event-clock: 1\n.*leave\n/s);
    expect(read(`${disk.path}/journal`)).toMatch(/user:deploy.*"result":"ok"/s);
    expect(peer.readLog()).not.toContain("EventMemberFailed");
  });

  test.for(["text", "json"])(
    "an agent that crashes stops gossiping, and completes its snapshot and its %s log",
    async (format) => {
      const disk = mountImage();
      const bug = 'process.on("SIGURG", () => { throw new Error("simulated bug"); });';
      const directory = tempDir({ "bug.cjs": bug });
      const flags = [`-snapshot=${disk.path}/snapshot`, `-log-format=${format}`];
      const env = { GOSSIPD_NODE_OPTIONS: `--require ${directory}/bug.cjs` };
      const agent = await startAgent("a", disk.path, flags, { env });
      const peer = await startAgent("b", directory, [`-join=${agent.gossip}`]);
      await disk.whileFrozen(async () => {
        for (const name of ["first", "second"]) await agent.cli("event", "-coalesce=false", name);
        agent.signal("SIGURG");
        await peer.waitForLog("EventMemberFailed: a");
      });
      expect(await agent.exited).toBe(1);
      expect(agent.readLog()).toMatch(/first.*second.*simulated bug/s);
      expect(read(`${disk.path}/snapshot`)).toContain("event-clock: 2\n");
    },
  );

  test("repeated signals do not cut the log short", async () => {
    const disk = mountImage();
    const agent = await startAgent("a", disk.path);
    await disk.whileFrozen(async () => {
      await eventually("the agent has stopped", async () => {
        agent.signal("SIGTERM");
        return (await runCli("gossipd", ["members", `-rpc-addr=${agent.rpc}`])).code !== 0;
      });
      agent.signal("SIGTERM");
    });
    await agent.exited;
    expect(agent.readLog()).toMatch(/Caught signal.*Gracefully.*requesting serf shutdown/s);
  });
});
