import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { createHaproxyInspector } from "../../../src/doctor/balancer/haproxy.ts";
import { Agent, runCli, waitForMemberStatuses } from "../../support/agent/agents.ts";
import {
  type DoctorResult,
  formatFindings,
  listFailures,
  pathWithSbin,
  runDoctor,
} from "../../support/cli/doctor-command.ts";
import { freshIp, freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { Haproxy } from "../../traffic/support/haproxy.ts";
import { Nginx } from "../../traffic/support/nginx.ts";
import { WebProcess } from "../../traffic/support/web-process.ts";

const missing = missingPrograms("haproxy", "nginx", "keepalived");

describe.skipIf(missing.length > 0)("doctor with a managed HAProxy", () => {
  const ip = freshNet();
  const directory = createTempDir("doctor");
  const agents: Agent[] = [];
  const config = join(directory, "agent.json");
  let haproxy: Haproxy;
  let lb: Agent;
  let web: WebProcess;
  let web1: Agent;

  const balancer = (fields: object = {}): object => ({
    state_dir: join(directory, "state"),
    settle_time: "200ms",
    balancers: [
      {
        name: "edge",
        kind: "haproxy",
        config: haproxy.layout.config,
        master_socket: haproxy.layout.masterSocket,
        pools: [{ name: "web", members: "role=web" }],
        ...fields,
      },
    ],
  });

  /** Runs doctor on the config of an agent that has not been started. */
  async function diagnoseBeforeStart(loadBalancer: object): Promise<DoctorResult> {
    const file = join(directory, "planned.json");
    writeFileSync(file, JSON.stringify({ load_balancer: loadBalancer }));
    const flags = [`-bind=${ip(99)}`, `-rpc-addr=${ip(99)}:7373`, "-node=planned"];
    return await runDoctor([`-config-file=${file}`, ...flags]);
  }

  beforeAll(async () => {
    haproxy = await Haproxy.start({ ip: ip(1) });
    writeFileSync(config, JSON.stringify({ load_balancer: balancer() }));
    web = await WebProcess.start({ name: "web1", ip: ip(2) });
    lb = await start("lb1", 1, [`-config-file=${config}`]);
    web1 = await start("web1", 2, [`-join=${lb.gossip}`, "-tag=role=cache"]);
    await waitForMemberStatuses([lb], { web1: "alive" });
  });

  afterAll(async () => {
    for (const agent of agents) await agent.end();
    await haproxy?.stop();
    await web?.child.kill();
    removeTempDir(directory);
  });

  async function start(name: string, host: number, args: readonly string[]): Promise<Agent> {
    const agent = await Agent.start({
      kind: "gossipd",
      name,
      ip: ip(host),
      args,
      env: { PATH: pathWithSbin },
    });
    agents.push(agent);
    return agent;
  }

  const diagnoseRunning = async (): Promise<DoctorResult> =>
    await runDoctor([`-rpc-addr=${lb.rpc}`]);

  test("explains that a pool is empty because no member matches its selector or the matching member has no port", async () => {
    const none = await diagnoseRunning();
    expect(listFailures(none).join("\n")).toContain('no member matches the selector "role=web"');
    expect(formatFindings(none)).toContain("web1 has role=cache");
    expect(formatFindings(none)).toContain("gossipd tags -set role=web");
    expect(listFailures(none).at(-1)).toMatch(/^pool: backend web .*HAProxy returns 503/);
    await web1.cli(["tags", "-set", "role=web"]);
    await eventually("the tag is known", async () =>
      formatFindings(await diagnoseRunning()).includes("member web1 was rejected"),
    );
    expect(formatFindings(await diagnoseRunning())).toContain("gossipd tags -set port=PORT");
    await web1.cli(["tags", "-set", `port=${web.port}`]);
    await eventually(
      "doctor reports no problems",
      async () => (await diagnoseRunning()).code === 0,
      {
        last: () => lb.output.slice(-500),
      },
    );
  });

  test("reports a paused balancer and a stopped proxy", async () => {
    await runCli("gossipd", ["lb", "pause", `-rpc-addr=${lb.rpc}`]);
    try {
      await eventually("it is paused", async () =>
        formatFindings(await diagnoseRunning()).includes(
          "balancer edge\npaused, so membership changes",
        ),
      );
      expect(formatFindings(await diagnoseRunning())).toContain(
        `gossipd lb resume -rpc-addr=${lb.rpc} -balancer edge`,
      );
    } finally {
      await runCli("gossipd", ["lb", "resume", `-rpc-addr=${lb.rpc}`]);
    }
    await eventually(
      "doctor reports no problems",
      async () => (await diagnoseRunning()).code === 0,
    );
    await haproxy.child.stop();
    try {
      const stopped = await diagnoseRunning();
      expect(listFailures(stopped).join("\n")).toMatch(
        /proxy-process: .*HAProxy is not responding/,
      );
      expect(formatFindings(stopped)).toContain(
        `start HAProxy: haproxy -W -D -f ${haproxy.layout.config}`,
      );
    } finally {
      await haproxy.run();
    }
    await eventually(
      "doctor reports no problems",
      async () => (await diagnoseRunning()).code === 0,
    );
  });

  test("leaves the live servers of a managed backend to a balancer that is in sync", async () => {
    const { config: file } = haproxy.layout;
    const text = readFileSync(file, "utf8").replace(
      /^backend web$/m,
      "$&\n  server extra 127.0.0.1:1 disabled",
    );
    const copy = join(directory, "drifted.cfg");
    writeFileSync(copy, text);
    const context = {
      file: copy,
      proxy: { kind: "haproxy" },
      pools: ["web"],
      reloadRemedy: "",
    } as const;
    const findDrift = async (isInSync: boolean): Promise<string | undefined> => {
      const inspector = await createHaproxyInspector({ ...context, isInSync }, text);
      const findings = await inspector.checkProcess(undefined);
      return findings.find(({ check }) => check === "reload")?.found;
    };
    expect(await findDrift(false)).toContain("web/extra is on disk but not loaded");
    expect(await findDrift(true)).toBe("the live servers match the file");
  });

  test("names the host whose service is not listening", async () => {
    await web.child.kill();
    try {
      const result = await diagnoseRunning();
      // If HAProxy's own check has failed by now, the empty pool is reported first.
      expect(listFailures(result)).toContainEqual(
        expect.stringMatching(/^backend: server web\/\S+ at \S+: connection refused/),
      );
      expect(formatFindings(result)).toContain("start the service on web1");
    } finally {
      web = await WebProcess.start({ name: "web1", ip: ip(2), port: web.port });
    }
    await eventually(
      "doctor reports no problems",
      async () => (await diagnoseRunning()).code === 0,
    );
  });

  test("reports a missing binary, config, template, state directory or markers before startup", async () => {
    const program = await diagnoseBeforeStart(balancer({ binary: "/opt/nowhere/haproxy" }));
    expect(listFailures(program)[0]).toBe(
      "proxy-program: HAProxy: cannot execute /opt/nowhere/haproxy",
    );
    const file = join(directory, "none.cfg");
    expect(listFailures(await diagnoseBeforeStart(balancer({ config: file })))[0]).toBe(
      `proxy-config: ${file}: file does not exist`,
    );
    const template = join(directory, "none.liquid");
    const templated = await diagnoseBeforeStart(balancer({ template }));
    expect(listFailures(templated).join("\n")).toContain(
      `template ${template}: file does not exist`,
    );
    const missingStateDir = await diagnoseBeforeStart({
      ...balancer(),
      state_dir: join(directory, "no/such/state"),
    });
    expect(formatFindings(missingStateDir)).toContain(`mkdir -p ${join(directory, "no/such")}`);
    const pools = [{ name: "other", members: "role=web", port: 80 }];
    expect(formatFindings(await diagnoseBeforeStart(balancer({ pools })))).toContain(
      '"# gossipd begin other"',
    );
    expect(listFailures(await diagnoseBeforeStart(balancer()))).toEqual([]);
  });

  test("doctor and lb diff warn if a reload would lose the health of the servers", async () => {
    const file = join(directory, "stateless.cfg");
    const text = readFileSync(haproxy.layout.config, "utf8");
    const warning = "a reload briefly sends traffic to the servers of web";
    writeFileSync(file, text.replace(/^.*server-state-file.*$/m, ""));
    expect(formatFindings(await diagnoseBeforeStart(balancer()))).not.toContain(warning);
    expect(formatFindings(await diagnoseBeforeStart(balancer({ config: file })))).toContain(
      warning,
    );
    const lbFile = join(directory, "stateless.json");
    const settings = { ...balancer({ config: file }), state_dir: join(directory, "other") };
    writeFileSync(lbFile, JSON.stringify(settings));
    const diff = await runCli("gossipd", ["lb", "diff", `-lb=${lbFile}`, `-rpc-addr=${lb.rpc}`]);
    expect(diff.stdout).toContain(`edge: warning: ${warning}`);
  });

  test("warns of a leftover server state file with an outdated address", async () => {
    const { stateFile } = haproxy.layout;
    const dump = await haproxy.command("show servers state");
    onTestFinished(() => rmSync(stateFile));
    writeFileSync(stateFile, dump);
    expect(formatFindings(await diagnoseRunning())).not.toContain("outdated address");
    writeFileSync(stateFile, dump.replace(/ - \d+ - /g, " - 1 - "));
    expect(formatFindings(await diagnoseRunning())).toContain("outdated address");
  });

  test("suggests running 'gossipd ready' when the last member of a pool is drained", async () => {
    await web1.cli(["tags", "-set", "state=draining"]);
    await eventually("it is drained", async () =>
      formatFindings(await diagnoseRunning()).includes(
        "no member is serving: web1 is out (drain requested)",
      ),
    );
    expect(formatFindings(await diagnoseRunning())).toContain(
      `gossipd ready -rpc-addr=${lb.rpc} web1`,
    );
  });

  test("reports an invalid load_balancer config", async () => {
    const result = await diagnoseBeforeStart({ balancers: [{ pools: 7 }] });
    expect(result.code).toBe(1);
    expect(listFailures(result)[0]).toMatch(/^config: .*load_balancer/);
  });
});

describe.skipIf(missing.length > 0)("doctor with an unmanaged nginx", () => {
  const ip = freshNet();

  test("reports unreachable servers, a stopped process and an invalid config", async () => {
    const web = await WebProcess.start({ name: "web1", ip: ip(2) });
    onTestFinished(() => web.child.kill());
    const text =
      (port: number) =>
      (layout: { directory: string; pidFile: string; ip: string; port: number }) =>
        `pid ${layout.pidFile};
error_log ${layout.directory}/error.log;
events {}
http {
  access_log off;
  upstream web {
    server ${ip(2)}:${port};
  }
  server {
    listen ${layout.ip}:${layout.port};
    location / { proxy_pass http://web; }
  }
}
`;
    const nginx = await Nginx.start({ ip: ip(1), renderConfig: text(web.port) });
    onTestFinished(() => nginx.stop());
    const flags = [`-proxy-config=${nginx.layout.config}`, `-rpc-addr=${ip(99)}:7373`];
    const proxyFailures = (result: DoctorResult): readonly string[] =>
      listFailures(result).filter((failure) => !failure.startsWith("agent:"));
    expect(proxyFailures(await runDoctor(flags))).toEqual([]);
    await web.child.kill();
    const down = proxyFailures(await runDoctor(flags));
    expect(down[0]).toMatch(/^backend: server web\/\S+ at .*connection refused/);
    expect(down.at(-1)).toMatch(/^pool: upstream web .*nginx returns 502/);
    await nginx.child.stop();
    expect(proxyFailures(await runDoctor(flags)).join("\n")).toContain(
      "proxy-process: nginx process: nginx is not running",
    );
    writeFileSync(nginx.layout.config, text(web.port)(nginx.layout).replace("listen", "lissten"));
    const refused = proxyFailures(await runDoctor(flags));
    expect(refused[0]).toMatch(
      /^proxy-config: .*nginx rejected the config: .*unknown directive "lissten"/,
    );
  });
});

describe.skipIf(missing.length > 0)("doctor with keepalived", () => {
  const directory = createTempDir("doctor");
  afterAll(() => removeTempDir(directory));

  async function diagnoseConfig(text: string): Promise<string> {
    const file = join(directory, "keepalived.conf");
    writeFileSync(file, text);
    return formatFindings(await runDoctor([`-keepalived=${file}`, `-rpc-addr=${freshIp()}:7373`]));
  }

  const existingInterface = Object.keys(networkInterfaces()).find((name) => name !== "lo") ?? "lo";
  const globalDefs = "global_defs {\n    script_user root\n    enable_script_security\n}\n";
  const instance = (name: string, track: string) => `vrrp_instance VI_1 {
    state BACKUP
    interface ${name}
    virtual_router_id 51
    priority 100
    virtual_ipaddress {
        192.0.2.1/32
    }
    ${track}
}
`;
  const script = (weight: string, command: string) => `vrrp_script check_haproxy {
    script "${command}"
    interval 2
    ${weight}
}
`;

  test("reports script weights that prevent or delay failover, and invalid configs", async () => {
    const tracked = instance(existingInterface, "track_script {\n        check_haproxy\n    }");
    const findings = await diagnoseConfig(
      script("weight 2", "/usr/bin/killall -0 haproxy") + tracked,
    );
    expect(findings).toContain(
      "vrrp_script check_haproxy has weight 2, so a failed check does not trigger a failover",
    );
    expect(findings).toContain('remove "weight 2"');
    expect(findings).toContain("kill -0");
    const slow = await diagnoseConfig(script("weight -20", "/bin/true") + tracked);
    expect(slow).toContain("has weight -20, so failover takes 4 to 5 seconds");
    const validConfig = script("", "/bin/true") + tracked;
    expect(await diagnoseConfig(validConfig)).toContain("to global_defs in");
    expect(await diagnoseConfig(globalDefs + validConfig)).not.toContain("keepalived.conf");
    expect(
      await diagnoseConfig(globalDefs + validConfig.replace("priority", "priorrity")),
    ).toContain("keepalived rejects the configuration");
  });

  test("reports a missing interface, a missing script and an instance that does not track the proxy", async () => {
    const findings = await diagnoseConfig(
      script("", "/opt/nowhere/check.sh") + instance("eth99", ""),
    );
    expect(findings).toContain("runs /opt/nowhere/check.sh, which was not found");
    expect(findings).toMatch(/change "interface eth99" in \S+ to one of: /);
    expect(findings).toContain("VI_1 does not track the proxy");
  });
});
