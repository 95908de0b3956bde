import { formatHostPort, normalizeIp } from "../../base/address.js";
import { isObject } from "../../base/json-object.js";
import type { BalancerConfig, GenericProxyConfig } from "../config/config.js";
import { findPoolConfig } from "../config/service-pools.js";
import { findManagedBlocks } from "../file/marker.js";
import {
  type DesiredPool,
  type DesiredServer,
  receivesTraffic,
  type StaticServer,
} from "../model.js";
import type { StateStore } from "../state-store.js";

/** State store key under which the hand-written lines of each pool are saved. */
const stateKey = "command-lines";

/** What each placeholder of the `line` format can expand to. */
const placeholderPatterns: Readonly<Record<string, string>> = {
  "%n": "[\\w.:-]+",
  "%a": "[0-9a-f.:]+",
  "%p": "\\d+",
  "%w": "\\d+",
  "%h": "(?:[\\d.]+|\\[[0-9a-f.:]+\\]):\\d+",
  "%%": "%",
};

/** The hand-written lines that gossipd has left in a pool's block. */
interface KeptLines {
  readonly static: readonly unknown[];
  /** The hand-written lines that a member has adopted. */
  readonly inherited: readonly unknown[];
}

/**
 * Renders and recognises the server lines of a `command` balancer.
 *
 * The proxy's syntax is unknown, so each hand-written line is treated as one server. A member that
 * adopts a line keeps it unchanged for as long as its address resolves only to that member. A
 * hand-written line may also have exactly the configured format. Such a line counts as hand-written
 * if it was in the block before gossipd first wrote the block.
 */
export class CommandBlockLines {
  readonly #config: BalancerConfig;
  readonly #command: GenericProxyConfig;
  readonly #stateStore: StateStore;
  readonly #formatPattern: RegExp;
  /** Whether an earlier version, which saved no lines, has already written the blocks. */
  readonly #wasWrittenBefore: boolean;

  constructor(
    config: BalancerConfig,
    command: GenericProxyConfig,
    stateStore: StateStore,
    hasLoaded: boolean,
  ) {
    this.#config = config;
    this.#command = command;
    this.#stateStore = stateStore;
    this.#wasWrittenBefore = hasLoaded && !isObject(stateStore.read(stateKey));
    const pattern = command.line
      .trim()
      .replace(/%[napwh%]|[\\^$.*+?()[\]{}|]/g, (part) => placeholderPatterns[part] ?? `\\${part}`);
    this.#formatPattern = new RegExp(`^${pattern}$`);
  }

  /** Returns the lines of each pool's block. `current` is the file, unless a template renders it. */
  render(pools: readonly DesiredPool[], current: string | undefined): Map<string, string[]> {
    const blocks = current === undefined ? undefined : this.#readBlocks(current);
    if (blocks !== undefined) this.#saveKeptLines(pools, blocks);
    return new Map(
      pools.map((pool) => [pool.name, this.#renderPool(pool, blocks?.get(pool.name))]),
    );
  }

  listStaticServers(text: string): ReadonlyMap<string, readonly StaticServer[]> {
    return new Map(
      [...this.#readBlocks(text)].map(([pool, lines]) => {
        const kept = this.#readKeptLines(pool);
        const isUnwritten = kept === undefined && !this.#wasWrittenBefore;
        const isStatic = (line: string): boolean =>
          isUnwritten ||
          kept?.static.includes(line) ||
          !(this.#formatPattern.test(line) || kept?.inherited.includes(line));
        const servers = lines.filter(isStatic);
        return [pool, servers.map((line) => ({ line, ...findAddress(line), options: "" }))];
      }),
    );
  }

  #renderPool(pool: DesiredPool, current: readonly string[] = []): string[] {
    const { emptyLine, line: format } = this.#command;
    const weightTag = findPoolConfig(this.#config, pool.name)?.weightTag ?? "";
    const positions = new Map(current.map((line, index) => [line, index]));
    const getPosition = (line = ""): number => positions.get(line) ?? current.length;
    const members = pool.servers.filter(receivesTraffic).map((server) => {
      // A weight tag can only take effect through the configured format.
      const isWeighted = format.includes("%w") && server.tags.has(weightTag);
      const kept = isWeighted || server.needsOwnAddress ? undefined : server.inheritedLine;
      return { line: kept ?? expandLineFormat(format, server), position: getPosition(kept) };
    });
    const statics = (pool.staticServers ?? []).map(({ line }) => ({
      line,
      position: getPosition(line),
    }));
    // Hand-written lines keep their order, because a hashing algorithm may depend on it.
    const lines = [...statics, ...members].sort((a, b) => a.position - b.position);
    return lines.length > 0 || emptyLine === "" ? lines.map(({ line }) => line) : [emptyLine];
  }

  #saveKeptLines(pools: readonly DesiredPool[], blocks: ReadonlyMap<string, readonly string[]>) {
    const stored = this.#stateStore.read(stateKey);
    const entries = pools.map(({ name, servers, staticServers = [] }) => {
      // Keep the record of a line while it is in the file, because this output may never be
      // written.
      const inFile = this.#readKeptLines(name)?.inherited.filter((line) =>
        blocks.get(name)?.includes(String(line)),
      );
      const inherited = servers.flatMap(({ inheritedLine }) => inheritedLine ?? []);
      const kept: KeptLines = {
        static: staticServers.map(({ line }) => line),
        inherited: [...new Set([...(inFile ?? []), ...inherited])],
      };
      return [name, kept] as const;
    });
    const updated = { ...(isObject(stored) && stored), ...Object.fromEntries(entries) };
    if (JSON.stringify(updated) !== JSON.stringify(stored))
      this.#stateStore.write(stateKey, updated);
  }

  #readKeptLines(pool: string): KeptLines | undefined {
    const stored = this.#stateStore.read(stateKey);
    const kept = isObject(stored) ? stored[pool] : undefined;
    if (!isObject(kept) || !Array.isArray(kept.static) || !Array.isArray(kept.inherited))
      return undefined;
    return { static: kept.static, inherited: kept.inherited };
  }

  /** Returns the server lines of each block, without indentation, blank lines and comments. */
  #readBlocks(text: string): ReadonlyMap<string, readonly string[]> {
    const { file, pools } = this.#config;
    const isServer = (line: string): boolean =>
      !/^(#|\/\/|$)/.test(line) && line !== this.#command.emptyLine.trim();
    const names = pools.map(({ name }) => name);
    return new Map(
      findManagedBlocks(text, names, { file }).map(({ name, lines }) => [
        name,
        lines.map((line) => line.trim()).filter(isServer),
      ]),
    );
  }
}

function expandLineFormat(line: string, { node, ip, port, weight }: DesiredServer): string {
  const h = formatHostPort(ip, port);
  const values: Record<string, unknown> = { n: node, a: ip, p: port, w: weight, h, "%": "%" };
  return line.replace(/%([napwh%])/g, (_, letter: string) => String(values[letter]));
}

/** Returns the first `HOST:PORT` in a line, or else its first IPv4 address. */
function findAddress(line: string): Pick<StaticServer, "host" | "port"> {
  const [, ipv6, name, port] = /(?:\[([0-9a-f.:]+)\]|([\w.-]+)):(\d{1,5})\b/i.exec(line) ?? [];
  const host = ipv6 ?? name ?? /\b\d{1,3}(?:\.\d{1,3}){3}\b/.exec(line)?.[0];
  return {
    host: host && (normalizeIp(host) ?? host),
    port: port === undefined ? undefined : Number(port),
  };
}
