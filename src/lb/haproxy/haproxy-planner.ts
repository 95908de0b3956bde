import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { ProxyPlan } from "../model.js";
import { describeMissingPools } from "../old-worker-tracker.js";
import {
  type HaproxyObservation,
  type HaproxyServer,
  listManagedServers,
} from "./haproxy-server.js";
import { planReloadOnlyUpdate } from "./reload-plan.js";
import { type DrainStartTimes, planRuntimeUpdates } from "./runtime-plan.js";
import type { PoolPlanInput } from "./runtime-slot.js";
import { describeInFlight } from "./slot-action.js";

/**
 * Bounds of the polling interval while old workers use a server that is out of rotation. It grows
 * with the wait, because an old worker can live for hours.
 */
const minOldWorkerPollInterval: Millis = 100;
const maxOldWorkerPollInterval: Millis = seconds(5);

/** A balancer's pools, grouped by update method. */
export interface PoolsByUpdateMethod {
  readonly runtime: readonly PoolPlanInput[];
  readonly reload: readonly PoolPlanInput[];
}

/** Combines the plans for the pools that use the runtime API and those that use reloads. */
export class HaproxyPlanner {
  #drains: DrainStartTimes = new Map();
  #oldWorkerWaitStart: Instant | undefined;

  plan(now: Instant, pools: PoolsByUpdateMethod, observed: HaproxyObservation): ProxyPlan {
    const { servers } = observed;
    const current = listManagedServers(servers, [...pools.runtime, ...pools.reload]);
    // The runtime API cannot create a backend, so commands for a missing one would only be refused.
    const missingBackends = new Set(observed.missingBackends);
    const missing = pools.runtime.filter(({ backend }) => missingBackends.has(backend));
    const present = pools.runtime.filter(({ backend }) => !missingBackends.has(backend));
    const [creation] = missing.map(
      ({ pool, backend }) => `${pool}: the running HAProxy has no backend ${backend}`,
    );
    const runtime = planRuntimeUpdates(now, present, current, this.#drains);
    this.#drains = runtime.drains;
    const reloads = planReloadOnlyUpdate(pools.reload, current);
    const oldWorkerWaits = [
      ...servers.flatMap(describeOldWorkerWait),
      ...describeMissingPools(servers),
    ];
    const delays = [runtime, reloads].flatMap(({ recheckAfter }) => recheckAfter ?? []);
    this.#oldWorkerWaitStart =
      oldWorkerWaits.length > 0 ? (this.#oldWorkerWaitStart ?? now) : undefined;
    if (this.#oldWorkerWaitStart !== undefined) {
      const delay = Math.max((now - this.#oldWorkerWaitStart) / 20, minOldWorkerPollInterval);
      delays.push(Math.min(delay, maxOldWorkerPollInterval));
    }
    return {
      steps: runtime.steps,
      reload: creation ?? runtime.reload ?? reloads.reload,
      waits: [...new Set([...runtime.waits, ...reloads.waits, ...oldWorkerWaits])],
      recheckAfter: delays.length === 0 ? undefined : Math.min(...delays),
    };
  }
}

function describeOldWorkerWait(server: HaproxyServer): readonly string[] {
  const { pool, name, oldWorkers } = server;
  if (oldWorkers === undefined) return [];
  const reason =
    oldWorkers.sessions === 0 && oldWorkers.canSend
      ? "an old HAProxy worker still has client connections that may send requests to this server"
      : describeInFlight(server);
  return [`${pool}/${name}: ${reason}`];
}
