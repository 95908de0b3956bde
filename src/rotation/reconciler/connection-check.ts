import { type Millis, seconds } from "../../base/units.ts";
import { getHealthCheck } from "../config/config.ts";
import { findPoolConfig } from "../config/service-pools.ts";
import type { DesiredServer } from "../model/desired-state.ts";
import type { BalancerContext } from "./reconcile-run.ts";

/** Only a refusal counts, and that takes one round trip. */
const connectTimeout: Millis = seconds(1);

export interface ConnectionCheckDeps
  extends Pick<BalancerContext, "config" | "desired" | "execute"> {
  /** Returns false if the services of a pool cannot be checked, as with UDP. */
  readonly canCheck: (pool: string) => boolean;
}

/**
 * Connects to the servers that `node` has in rotation, and resolves with those that refuse.
 *
 * A pool checks the server of an alive member only once, so it does not notice that an application
 * without a readiness check has exited. The result is only reported, and never changes the rotation.
 */
export async function findRefusingServers(
  { canCheck, config, desired, execute }: ConnectionCheckDeps,
  node: string,
): Promise<readonly DesiredServer[]> {
  const checks = desired.pools.flatMap(({ name: pool, servers }) => {
    const settings = findPoolConfig(config, pool);
    if (settings === undefined || !canCheck(pool)) return [];
    return servers
      .filter((server) => server.node === node && wasAdmittedByCheck(server))
      .filter((server) => getHealthCheck(settings, server) !== undefined)
      .map(async (server) => ((await isRefusing(pool, server)) ? [server] : []));
  });
  return (await Promise.all(checks)).flat();

  function isRefusing(pool: string, { ip, port }: DesiredServer): Promise<boolean> {
    const probe = { path: undefined, timeout: connectTimeout, tries: 1 };
    const target = { pool, node, ip, port, probe, failOnlyIfRefused: true };
    return new Promise((resolve) => {
      execute({ do: "probe", args: [target] }, (outcome) =>
        resolve("value" in outcome && outcome.value === undefined),
      );
    });
  }
}

/** An operator can force a server into rotation although the balancer's agent cannot reach it. */
function wasAdmittedByCheck({ admission, cause }: DesiredServer): boolean {
  return admission === "ready" && cause !== "overridden";
}
