import { ignoreOperatorError } from "../../base/errors.js";
import type { Instant } from "../../base/units.js";
import type { BalancerConfig, NginxConfig } from "../config/config.js";
import { ProcessLocator } from "../process-locator.js";
import {
  findNginxInstallation,
  locateNginx,
  type NginxInstallation,
  requireNginxProcesses,
} from "./installation.js";
import type { NginxLaunchInfo } from "./launch-info.js";
import { isActiveWorker, type NginxProcesses } from "./processes.js";

/** A running nginx. */
export interface NginxInstance {
  readonly installation: NginxInstallation;
  readonly processes: NginxProcesses;
}

/**
 * Finds the nginx that serves a balancer's file. The installation is cached for as long as its
 * master is running, so that a poll only reads that master's processes.
 */
export class NginxInstanceLocator {
  readonly #config: BalancerConfig;
  readonly #nginx: NginxConfig;
  readonly #search: ProcessLocator<NginxLaunchInfo>;
  #last: NginxInstance | undefined;

  constructor(config: BalancerConfig, nginx: NginxConfig, now: () => Instant) {
    this.#config = config;
    this.#nginx = nginx;
    const { checkTimeout, file } = config;
    this.#search = new ProcessLocator(() => locateNginx(nginx, file, checkTimeout), now);
  }

  /** Returns the installation, whether or not nginx is running. `text` is the managed file. */
  async findInstallation(text: string): Promise<NginxInstallation> {
    const { checkTimeout, file } = this.#config;
    const launch = await this.#search.find();
    return findNginxInstallation(this.#nginx, file, text, launch, checkTimeout);
  }

  /** Returns the running nginx. Throws OperatorError if there is none. */
  async findInstance(text: string): Promise<NginxInstance> {
    const last = this.#last;
    if (last !== undefined) {
      const processes = await requireNginxProcesses(last.installation).catch(ignoreOperatorError);
      if (processes?.master.id === last.processes.master.id && isServing(processes))
        return { ...last, processes };
      this.#last = undefined;
      this.#search.forget();
    }
    const installation = await this.findInstallation(text);
    const instance = { installation, processes: await requireNginxProcesses(installation) };
    if (isServing(instance.processes)) this.#last = instance;
    return instance;
  }
}

function isServing({ workers }: NginxProcesses): boolean {
  return workers.some(isActiveWorker);
}
