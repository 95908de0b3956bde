import type { StructuredLogger } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import { raceTimeout } from "../../system/timers.js";
import type { BalancerConfig } from "../config/config.js";
import { type HealthCheckTransport, plainTcpTransport } from "../health-check.js";
import {
  assembleConfig,
  type ConfigDump,
  dumpNginxConfig,
  readDumpVersion,
} from "./config-dump.js";
import { type Directive, parseNginxConfig } from "./config-parser.js";
import type { NginxCommand } from "./installation.js";
import { detectNginxCheckTransport } from "./routes.js";
import { findNeighbours, type UpstreamNeighbours } from "./upstreams.js";

/** How long an observation waits for `nginx -T`. A slower dump completes in the background. */
const maxDumpWait: Millis = seconds(2);

/**
 * Provides access to the part of nginx's configuration that surrounds the managed blocks,
 * which may be in any file. The files come from `nginx -T`, which runs only after nginx has loaded
 * a configuration that may differ from the last dump. Without a dump, only the managed file is used.
 */
export class NginxConfigReader {
  readonly #config: BalancerConfig;
  readonly #log: StructuredLogger;
  #dump: { readonly content: ConfigDump; readonly version: string } | undefined;
  /** The {@link ProxyObservation.process} for which the dump was last refreshed. */
  #process: string | undefined;
  #refreshing: Promise<void> = Promise.resolve();
  /** The managed file, or undefined until it has been read. */
  #text: string | undefined;
  #tree: readonly Directive[] | undefined;
  /** Transports by pool. They are cached, because every health check needs one. */
  readonly #transports = new Map<string, HealthCheckTransport>();

  constructor(config: BalancerConfig, log: StructuredLogger) {
    this.#config = config;
    this.#log = log;
  }

  setManagedText(text: string): void {
    if (text === this.#text) return;
    this.#text = text;
    this.#clearCaches();
  }

  /** Dumps the configuration again if nginx was started or reloaded by another program. */
  async refreshFor(process: string, command: NginxCommand): Promise<void> {
    if (process === this.#process) return;
    this.#process = process;
    this.#refreshing = this.#refreshing.then(() =>
      process === this.#process ? this.#readDump(command) : undefined,
    );
    await raceTimeout(maxDumpWait, this.#refreshing);
  }

  /**
   * Keeps the dump for the process that gossipd's own reload created, unless that reload also
   * loaded changes to other files.
   */
  async keepIfUnchanged(process: string): Promise<void> {
    const dump = this.#dump;
    if (dump !== undefined && dump.version === (await readDumpVersion(dump.content)))
      this.#process = process;
  }

  checkTransport(pool: string): HealthCheckTransport {
    // A failed check is retried, whereas a TCP-only check could admit a hung server.
    if (this.#text === undefined) return plainTcpTransport;
    const transport = this.#transports.get(pool) ?? detectNginxCheckTransport(this.getTree(), pool);
    this.#transports.set(pool, transport);
    return transport;
  }

  neighbours(pool: string): UpstreamNeighbours {
    return findNeighbours(this.getTree(), pool);
  }

  /** Returns the whole configuration, with the latest text of the managed file. */
  getTree(): readonly Directive[] {
    if (this.#tree !== undefined) return this.#tree;
    const managed = parseNginxConfig(this.#text ?? "");
    this.#tree = this.#dump === undefined ? managed : assembleConfig(this.#dump.content, managed);
    return this.#tree;
  }

  /** Like {@link getTree}, but returns undefined if only the managed file is known. */
  getCompleteTree(): readonly Directive[] | undefined {
    return this.#dump && this.getTree();
  }

  async #readDump(command: NginxCommand): Promise<void> {
    const { checkTimeout, file, name } = this.#config;
    const content = await dumpNginxConfig(command, file, checkTimeout);
    if (typeof content === "string") {
      this.#log.debug({ balancer: name, error: content }, "failed to dump nginx config");
      if (this.#dump !== undefined) this.#dump = { ...this.#dump, version: "" };
      return;
    }
    this.#dump = { content, version: await readDumpVersion(content) };
    this.#clearCaches();
  }

  #clearCaches(): void {
    this.#tree = undefined;
    this.#transports.clear();
  }
}
