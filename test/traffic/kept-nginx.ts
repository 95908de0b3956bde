import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import type { BalancerConfig } from "../../src/lb/config/config.js";
import { decodeLbConfig } from "../../src/lb/config/config-file.js";
import { ConfigStore } from "../../src/lb/file/config-store.js";
import type { DesiredState, Pool, ProxyObservation, Server } from "../../src/lb/model.js";
import { NginxDriver } from "../../src/lb/nginx/nginx.js";
import type { ProxyDriver, StateStore } from "../../src/lb/proxy.js";
import { RecordedLog } from "../support/recorded-log.js";
import { Nginx, type NginxPlace, recommendedNginx } from "./support/nginx.js";

/** Returns the recommended config plus a location that reports the loaded config generation. */
export function nginxWithGeneration(place: NginxPlace): string {
  return recommendedNginx(place).replace(
    /\n\}\n$/,
    `
    server {
        listen ${place.ip}:${place.generationPort};
        location = /generation {
            # gossipd begin generation
            return 200 "none";
            # gossipd end generation
        }
    }
}
`,
  );
}

export interface KeptOptions {
  readonly ip: string;
  readonly text?: (place: NginxPlace) => string;
  /** Overrides for the balancer's config. */
  readonly keys?: Readonly<Record<string, unknown>>;
  /** Whether the balancer confirms reloads through the generation URL (default true). */
  readonly generation?: boolean;
}

/** Returns an in-memory state store that serialises values like the on-disk one. */
function memoryNotes(): StateStore {
  const kept = new Map<string, string>();
  return {
    read: (key) => {
      const text = kept.get(key);
      return text === undefined ? undefined : (JSON.parse(text) as unknown);
    },
    write: (key, value) => {
      kept.set(key, JSON.stringify(value ?? null));
    },
  };
}

/** An nginx process and its driver. The test runs one reconciliation at a time. */
export class KeptNginx {
  readonly nginx: Nginx;
  readonly config: BalancerConfig;
  readonly proxy: ProxyDriver;
  readonly store: ConfigStore;
  readonly notes: StateStore;

  private constructor(
    nginx: Nginx,
    config: BalancerConfig,
    proxy: ProxyDriver,
    store: ConfigStore,
    notes: StateStore,
  ) {
    this.nginx = nginx;
    this.config = config;
    this.proxy = proxy;
    this.store = store;
    this.notes = notes;
  }

  static async start(options: KeptOptions): Promise<KeptNginx> {
    const { ip, text = nginxWithGeneration, keys = {}, generation = true } = options;
    const nginx = await Nginx.start({ ip, text });
    onTestFinished(() => nginx.end());
    const state = mkdtempSync(join(tmpdir(), "gossipd-state-"));
    onTestFinished(() => rmSync(state, { recursive: true, force: true }));
    const { place } = nginx;
    const balancer = {
      config: place.config,
      kind: "nginx",
      ...(generation && { generation: `http://${ip}:${place.generationPort}/generation` }),
      pools: [{ name: "web", members: "role=web" }],
      ...keys,
    };
    const { balancers } = decodeLbConfig({ balancers: [balancer], state_dir: state }, "test");
    const [config] = balancers;
    if (config?.proxy.kind !== "nginx") throw new Error("no balancer of nginx");
    const notes = memoryNotes();
    const deps = { log: new RecordedLog(), now: () => performance.now(), stateStore: notes };
    const proxy = new NginxDriver(config, config.proxy, deps);
    const store = await ConfigStore.open({ file: config.file, directory: state, backups: 3 });
    return new KeptNginx(nginx, config, proxy, store, notes);
  }

  /** Current contents of the config file. */
  get text(): string {
    return readFileSync(this.nginx.place.config, "utf8");
  }

  /**
   * Runs one reconciliation and returns the resulting live state. If a step throws, nothing is
   * rolled back.
   */
  async apply(servers: readonly Server[]): Promise<ProxyObservation> {
    const desired = desiredOf(servers);
    const before = await this.proxy.observe();
    const live = await this.store.read();
    const text = await this.proxy.render(live, desired, before);
    if (text !== live) {
      const staged = await this.store.stage(text);
      await this.proxy.check(staged, text, live).catch(async (error: unknown) => {
        await this.store.discard();
        throw error;
      });
      await this.store.commit();
    }
    if (this.proxy.plan(performance.now(), desired, text, before).reload !== undefined) {
      await this.proxy.reload(desired, text);
    }
    await this.store.confirm();
    return this.proxy.observe();
  }

  /** Returns the reason why nginx needs a reload, or undefined if it does not. */
  async reasonToReload(servers: readonly Server[]): Promise<string | undefined> {
    const desired = desiredOf(servers);
    const observed = await this.proxy.observe();
    const text = await this.proxy.render(await this.store.read(), desired, observed);
    return this.proxy.plan(performance.now(), desired, text, observed).reload;
  }
}

export function serverAt(
  node: string,
  ip: string,
  port: number,
  more: Partial<Server> = {},
): Server {
  const usual = { weight: 100, admission: "ready", cause: "alive", tags: new Map() } as const;
  return { node, ip, port, ...usual, ...more };
}

function desiredOf(servers: readonly Server[], name = "web"): DesiredState {
  const pools: Pool[] = [{ name, servers }];
  return { pools, version: "0123456789ab", refused: [], holds: [], frozen: false };
}
