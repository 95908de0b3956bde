import { formatAddress, formatIp } from "../../base/address.js";
import type { Log } from "../../base/log.js";
import type { JoinResult, JoinTarget } from "../../swim/join.js";
import { resolveTargets } from "./join-targets.js";

/** How a join went: it failed if no address was contacted. */
export interface JoinOutcome {
  /** Addresses that answered, our own included. */
  readonly contacted: number;
  /** One line for each address that could not be resolved, or that did not answer. */
  readonly failures: readonly string[];
}

export interface JoinerParts {
  /** Of the component `agent`. */
  readonly log: Log;
  /** Stands in for a port that is not given. */
  readonly bindPort: number;
  /** Exchanges all with the targets. Rejects with OperatorError while leaving. */
  readonly contact: (targets: readonly JoinTarget[], replay: boolean) => Promise<JoinResult>;
}

/** Joins addresses as operators write them, looked up anew each time. */
export class Joiner {
  readonly #parts: JoinerParts;

  constructor(parts: JoinerParts) {
    this.#parts = parts;
  }

  /**
   * Contacts all that is behind `addresses`, each as soon as it is found: none waits for another one's name
   * server. Rejects with OperatorError while leaving.
   */
  async join(addresses: readonly string[], replay: boolean): Promise<JoinOutcome> {
    const { bindPort, contact, log } = this.#parts;
    log.info({}, `joining: [${addresses.join(" ")}] replay: ${replay}`);
    const tried = new Set<string>();
    const joins = addresses.map(async (text) => {
      const found = await resolveTargets([text], bindPort);
      const targets = found.targets.filter(({ address }) => !tried.has(formatAddress(address)));
      for (const { address } of targets) tried.add(formatAddress(address));
      return { unresolved: found.failures, ...(await contact(targets, replay)) };
    });
    const results = await Promise.all(joins);
    const contacted = results.reduce((sum, result) => sum + result.contacted, 0);
    const silent = results.flatMap((result) => result.failures);
    const failures = [
      ...results.flatMap(({ unresolved }) => unresolved),
      ...silent.map(({ address, reason }) => `Failed to join ${formatIp(address.ip)}: ${reason}`),
    ];
    if (contacted > 0) log.info({}, `joined: ${contacted} nodes`);
    if (failures.length > 0) log.warn({}, `error joining: ${failures.join("; ")}`);
    return { contacted, failures };
  }
}

/** Failures as Serf's agent and client print them: a count, then a list. */
export function listed(failures: readonly string[]): string {
  const count = failures.length === 1 ? "1 error occurred:" : `${failures.length} errors occurred:`;
  return `${count}\n${failures.map((line) => `\t* ${line}\n`).join("")}\n`;
}
