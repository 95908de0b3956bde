import { type ChildProcess, spawn } from "node:child_process";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer, type Server } from "node:net";
import { hostname } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";

const kinds: readonly AgentKind[] = ["serf", "gossipd"];
const ip = freshNet();

/** Metrics that Serf emits and gossipd does not. */
const serfOnlyMetrics = new Set([
  // Duration of one gossip round. The core cannot measure it, because it has no clock.
  "memberlist.gossip|ms",
  // Go runtime statistics. The Node.js equivalents are reported as alloc_bytes and sys_bytes.
  "runtime.free_count|g",
  "runtime.heap_objects|g",
  "runtime.malloc_count|g",
]);

/** Metrics from Serf versions newer than the one under test. */
const newerSerfMetrics =
  /^memberlist\.(health\.score|node\.instances\.\w+|queue\.broadcasts|size\.(local|remote))\|/;

/**
 * Metrics that appear at unpredictable times, such as after a GC or a randomly staggered push/pull.
 */
const sporadicMetrics =
  /^(runtime\.gc_pause_ns|memberlist\.pushPullNode|memberlist\.degraded\.\w+)\|/;

/** A statsd (UDP) and statsite (TCP) server that records what it receives. */
class MetricServer {
  readonly packets: string[] = [];
  stream = "";
  readonly #udp: Socket;
  readonly #tcp: Server;

  constructor() {
    this.#udp = createSocket("udp4").bind(0, "127.0.0.1");
    this.#udp.on("message", (packet) => this.packets.push(String(packet)));
    this.#tcp = createServer((client) => {
      client.on("error", () => {});
      client.on("data", (chunk) => {
        this.stream += String(chunk);
      });
    }).listen(0, "127.0.0.1");
  }

  async settings(): Promise<object> {
    if (!this.#tcp.listening) await once(this.#tcp, "listening");
    const { port } = this.#tcp.address() as AddressInfo;
    return {
      statsd_addr: `127.0.0.1:${this.#udp.address().port}`,
      statsite_addr: `127.0.0.1:${port}`,
    };
  }

  get lines(): string[] {
    return this.packets.join("").split("\n").slice(0, -1);
  }

  /** The distinct metric names and types, without prefix, hostname or value. */
  get names(): string[] {
    const names = this.lines.map((line) =>
      line
        .replace(/:[^:|]*\|/, "|")
        .replace("serf-agent.", "")
        .replace(`${hostname()}.`, ""),
    );
    return [...new Set(names)].sort();
  }

  close(): void {
    this.#udp.close();
    this.#tcp.close();
  }
}

describe.skipIf(missingPrograms("serf").length > 0)("metrics sink compatibility with Serf", () => {
  const directory = createTempDir("sinks");
  const servers = new Map<AgentKind, MetricServer>();
  const agents = new Map<AgentKind, Agent>();

  const server = (kind: AgentKind): MetricServer => servers.get(kind) as MetricServer;
  const agent = (kind: AgentKind): Agent => agents.get(kind) as Agent;

  beforeAll(async () => {
    for (const [index, kind] of kinds.entries()) {
      const metrics = new MetricServer();
      servers.set(kind, metrics);
      const file = join(directory, `${kind}.json`);
      writeFileSync(file, JSON.stringify(await metrics.settings()));
      const args = [
        `-config-file=${file}`,
        `-snapshot=${join(directory, kind)}`,
        "-event-handler=cat > /dev/null; echo a:b c",
      ];
      agents.set(kind, await Agent.start({ kind, name: kind, ip: ip(index + 1), args }));
    }
    for (const [kind, peerKind] of [kinds, kinds.toReversed()] as [AgentKind, AgentKind][]) {
      await agent(kind).cli(["join", agent(peerKind).gossip]);
      await agent(kind).cli(["event", `event of:${kind}`, "payload"]);
      await agent(kind).cli(["query", "-timeout=5s", "question"]);
    }
    // Queue depths are sampled every 30 s.
    for (const kind of kinds) {
      await eventually(
        `${kind} reports its queue depths`,
        () => server(kind).names.includes("serf.queue.Query|ms"),
        { last: () => server(kind).names },
      );
    }
  });

  afterAll(async () => {
    for (const running of agents.values()) await running.end();
    for (const metricServer of servers.values()) metricServer.close();
    removeTempDir(directory);
  });

  test("emits the same metric names as Serf", () => {
    const compared = (kind: AgentKind): string[] =>
      server(kind).names.filter((name) => {
        return (
          !serfOnlyMetrics.has(name) && !newerSerfMetrics.test(name) && !sporadicMetrics.test(name)
        );
      });
    expect(compared("gossipd")).toEqual(compared("serf"));
    expect(compared("gossipd")).toContain("serf.events.event_of_serf|c");
  });

  test.each(kinds)(
    "%s sends well-formed statsd lines in packets of at most 1,400 bytes",
    (kind) => {
      const { lines, packets } = server(kind);
      const format = /^serf-agent\.[^\s:]+:-?\d+\.\d{6}\|(c|g|ms)$/;
      expect(lines.filter((line) => !format.test(line))).toEqual([]);
      expect(lines.filter((line) => /\|g$/.test(line) && !line.includes(hostname()))).toEqual([]);
      for (const packet of packets) {
        expect(packet.endsWith("\n")).toBe(true);
        expect(packet.length).toBeLessThanOrEqual(1_400);
      }
    },
  );

  test.each(kinds)("%s sends the same lines to statsite", async (kind) => {
    const metricServer = server(kind);
    const line = metricServer.lines.findLast((text) =>
      text.includes("serf.queue.Query:"),
    ) as string;
    await eventually("statsite has received the line", () =>
      metricServer.stream.includes(`${line}\n`),
    );
  });

  test.each(kinds)("%s dumps its metrics in the go-metrics format on SIGUSR1", async (kind) => {
    agent(kind).signal("SIGUSR1");
    const last = (): string => agent(kind).errors;
    const invoked = "[S] 'serf-agent.agent.invoke.cat_>_/dev/null;_echo_a:b_c': Count: ";
    const parts = [invoked, "[G] ", " Stddev: ", "[C] 'serf-agent.serf.events': Count: "];
    await eventually(
      "the dump has every kind of metric and ends with a complete line",
      () => parts.every((part) => last().includes(part)) && last().endsWith("\n"),
      { last },
    );
    const time = String.raw`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`;
    const zone = String.raw`[+-]\d{4} [A-Z0-9+-]+`;
    const number = String.raw`-?\d+\.\d{3}`;
    const spread = `( Min: ${number} Mean: ${number} Max: ${number} Stddev: ${number})?`;
    const updated = String.raw`LastUpdated: ${time}(\.\d+)? ${zone} m=\+\d+\.\d{9}`;
    const format = new RegExp(
      String.raw`^\[${time.slice(0, -2)}0 ${zone}\](\[G\] '[^']+': ${number}|` +
        String.raw`\[[CS]\] '[^']+': Count: \d+${spread} Sum: ${number} ${updated})$`,
    );
    const lines = last().trimEnd().split("\n");
    expect(lines.filter((line) => !format.test(line))).toEqual([]);
  });
});

