import { execFile, execFileSync } from "node:child_process";
import { promisify } from "node:util";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { findProgram, missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import type { ProxyName } from "../support/sample-proxy.ts";
import type { Edge } from "../support/services-testbed.ts";

export function canRunSample(proxy: ProxyName): boolean {
  if (missingPrograms(proxy, "curl").length > 0 || missingNamespaces() !== undefined) return false;
  return proxy !== "caddy" || isCaddySupported();
}

/** The sample uses `stream_close_delay`, which needs Caddy 2.7. Prints a warning if Caddy is older. */
function isCaddySupported(): boolean {
  const version = execFileSync(findProgram("caddy") ?? "caddy", ["version"], { encoding: "utf8" });
  if (!/^v?2\.[0-6]\./.test(version)) return true;
  process.stderr.write(`SKIPPED: Caddy 2.7 or later is required, found ${version}`);
  return false;
}

export function printEdgeLogs({ agent, proxy }: Edge): void {
  const log = agent.combinedOutput.split("\n").filter((line) => !line.includes("DEBUG"));
  process.stderr.write(`${log.join("\n")}\n${proxy.child.combinedOutput.slice(-4_000)}`);
}

/** Runs a command against the balancer's agent, and returns its output. */
export async function runCli({ agent }: Edge, command: string, ...args: string[]): Promise<string> {
  const argv = [gossipdBin, command, `-rpc-addr=${agent.rpc}`, ...args];
  const { stdout } = await promisify(execFile)(process.execPath, argv).catch((error) => {
    // The error's message has only stderr, but `wait` prints the unmet condition on stdout.
    throw new Error(`${error.message}${error.stdout}`, { cause: error });
  });
  return stdout;
}
