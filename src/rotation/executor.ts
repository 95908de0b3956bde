import { OperatorError } from "../base/errors.ts";
import { formatDuration } from "../base/time/duration.ts";
import { type Millis, seconds } from "../base/units.ts";
import { raceTimeout } from "../system/timers.ts";
import type { BalancerConfig } from "./config/config.ts";
import { runHealthCheck } from "./health-check.ts";
import type { LoadBalancerDeps } from "./host.ts";
import { createFailedObservation } from "./model/live-state.ts";
import { formatErrorLine } from "./model/validation.ts";
import type { ObservedProxy } from "./observed-proxy.ts";
import type { BalancerTasks, TaskExecutor } from "./reconciler/coroutine.ts";

/**
 * Outer timeout for proxy operations. It applies in addition to the drivers' own timeouts, so that
 * no task can hang forever.
 */
export const proxyTimeout: Millis = seconds(10);

/** Maximum time to wait for another balancer in this process to finish its reload. */
const reloadQueueTimeout: Millis = seconds(2);

export type TaskHandlers = {
  readonly [Name in keyof BalancerTasks]: (
    ...args: Parameters<BalancerTasks[Name]>
  ) => Promise<ReturnType<BalancerTasks[Name]>>;
};

/** Runs a reload after the previous one has finished. */
export type ReloadQueue = (reload: () => Promise<void>) => Promise<void>;

/** Creates the queue that serialises the reloads of all balancers in this process. */
export function createReloadQueue(host: Pick<LoadBalancerDeps, "after">): ReloadQueue {
  let last: Promise<unknown> = Promise.resolve();
  return (reload) => {
    const previous = raceTimeout(reloadQueueTimeout, last, (delay, run) => host.after(delay, run));
    const result = previous.then(reload);
    last = result.catch(() => {});
    return result;
  };
}

/** Creates the executor of the handler pool, which only inspects its proxy and ends drains. */
export function createHandlerPoolExecutor(
  config: BalancerConfig,
  proxy: ObservedProxy,
  host: LoadBalancerDeps,
): TaskExecutor {
  const handlers = { ...createInspectionHandlers(proxy, host), close: createCloser(proxy, host) };
  return createExecutor(config, handlers);
}

export function createExecutor(
  config: BalancerConfig,
  handlers: Partial<TaskHandlers>,
): TaskExecutor {
  return (task, done) => {
    const handler = handlers[task.do] as
      | ((...args: readonly unknown[]) => Promise<unknown>)
      | undefined;
    const pending =
      handler?.(...task.args) ??
      Promise.reject(new OperatorError(`cannot modify ${config.file} in read-only mode`));
    pending.then(
      (value) => done({ value }),
      (error: unknown) => done({ error }),
    );
  };
}

export function createInspectionHandlers(
  proxy: ObservedProxy,
  host: LoadBalancerDeps,
): Pick<TaskHandlers, "observe" | "probe"> {
  const probe = proxy.checkHealth ?? runHealthCheck;
  const firstObservation = Promise.withResolvers<void>();
  return {
    observe: async (only, settled) => {
      try {
        const observation = proxy.observe(only, settled);
        return await withTimeout(observation, proxyTimeout, "proxy status query", host);
      } catch (error) {
        return createFailedObservation(formatErrorLine(error));
      } finally {
        firstObservation.resolve();
      }
    },
    probe: async (target) => {
      // The driver learns each pool's protocol by observing the proxy. An earlier check would send
      // plain HTTP, and fail on a healthy TLS or FastCGI server.
      await firstObservation.promise;
      return await probe(target, proxy.checkTransport?.(target.pool ?? ""));
    },
  };
}

export function createCloser(proxy: ObservedProxy, host: LoadBalancerDeps): TaskHandlers["close"] {
  return async (server) =>
    await withTimeout(proxy.closeConnections(server), proxyTimeout, "closing connections", host);
}

/**
 * Returns the result of `promise`, or throws OperatorError after `timeout`. This protects against
 * operations whose own timeout does not fire.
 */
export async function withTimeout<T>(
  promise: Promise<T>,
  timeout: Millis,
  operation: string,
  host: Pick<LoadBalancerDeps, "after">,
): Promise<T> {
  const wrapped = promise.then((value) => ({ value }));
  const result = await raceTimeout(timeout, wrapped, (delay, run) => host.after(delay, run));
  if (result === undefined)
    throw new OperatorError(`${operation} timed out after ${formatDuration(timeout)}`);
  return result.value;
}
