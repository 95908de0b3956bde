import { asOperatorErrorOrRethrow, getErrorMessage } from "../../base/errors.js";
import type { BalancerConfig } from "../config/config.js";
import type { ProxyDriverDeps } from "../proxy.js";
import type { HaproxyEndpoints } from "./haproxy-endpoints.js";
import type { ParsedHaproxyConfig } from "./parsed-config.js";
import { reloadHaproxy } from "./reload.js";
import type { ReloadHandover } from "./reload-plan.js";
import type { PoolPlanInput } from "./runtime-slot.js";
import {
  filterServerStates,
  listServersWithDesiredAdminState,
  removeServerStateFile,
  writeServerStateFile,
} from "./server-state-file.js";

interface ReloaderDeps extends Pick<ProxyDriverDeps, "log" | "now"> {
  readonly endpoints: HaproxyEndpoints;
}

/** Prepares the outgoing worker and the server state file, and then reloads HAProxy. */
export class HaproxyReloader {
  readonly #config: BalancerConfig;
  readonly #deps: ReloaderDeps;

  constructor(config: BalancerConfig, deps: ReloaderDeps) {
    this.#config = config;
    this.#deps = deps;
  }

  /** Makes HAProxy load `next`, which contains `pools`. Throws as `ProxyDriver.reload` does. */
  async reload(
    next: ParsedHaproxyConfig,
    pools: readonly PoolPlanInput[],
    handovers: readonly ReloadHandover[],
  ): Promise<void> {
    const { endpoints, log, now } = this.#deps;
    const { file, reloadTimeout: timeout } = this.#config;
    const master = endpoints.master ?? (await endpoints.findMasterPid(next));
    const stateFile = endpoints.findStateFile(next);
    try {
      if (stateFile !== undefined) await this.#saveServerStates(stateFile, next, pools);
      await this.#trySend(
        next,
        handovers.flatMap(({ commands }) => commands),
      );
      await reloadHaproxy({ file, master, stats: endpoints.querySocket(next), timeout, now });
    } catch (error) {
      await this.#trySend(
        next,
        handovers.flatMap(({ undo }) => undo),
      );
      throw error;
    } finally {
      const logError = (error: unknown) =>
        log.error({ error: getErrorMessage(error) }, "failed to remove server state file");
      if (stateFile !== undefined) await removeServerStateFile(stateFile).catch(logError);
    }
  }

  /** Sends commands on a best-effort basis. The reload is still correct if HAProxy rejects them. */
  async #trySend(config: ParsedHaproxyConfig, commands: readonly string[]): Promise<void> {
    if (commands.length === 0) return;
    try {
      await (await this.#deps.endpoints.findAdminSocket(config)).send(commands);
    } catch (error) {
      const fields = { error: asOperatorErrorOrRethrow(error).message };
      this.#deps.log.debug(fields, "failed to update server states in the previous HAProxy worker");
    }
  }

  /**
   * Writes the server state file for the new process. A failure does not block the reload; the new
   * process then assumes that all servers are up.
   */
  async #saveServerStates(
    path: string,
    next: ParsedHaproxyConfig,
    pools: readonly PoolPlanInput[],
  ): Promise<void> {
    try {
      const responses = await this.#deps.endpoints.querySocket(next)?.send(["show servers state"]);
      const targets = listServersWithDesiredAdminState(next, pools);
      await writeServerStateFile(path, filterServerStates(responses?.[0] ?? "", targets));
    } catch (error) {
      this.#deps.log.warn(
        { error: asOperatorErrorOrRethrow(error).message },
        "failed to save server state before reload",
      );
      await removeServerStateFile(path);
    }
  }
}
