import type { HaproxyConfig, NginxConfig } from "../lb/config/config.js";
import type { ConfigServer } from "../lb/haproxy/config-servers.js";
import type { Found } from "./finding.js";

/** A proxy whose file gossipd, a handler or the operator keeps. */
export interface ProxyQuestion {
  readonly file: string;
  /** What is known beside the file; the rest is as the proxy was started. */
  readonly proxy: { readonly kind: "haproxy" | "nginx" } & Partial<
    Omit<HaproxyConfig, "kind"> & Omit<NginxConfig, "kind">
  >;
  /** The PATH in which its checker is looked for. */
  readonly path: string;
  readonly checkTimeout: number;
  /** Names of pools whose markers the file needs; none: what keeps the file needs none. */
  readonly pools: readonly string[];
  /** What tells the proxy to load it anew, for remedies. */
  readonly reload: string;
  /** Says why there is no server at all, if some should have been written into it. */
  readonly emptyCause: string;
  /** Whether its keeper says that it serves what it should. */
  readonly isServed?: boolean;
}

/** Servers that share requests, as the file has them. */
export interface ServerGroup {
  readonly name: string;
  /** Those that are to get requests. */
  readonly servers: readonly Pick<ConfigServer, "name" | "line" | "host" | "port">[];
  /** What the file has if there are none, and what to do about it. */
  readonly instead: string;
  readonly remedy?: string;
}

/** What the driver of a proxy makes of its file. */
export interface Inspection {
  /** The program that runs; undefined: none is seen. */
  readonly program: string | undefined;
  /** Has the proxy's own checker look at the file. Throws OperatorError with its words. */
  check(binary: string): Promise<void>;
  /** Throws OperatorError if the pools of the question have no place in the file. */
  findPlaces(): void;
  /** Whether it runs, and serves what the file says. */
  examineRunning(binary: string | undefined): Promise<Found>;
  readonly groups: readonly ServerGroup[];
}
