import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { AgentProcess, gossipdBin } from "../test/support/harness/agent-process.ts";
import { freshIp } from "../test/support/harness/loopback.ts";
import { exitOnSignals, type ManagedProcess } from "../test/support/harness/managed-process.ts";
import { pause } from "../test/support/harness/waiting.ts";
import { printRatios } from "./measure.ts";
import { readMemory } from "./peers/proc.ts";
import { median } from "./statistics.ts";

export const observeUsage = `  observe [--rounds 5] [--idle SECONDS] [--baseline PROGRAM]
      Measure the memory that the HTTP API adds. PROGRAM is another gossipd.js to compare with.
`;

const httpPort = 7_380;

/**
 * The configurations to compare:
 *
 * - `disabled`: no HTTP server.
 * - `enabled`: HTTP on TCP and a Unix socket, with a token and a journal, but no requests.
 * - `scraped`: like `enabled`, after one page load and three scrapes, with one event stream open.
 * - `baseline`: another binary, such as an earlier gossipd release.
 */
type Candidate = "disabled" | "enabled" | "scraped" | "baseline";

/**
 * Compares the RSS of an agent with and without its observability features. All candidates run
 * concurrently as single-node clusters and are measured after an idle period.
 */
export async function benchObserve(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "5" },
      idle: { type: "string", default: "60" },
      baseline: { type: "string" },
    },
  });
  exitOnSignals();
  const directory = mkdtempSync(join(tmpdir(), "gossipd-bench-"));
  const candidates: Candidate[] = ["disabled", "enabled", "scraped"];
  if (values.baseline !== undefined) candidates.push("baseline");
  const rssSamples = new Map<Candidate, number[]>(candidates.map((candidate) => [candidate, []]));
  for (let round = 0; round < Number(values.rounds); round += 1) {
    const agents = candidates.map((candidate) => {
      const ip = freshIp();
      const bin = candidate === "baseline" ? (values.baseline ?? gossipdBin) : gossipdBin;
      return { candidate, ip, child: startAgent(bin, candidate, ip, directory) };
    });
    await pause(5_000);
    for (const { candidate, ip } of agents) if (candidate === "scraped") await visit(ip);
    await pause(Number(values.idle) * 1_000);
    for (const { candidate, child } of agents) {
      rssSamples.get(candidate)?.push(readMemory(child.pid).rss);
      await child.kill();
    }
  }
  rmSync(directory, { recursive: true });
  const medians = Object.fromEntries(
    Array.from(rssSamples, ([candidate, rss]) => [candidate, median(rss)]),
  ) as Record<Candidate, number>;
  printRatios(`RSS of one agent, median of ${values.rounds}`, "MiB", medians, "disabled");
}

function startAgent(
  bin: string,
  candidate: Candidate,
  ip: string,
  directory: string,
): ManagedProcess {
  const journal = join(directory, ip);
  const serving = [
    `-http-addr=${ip}:${httpPort}`,
    `-http-addr=unix:${journal}.sock`,
    `-handler-journal=${journal}`,
  ];
  const isServing = candidate === "enabled" || candidate === "scraped";
  return new AgentProcess([process.execPath, bin, "agent"], {
    name: candidate,
    ip,
    args: ["-event-handler=user:none=true", ...(isServing ? serving : [])],
    env: isServing ? { GOSSIPD_HTTP_TOKEN: "x" } : {},
    cwd: process.cwd(),
    stdout: "ignore",
  });
}

/** Sends the requests of one page load and three Prometheus scrapes. */
async function visit(ip: string): Promise<void> {
  const stream = connect(httpPort, ip);
  stream.write("GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n");
  stream.resume().on("error", () => {});
  const paths = ["/", "/v1/self", "/v1/members", "/v1/chronicle", "/v1/handlers"];
  for (const path of [...paths, "/metrics", "/metrics", "/metrics"]) {
    await (await fetch(`http://${ip}:${httpPort}${path}`)).text();
  }
}
