import { once } from "node:events";
import { createServer } from "node:net";
import type { Millis } from "../../src/base/units.ts";
import { gossipdBin, gossipPort, rpcPort } from "../../test/support/harness/agent-process.ts";
import { freshIp } from "../../test/support/harness/loopback.ts";
import { ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { withDeadline } from "../../test/support/harness/waiting.ts";
import { bareNode } from "../cost/bare-node.ts";
import { measureInterleaved } from "../measure.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import type { Row } from "./row.ts";

const rounds = 21;

const application = ["sh", "-c", "echo application started"];

const bareJoin = `${bareNode}
require("node:net").connect(${gossipPort}, process.argv[2]).write("join");`;

const bareRun = `${bareNode}
require("node:child_process").spawn(process.argv[2], process.argv.slice(3), { stdio: "inherit" });`;

/** Measures the time from `exec` until the seed has the join, and until the application runs. */
export async function measureStart(): Promise<readonly Row[]> {
  // Unlike the other benchmarks, this one must include the launcher.
  const gossipd = process.env.GOSSIPD ?? gossipdBin;
  const [ip, seedIp] = [freshIp(), freshIp()];
  const flags = ["-node=subject", `-bind=${ip}:${gossipPort}`, `-rpc-addr=${ip}:${rpcPort}`];
  const joinFlags = [...flags, `-join=${seedIp}:${gossipPort}`];
  const run = [gossipd, "run", ...joinFlags, "--", ...application];

  // The npm package writes its compile cache when the first agent exits.
  const realSeed = await BenchAgent.start({ kind: "serf", name: "seed", ip: seedIp });
  await new ManagedProcess("the first start", run).ended;
  await realSeed.end();

  const seed = createServer((socket) =>
    socket.on("error", () => {}).once("data", () => seed.emit("join")),
  );
  await once(seed.listen(gossipPort, seedIp), "listening");
  const timeJoin = (command: readonly string[]) =>
    timeStart(command, (done) => void seed.once("join", done));
  const joins = await measureInterleaved(rounds, {
    gossipd: () => timeJoin([gossipd, "agent", ...joinFlags]),
    serf: () => timeJoin(["serf", "agent", ...joinFlags]),
    node: () => timeJoin([process.execPath, "-e", bareJoin, ip, seedIp]),
  });
  const runs = await measureInterleaved(rounds, {
    gossipd: () => timeStart(run),
    node: () => timeStart([process.execPath, "-e", bareRun, ip, ...application]),
  });
  seed.close();
  return [
    { title: "Time until the seed has the join, ms", ...joins },
    { title: "Time until `gossipd run` has started its application, ms", ...runs },
  ];
}

/** Returns the time until the application's output, or until `subscribe` calls back. */
async function timeStart(
  command: readonly string[],
  subscribe?: (done: () => void) => void,
): Promise<Millis> {
  const { promise, resolve } = Promise.withResolvers<void>();
  subscribe?.(resolve);
  const onLine = (line: string): void => {
    if (line === "application started") resolve();
  };
  const startedAt = performance.now();
  const subject = new ManagedProcess("the subject", command, { onLine });
  await withDeadline(command.join(" "), 20_000, promise);
  const elapsed = performance.now() - startedAt;
  await subject.end();
  return elapsed;
}
