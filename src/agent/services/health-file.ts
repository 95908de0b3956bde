import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { type Millis, seconds } from "../../base/units.js";
import { type HealthFacts, verdictOn } from "../../observe/health.js";
import { unlessRefused } from "../../system/paths.js";
import { schedule } from "../../system/timers.js";
import { healthFileVariable } from "../config/environment-layer.js";
import type { AgentPart } from "../part.js";

const renewal: Millis = seconds(2);

/** A text holds for so many seconds. Then a check asks the agent, and finds out if it hangs. */
const validity = 5;

/** However many members come at once. */
const leastRest: Millis = 100;

/** Where clients on this host reach the agent. */
type Served = { readonly rpc: string };

/**
 * What `health` and `health -ready` would say, in a file, so that a shell can answer: Docker asks every few seconds,
 * and each start of Node.js takes a hundred times what a shell takes.
 *
 * The lines are `UNTIL PID START STACK`, then a `CODE TEXT` for each of the two. UNTIL is in seconds of /proc/uptime;
 * START and STACK are what /proc/PID/stat says, and no process of another container has the same, also where several
 * share the folder. Only the agent's user can read the file.
 *
 * undefined if `env` names no file.
 */
export function healthFile(env: NodeJS.ProcessEnv, served: Served, standing: () => HealthFacts) {
  const path = env[healthFileVariable];
  // Neither handlers nor applications are to write there.
  delete env[healthFileVariable];
  if (path === undefined || path === "") return undefined;
  /** Whole before it takes the place of the last one. */
  const temporary = `${path}.${process.pid}`;
  const stat = readFileSync("/proc/self/stat", "utf8").split(" ");
  let writtenAt = Number.NEGATIVE_INFINITY;
  /** Of the next write; undefined while no clients are served, and there is nothing to say. */
  let cancel: (() => void) | undefined;

  const writeIn = (delay: Millis): void => {
    cancel?.();
    cancel = schedule(delay, write);
  };

  const write = (): void => {
    writtenAt = performance.now();
    writeIn(renewal);
    const facts = standing();
    const verdicts = [false, true].map((mustBeReady) => verdictOn(facts, mustBeReady));
    const head = `${Math.floor(uptime()) + validity} ${process.pid} ${stat[21]} ${stat[27]}`;
    const lines = [head, ...verdicts.map(({ code, text }) => `${code} ${text}`)];
    // Where nothing can be written, or the file is another user's, checks ask the agent.
    unlessRefused(() => {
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
      unlessRefused(() => {
        rmSync(temporary, { force: true });
        rmSync(path, { force: true });
      });
    },
  } satisfies AgentPart;
}

/** Where a client without flags looks for an agent, in the agent's own words. */
function askedAddress({ GOSSIPD_RPC_ADDR, SERF_RPC_ADDR }: NodeJS.ProcessEnv): string {
  const address = SERF_RPC_ADDR || GOSSIPD_RPC_ADDR || "127.0.0.1:7373";
  return address.replace(/^(0\.0\.0\.0)?:(?=\d+$)/, "127.0.0.1:").replace(/^\[::\]:/, "[::1]:");
}
