import { InvariantError, ignoreOperatorError } from "../base/errors.js";
import { lazyImport } from "../base/lazy-import.js";
import type { BalancerConfig } from "./config/config.js";
import type { ProxyDriver, ProxyDriverDeps } from "./drivers/proxy-driver.js";
import {
  createBalancerTaskExecutor,
  createHandlerPoolExecutor,
  type ReloadQueue,
} from "./executor.js";
import { ConfigStore } from "./file/config-store.js";
import { CachedFile } from "./file/disk.js";
import type { StateDir } from "./file/state-dir.js";
import type { LoadBalancerDeps } from "./host.js";
import type { BalancerResources } from "./reconciler/balancer.js";
import { FileReconciler } from "./reconciler/file-reconciler.js";
import { PoolReconciler } from "./reconciler/pool-reconciler.js";

/**
 * Opens the driver, state store and executor of one balancer. Without `reloads`, the balancer is
 * read-only.
 */
export async function openBalancerResources(
  config: BalancerConfig,
  host: LoadBalancerDeps,
  state: StateDir,
  reloads: ReloadQueue | undefined,
): Promise<BalancerResources> {
  const { file, backups } = config;
  const { directory, stateStore } = await state.openBalancerState(config.name, file);
  const deps: ProxyDriverDeps = { log: host.log, now: () => host.now(), stateStore };
  if (config.proxy.kind === "handlers") {
    if (host.poolHandlers === undefined)
      throw new InvariantError("the handler pool needs an agent");
    const { HandlerPoolProxy } = await lazyImport(
      () => import("./drivers/handlers/handler-pool-proxy.js"),
    );
    const proxy = new HandlerPoolProxy(config, config.proxy, host.poolHandlers, deps);
    return {
      createReconciler: (ctx) => new PoolReconciler(ctx, proxy),
      stateStore,
      execute: createHandlerPoolExecutor(config, proxy, host),
    };
  }
  const proxy = await openProxyDriver(config, deps);
  const store = reloads && (await ConfigStore.open({ file, directory, backups, log: host.log }));
  if (store?.recovered !== undefined) {
    host.log.warn(
      { balancer: config.name, recovered: store.recovered },
      "repaired partially written config file",
    );
  }
  // The first reconciliation reports a file that cannot be read.
  const [text, template] = await Promise.all(
    [file, config.template].map(
      async (path) => path && (await new CachedFile(path).read().catch(ignoreOperatorError))?.text,
    ),
  );
  const writeAccess = reloads && store && { store, reloads };
  return {
    // The context is extended in place, because the balancer replaces its desired state.
    createReconciler: (ctx) =>
      new FileReconciler(Object.assign(ctx, { proxy }), { text, template }),
    stateStore,
    execute: createBalancerTaskExecutor(config, proxy, writeAccess, host),
  };
}

/** Opens the driver for a balancer's proxy. Each driver module is loaded on demand. */
export async function openProxyDriver(
  config: BalancerConfig,
  deps: ProxyDriverDeps,
): Promise<ProxyDriver> {
  const { proxy } = config;
  if (proxy.kind === "handlers") throw new InvariantError("the handler pool has no driver");
  if (proxy.kind === "haproxy") {
    const { HaproxyDriver } = await lazyImport(() => import("./drivers/haproxy/haproxy.js"));
    return new HaproxyDriver(config, proxy, deps);
  }
  if (proxy.kind === "nginx") {
    const { NginxDriver } = await lazyImport(() => import("./drivers/nginx/nginx.js"));
    return new NginxDriver(config, proxy, deps);
  }
  const { createGenericProxyDriver } = await lazyImport(
    () => import("./drivers/command/command-proxy.js"),
  );
  return createGenericProxyDriver(config, proxy, deps);
}
