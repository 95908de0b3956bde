import { once } from "node:events";
import { chmodSync, copyFileSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import {
  formatFindings,
  listFailures,
  pathWithSbin,
  runDoctor,
  runDoctorText,
} from "../../support/cli/doctor-command.ts";
import { handlersDir } from "../../support/handlers/handler-sandbox.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { defaultsSection, globalSection, Haproxy } from "../../traffic/support/haproxy.ts";

const missing = missingPrograms("haproxy", "serf", "socat");

/**
 * A TCP service that needs an executable, a config file and a data directory, so that tests can
 * break each one.
 */
const serviceScript = `#!${process.execPath}
const { readFileSync, statSync } = require("node:fs");
const [config, data, host, port] = process.argv.slice(2);
readFileSync(config.slice("--config=".length));
if (!statSync(data.slice("--data-dir=".length)).isDirectory()) throw new Error("no folder");
require("node:net").createServer((socket) => socket.end("hello\\n")).listen(Number(port.slice("--port=".length)), host.slice("--host=".length), () => console.log("listens"));
`;

describe.skipIf(missing.length > 0)(
  "doctor with TCP services behind a handler-managed HAProxy",
  () => {
    const ip = freshNet();
    const directory = createTempDir("doctor");
    const agents: Agent[] = [];
    let services: ManagedProcess[] = [];
    let haproxy: Haproxy;
    let lb: Agent;
    const webs = [
      { name: "cache1", host: 11, port: 11_211 },
      { name: "cache2", host: 12, port: 12_211 },
    ];

    beforeAll(async () => {
      haproxy = await Haproxy.start({
        ip: ip(1),
        renderConfig: (layout) => `${globalSection(layout)}
${defaultsSection.replace("mode http", "mode tcp").replace(/ *(timeout http-|retry-on|option idle).*\n/g, "")}
frontend users
    bind ${layout.ip}:${layout.port}
    default_backend cache
backend cache
    # gossipd begin
    # gossipd end
`,
      });
      const command = join(directory, "gossipd");
      writeFileSync(command, `#!/bin/sh\nexec '${process.execPath}' '${gossipdBin}' "$@"\n`, {
        mode: 0o755,
      });
      lb = await start("lb", 1, [`-event-handler=*=${handlersDir}haproxy.sh`], {
        GOSSIPD: command,
        BACKEND_ROLE: "cache",
        HAPROXY_CFG: haproxy.layout.config,
        HAPROXY_MASTER_SOCKET: haproxy.layout.masterSocket,
        HAPROXY_SERVER_OPTIONS: "check inter 200ms",
        PATH: pathWithSbin,
      });
      for (const { host, name, port } of webs) {
        await start(name, host, ["-tag=role=cache", `-tag=port=${port}`, `-join=${lb.gossip}`]);
      }
      await waitForMemberStatuses([lb], { cache1: "alive", cache2: "alive" });
      await eventually("both are in HAProxy", async () => (await haproxy.servers()).length === 2);
    });

    afterEach(async () => {
      for (const service of services) await service.kill();
      services = [];
    });

    afterAll(async () => {
      for (const agent of agents) await agent.end();
      await haproxy?.stop();
      removeTempDir(directory);
    });

    async function start(
      name: string,
      host: number,
      args: readonly string[],
      env = {},
    ): Promise<Agent> {
      const agent = await Agent.start({ kind: "gossipd", name, ip: ip(host), args, env });
      agents.push(agent);
      return agent;
    }

    /** Installs the service's files in a fresh directory. */
    function install(name: string): string {
      const installDirectory = join(directory, name);
      rmSync(installDirectory, { recursive: true, force: true });
      for (const subdirectory of ["bin", "config", "data"])
        mkdirSync(join(installDirectory, subdirectory), { recursive: true });
      writeFileSync(join(installDirectory, "bin/server.cjs"), serviceScript, { mode: 0o755 });
      writeFileSync(join(installDirectory, "config/cache.yaml"), "");
      return installDirectory;
    }

    function serviceCommand(
      directory: string,
      host: string,
      port: number,
    ): readonly [string, ...string[]] {
      return [
        join(directory, "bin/server.cjs"),
        `--config=${directory}/config/cache.yaml`,
        `--data-dir=${directory}/data`,
        `--host=${host}`,
        `--port=${port}`,
      ];
    }

    /**
     * Installs the services, breaks each with `corrupt` and tries to start it. Returns the
     * `-service` flags for doctor.
     */
    async function startServices(
      corrupt: (directory: string) => void,
      portOffset = 0,
    ): Promise<readonly string[]> {
      const flags: string[] = [];
      for (const { host, name, port } of webs) {
        const directory = install(name);
        corrupt(directory);
        const command = serviceCommand(directory, ip(host), port + portOffset);
        const service = new ManagedProcess(name, command);
        services.push(service);
        await Promise.race([
          service.ended,
          eventually(`${name} listens`, () => service.combinedOutput.includes("listens")),
        ]);
        flags.push(`-service=${serviceCommand(directory, ip(host), port).join(" ")}`);
      }
      return flags;
    }

    function restoreAfterTest(file: string): void {
      copyFileSync(file, `${file}.kept`);
      onTestFinished(() => renameSync(`${file}.kept`, file));
    }

    const rpcFlags = (): readonly string[] => [`-rpc-addr=${lb.rpc}`];

    test("reports no failures when all services are healthy", async () => {
      const flags = await startServices(() => {});
      await eventually("HAProxy marks the servers as up", async () =>
        (await haproxy.servers()).every(({ up }) => up),
      );
      const result = await runDoctor([...rpcFlags(), ...flags]);
      expect(listFailures(result)).toEqual([]);
      expect({ code: result.code, verdict: result.verdict }).toEqual({ code: 0, verdict: "well" });
    });

    test.for([
      {
        name: "whose program is missing",
        breakService: (directory: string) =>
          renameSync(`${directory}/bin/server.cjs`, `${directory}/bin/other`),
        first: /^service: program .*bin\/server\.cjs: file does not exist$/,
        remedy: "bin/server.cjs",
      },
      {
        name: "whose program is not executable",
        breakService: (directory: string) => chmodSync(`${directory}/bin/server.cjs`, 0o644),
        first: /^service: program .*: not executable$|^service: service .*: not executable$/,
        remedy: "chmod +x",
      },
      {
        name: "whose configuration is missing",
        breakService: (directory: string) =>
          renameSync(`${directory}/config/cache.yaml`, `${directory}/config/node1.yaml`),
        first: /^service: --config .*cache\.yaml: file does not exist$/,
        remedy: "config/node1.yaml",
      },
      {
        name: "whose data directory is missing",
        breakService: (directory: string) => rmSync(`${directory}/data`, { recursive: true }),
        first: /^service: --data-dir .*data: directory does not exist$/,
        remedy: "mkdir -p",
      },
    ])(
      "for services $name, doctor lists the root cause before HAProxy's 503 error",
      async ({ first, remedy, breakService }) => {
        const flags = await startServices(breakService);
        const result = await runDoctor([...rpcFlags(), ...flags]);
        expect(result.code).toBe(1);
        expect(listFailures(result)[0]).toMatch(first);
        expect(result.findings[0]?.remedy.join("\n")).toContain(remedy);
        expect(listFailures(result).at(-1)).toMatch(
          /^pool: backend cache of .*: HAProxy returns 503/,
        );
      },
    );

    test("suggests a nearby open port when a service does not listen on its tagged port", async () => {
      await startServices(() => {}, 1);
      const result = await runDoctor(rpcFlags());
      const [first, second] = result.findings;
      const { host, port } = webs[0] ?? { host: 0, port: 0 };
      expect(first?.about).toBe(`server cache/cache1 at ${ip(host)}:${port}`);
      expect(first?.cause).toContain(`the port may be wrong: ${port + 1} (`);
      expect(first?.remedy[0]).toBe(
        `on cache1: if the service uses port ${port + 1}, run: gossipd tags -set port=${port + 1}`,
      );
      expect(second?.about).toContain("cache/cache2");
    });

    test("starts the report with HAProxy's 503 error and the suggested fixes when all services are down", async () => {
      const text = await runDoctorText(rpcFlags());
      expect(text).toMatch(
        /^backend cache of \S+: HAProxy returns 503 because none of its 2 servers accepts connections\n/,
      );
      expect(text).toMatch(
        /1\. server cache\/cache1 at \S+: connection refused: nothing is listening/,
      );
      expect(text).toContain("Fix:   start the service on cache1");
      expect(text).toContain("gossipd doctor -service");
    });

    test("reports a service that listens only on loopback", async () => {
      // 127.0.0.1 is shared with other tests, so the kernel chooses the port.
      const service = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
      onTestFinished(() => void service.close());
      await once(service, "listening");
      const { port } = service.address() as AddressInfo;
      const config = join(directory, "loopback.cfg");
      writeFileSync(
        config,
        `${defaultsSection}backend cache\n    server cache1 ${ip(11)}:${port}\n`,
      );
      expect(formatFindings(await runDoctor([...rpcFlags(), `-proxy-config=${config}`]))).toContain(
        `listens on port ${port} on 127.0.0.1 only`,
      );
    });

    test("reports differences between the config file and the running HAProxy", async () => {
      const { config } = haproxy.layout;
      restoreAfterTest(config);
      const text = `${globalSection(haproxy.layout)}${defaultsSection}
frontend users
    bind ${haproxy.layout.ip}:${haproxy.layout.port}
    default_backend cache
backend cache
    server other ${ip(1)}:${haproxy.layout.port}
`;
      writeFileSync(config, text);
      const result = await runDoctor(rpcFlags());
      expect(listFailures(result).join("\n")).toMatch(
        /reload: .*cache\/other is on disk but not loaded; cache\/cache1 is loaded but not on disk/,
      );
      expect(formatFindings(result)).toContain(
        "live members with role=cache are missing from the file: cache1, cache2",
      );
      expect(formatFindings(result)).toContain(`gossipd handlers log -rpc-addr=${lb.rpc}`);
      expect(formatFindings(result)).toContain(
        `echo reload | socat - ${haproxy.layout.masterSocket}`,
      );
    });

    test("quotes HAProxy's error for an invalid config and reports a missing one", async () => {
      const { config } = haproxy.layout;
      restoreAfterTest(config);
      writeFileSync(config, "global\ndefaults\nfrontend x\n    bindd *:80\n");
      const refused = await runDoctor(rpcFlags());
      rmSync(config);
      const gone = await runDoctor(rpcFlags());
      expect(listFailures(refused)[0]).toMatch(
        /^proxy-config: .*HAProxy rejected .*unknown keyword 'bindd'/,
      );
      expect(formatFindings(refused)).toContain(`change line 4 of ${config}: bindd *:80`);
      expect(listFailures(gone)[0]).toBe(`proxy-config: ${config}: file does not exist`);
    });

    test("reports an agent without a handler and an agent whose handler fails", async () => {
      const none = await start("none", 20, [`-join=${lb.gossip}`]);
      const proxy = `-proxy-config=${haproxy.layout.config}`;
      expect(formatFindings(await runDoctor([`-rpc-addr=${none.rpc}`, proxy]))).toContain(
        "nothing updates this file",
      );
      const script = join(directory, "broken.sh");
      writeFileSync(
        script,
        `#!/bin/sh\ncfg=${haproxy.layout.config}\nexec /opt/nowhere/template-tool > $cfg\n`,
        { mode: 0o755 },
      );
      const broken = await start("broken", 21, [
        `-event-handler=member-join=${script}`,
        `-join=${lb.gossip}`,
      ]);
      await eventually("its journal has a run that failed", async () => {
        const result = await runDoctor([`-rpc-addr=${broken.rpc}`, proxy]);
        return formatFindings(result).includes("a command or file was not found");
      });
      await Promise.all([none, broken].map((agent) => agent.cli(["leave"])));
    });

    test("runs the checks that Serf supports when the agent is a Serf agent", async () => {
      const agent = await Agent.start({
        kind: "serf",
        name: "serf",
        ip: ip(23),
        args: [`-event-handler=*=${directory}/none.sh`, `-join=${lb.gossip}`],
      });
      agents.push(agent);
      await waitForMemberStatuses([agent], { cache1: "alive", cache2: "alive" });
      const result = await runDoctor([
        `-rpc-addr=${agent.rpc}`,
        `-proxy-config=${haproxy.layout.config}`,
      ]);
      expect(listFailures(result)).toContain(
        `handler: handler *=${directory}/none.sh: file does not exist`,
      );
      expect(result.findings.map(({ found }) => found)).toContain("running as member serf (Serf)");
      expect(result.findings.map(({ found }) => found)).toContain(
        `${agent.gossip} is reachable over TCP and UDP (checked from 3 peers)`,
      );
      await agent.end();
    });

    test("reports an agent that is not running and one that requires an auth token", async () => {
      const token = join(directory, "token.json");
      writeFileSync(token, '{"rpc_auth": "secret"}');
      const gone = await runDoctor([`-rpc-addr=${ip(99)}:7373`]);
      expect(listFailures(gone)[0]).toMatch(/^agent: .*not running: /);
      const guarded = await start("guarded", 22, [`-config-file=${token}`]);
      const refused = await runDoctor([`-rpc-addr=${guarded.rpc}`]);
      expect(listFailures(refused)[0]).toMatch(/^agent: .*authentication failed/);
      const authorized = await runDoctor([`-rpc-addr=${guarded.rpc}`, "-rpc-auth=secret"]);
      expect(listFailures(authorized)).toEqual([]);
      expect(JSON.stringify(authorized)).not.toContain("secret");
    });
  },
);