const noSyslog = missingPrograms("serf", "socat", "logger", "unshare").length > 0;

describe.skipIf(noSyslog || missingNamespaces() !== undefined)(
  "syslog compatibility with Serf",
  () => {
    const directory = createTempDir("syslog");
    const daemons: ChildProcess[] = [];
    const agents: Agent[] = [];

    afterAll(async () => {
      for (const agent of agents) await agent.end();
      for (const daemon of daemons) daemon.kill();
      removeTempDir(directory);
    });

    /**
     * Starts a syslog daemon and an agent that sees it at the standard socket path. Returns the
     * normalised messages.
     */
    async function captureSyslog(kind: AgentKind, host: number): Promise<string[]> {
      const run = join(directory, kind);
      const socket = join(run, "syslog");
      mkdirSync(run);
      const daemon = spawn("socat", ["-u", `UNIX-RECV:${socket}`, "STDOUT"]);
      daemons.push(daemon);
      let text = "";
      daemon.stdout.on("data", (chunk) => {
        text += String(chunk);
      });
      await eventually("the daemon listens", () => existsSync(socket));
      const mounts = `mount --bind ${run} /run; if [ -S /dev/log ]; then mount --bind ${socket} /dev/log; fi`;
      const agent = await Agent.start({
        kind,
        name: "member",
        ip: ip(host),
        args: ["-syslog", "-log-level=info", "-event-handler=member-join=exit 3"],
        within: [
          "unshare",
          "-m",
          "--propagation",
          "private",
          "sh",
          "-c",
          `${mounts}; exec "$@"`,
          "sh",
        ],
      });
      agents.push(agent);
      await eventually("the handler has run", () => text.includes("exit status 3"), {
        last: () => text,
      });
      agent.signal("SIGINT");
      expect(await agent.exited).toBe(0);
      await eventually("the leave is logged", () => text.includes("EventMemberLeave"));
      expect(text).toContain(` serf[${agent.pid}]: `);
      const lines = text
        .replaceAll(/>\w{3} [ \d]\d \d\d:\d\d:\d\d serf\[\d+\]: /g, ">TIME serf[PID]: ")
        .replaceAll(ip(host), "IP")
        .replaceAll("Gossipd", "Serf")
        .split(/(?=<\d+>TIME)/)
        // `logger` omits the trailing newline that Go adds.
        .map((line) => line.replace(/\n$/, ""));
      const left = lines.findIndex((line) => line.includes("EventMemberLeave"));
      return lines.slice(0, left + 1);
    }

    test("logs the same syslog messages as Serf, without the handler's arguments", async () => {
      const serfLines = await captureSyslog("serf", 11);
      expect(serfLines).toEqual([
        "<133>TIME serf[PID]: agent: Serf agent starting",
        "<133>TIME serf[PID]: serf: EventMemberJoin: member IP",
        "<133>TIME serf[PID]: agent: Received event: member-join",
        "<131>TIME serf[PID]: agent: Error invoking script 'exit 3': exit status 3",
        "<133>TIME serf[PID]: agent: requesting graceful leave from Serf",
        "<133>TIME serf[PID]: serf: EventMemberLeave: member IP",
      ]);
      expect(await captureSyslog("gossipd", 12)).toEqual(
        serfLines.map((line) => line.replace("'exit 3'", "'exit'")),
      );
    });
  },
);
