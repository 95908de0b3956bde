import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { type Millis, seconds } from "../../base/units.js";
import { evaluateHealth, type HealthInput } from "../../observe/health.js";
import { trySyscall } from "../../system/paths.js";
import { schedule } from "../../system/timers.js";
import { healthFileVariable } from "../config/environment-layer.js";
import type { AgentPart } from "../part.js";

const renewal: Millis = seconds(2);

/**
 * Number of seconds for which the file is valid. After that, health checks query the agent and so
 * detect if it hangs.
 */
const validity = 5;

/** Minimum interval between writes, which throttles bursts of membership changes. */
const leastRest: Millis = 100;

/** The local address of the agent's RPC listener. */
type Served = { readonly rpc: string };

/**
 * Creates a component that writes the results of `health` and `health -ready` to a file, so that a
 * shell script can serve health checks. Docker checks every few seconds, and starting Node.js costs
 * about a hundred times as much as starting a shell.
 *
 * The first line is `UNTIL PID START STACK`, followed by one `CODE TEXT` line per check. UNTIL is
 * in seconds of /proc/uptime. START and STACK come from /proc/PID/stat and identify the process
 * even if several containers share the directory. Only the agent's user can read the file.
 *
 * Returns undefined if `env` does not name a file.
 */
export function healthFile(env: NodeJS.ProcessEnv, served: Served, standing: () => HealthInput) {
  const path = env[healthFileVariable];
  // Keep handlers and the supervised application from inheriting the variable and overwriting the
  // file.
  delete env[healthFileVariable];
  if (path === undefined || path === "") return undefined;
  /** The file is written here first and then renamed atomically. */
  const temporary = `${path}.${process.pid}`;
  const stat = readFileSync("/proc/self/stat", "utf8").split(" ");
  let writtenAt = Number.NEGATIVE_INFINITY;
  /** Cancels the next scheduled write. Undefined while the component is inactive. */
  let cancel: (() => void) | undefined;

  const writeIn = (delay: Millis): void => {
    cancel?.();
    cancel = schedule(delay, write);
  };

  const write = (): void => {
    writtenAt = performance.now();
    writeIn(renewal);
    const facts = standing();
    const verdicts = [false, true].map((mustBeReady) => evaluateHealth(facts, mustBeReady));
    const head = `${Math.floor(uptime()) + validity} ${process.pid} ${stat[21]} ${stat[27]}`;
    const lines = [head, ...verdicts.map(({ code, text }) => `${code} ${text}`)];
    // Ignore write errors, such as a file owned by another user. Health checks then fall back to
    // querying the agent.
    trySyscall(() => {
      rmSync(temporary, { force: true });
      writeFileSync(temporary, `${lines.join("\n")}\n`, { flag: "wx", mode: 0o600 });
      renameSync(temporary, path);
    });
  };

  return {
    serve() {
      if (served.rpc === askedAddress(process.env)) write();
    },
    changed() {
      if (cancel === undefined) return;
      const rest = writtenAt + leastRest - performance.now();
      if (rest <= 0) write();
      else writeIn(rest);
    },
    stop() {
      if (cancel === undefined) return;
      cancel();
      cancel = undefined;
      trySyscall(() => {
        rmSync(temporary, { force: true });
        rmSync(path, { force: true });
      });
    },
  } satisfies AgentPart;
}

/**
 * Returns the RPC address that a client without flags connects to, normalized to the form that the
 * agent reports.
 */
function askedAddress({ GOSSIPD_RPC_ADDR, SERF_RPC_ADDR }: NodeJS.ProcessEnv): string {
  const address = SERF_RPC_ADDR || GOSSIPD_RPC_ADDR || "127.0.0.1:7373";
  return address.replace(/^(0\.0\.0\.0)?:(?=\d+$)/, "127.0.0.1:").replace(/^\[::\]:/, "[::1]:");
}
