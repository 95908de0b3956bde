import { asOperatorErrorOrRethrow, getErrorMessage } from "../../base/errors.js";
import type { BalancerConfig } from "../config/config.js";
import type { ProxyDriverDeps } from "../proxy.js";
import { listSectionServers } from "./config-servers.js";
import type { HaproxyEndpoints } from "./haproxy-endpoints.js";
import type { ParsedHaproxyConfig } from "./parsed-config.js";
import { reloadHaproxy } from "./reload.js";
import { listBackendsWithoutSavedHealth } from "./reload-losses.js";
import type { ReloadHandover } from "./reload-plan.js";
import type { PoolPlanInput } from "./runtime-slot.js";
import {
  buildMarkDownCommands,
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
    const unsaved = listBackendsWithoutSavedHealth(next, stateFile).flatMap(listSectionServers);
    try {
      const states = stateFile === undefined && unsaved.length === 0 ? "" : await this.#dump(next);
      if (stateFile !== undefined) await this.#saveServerStates(stateFile, states, next, pools);
      await this.#trySend(
        next,
        handovers.flatMap(({ commands }) => commands),
      );
      await reloadHaproxy({ file, master, stats: endpoints.querySocket(next), timeout, now });
      // The first check of a server can be a whole interval away, and until then it gets traffic.
      await this.#trySend(next, buildMarkDownCommands(states, unsaved));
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
      this.#deps.log.debug(fields, "failed to update server states around a reload");
    }
  }

  /** Returns the output of `show servers state`. A failure does not block the reload. */
  async #dump(config: ParsedHaproxyConfig): Promise<string> {
    const responses = await this.#deps.endpoints
      .querySocket(config)
      ?.send(["show servers state"])
      .catch((error: unknown) => this.#warnOfLostStates(error));
    return responses?.[0] ?? "";
  }

  async #saveServerStates(
    path: string,
    states: string,
    next: ParsedHaproxyConfig,
    pools: readonly PoolPlanInput[],
  ): Promise<void> {
    const targets = listServersWithDesiredAdminState(next, pools);
    await writeServerStateFile(path, filterServerStates(states, targets)).catch(async (error) => {
      this.#warnOfLostStates(error);
      await removeServerStateFile(path);
    });
  }

  #warnOfLostStates(error: unknown): undefined {
    const fields = { error: asOperatorErrorOrRethrow(error).message };
    this.#deps.log.warn(fields, "failed to save server state before reload");
  }
}
