import { OperatorError } from "../../base/errors.js";
import { escapeControlCharacters } from "../../base/escape-controls.js";
import type { LogFields, StructuredLogger } from "../../base/log.js";
import type { Millis } from "../../base/units.js";
import type { LbConfig } from "../../lb/config/config.js";
import type { LoadBalancerDeps } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";
import { type MembershipView, toLbMember } from "../../lb/model.js";
import type { RpcStats } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { formatLocalTime, scheduleTimeout } from "../../system/timers.js";

// Host services for a balancer that runs in a CLI command: clocks, logging, and membership over the
// agent's RPC.

/** The real clocks and timers of this process. */
export const processClock: Pick<LoadBalancerDeps, "after" | "now" | "wallClock"> = {
  now: () => performance.now(),
  wallClock: () => new Date().toISOString(),
  after: scheduleTimeout,
};

/**
 * Opens a load balancer, importing its module lazily. In `keep` mode it manages the proxies; in
 * `look` mode it is read-only. See {@link LoadBalancer.open}.
 */
export async function openLoadBalancer(
  config: LbConfig,
  log: StructuredLogger,
  mode: "manage" | "read-only",
  lockTimeout: Millis = 0,
  hooks: Pick<LoadBalancerDeps, "publishClaim"> = {},
): Promise<LoadBalancer> {
  const { LoadBalancer } = await import("../../lb/load-balancer.js");
  return await LoadBalancer.open(config, { log, ...processClock, ...hooks }, mode, lockTimeout);
}

/** Fetches the agent's current view of the cluster. The agent is assumed to have joined. */
export async function fetchClusterView(agent: RpcClient): Promise<MembershipView> {
  const [members, stats] = await Promise.all([agent.members(), agent.stats()]);
  return {
    self: getNodeNameFromStats(stats),
    members: members.map(toLbMember),
    health: { isolated: false, awareness: 0 },
    joined: true,
  };
}

/** Returns the node name from the agent's stats, where both Serf and gossipd report it. */
export function getNodeNameFromStats(stats: RpcStats): string {
  const name = stats.get("agent")?.get("name");
  if (name === undefined) throw new OperatorError("the agent did not report its node name");
  return name;
}

export const lbLogLevels = ["trace", "debug", "info", "warn", "err"] as const;

export type LbLogLevel = (typeof lbLogLevels)[number];

/**
 * Creates a logger that uses the agent's line format, in local time: `2024/01/31 12:00:00 [INFO]
 * lb: message key=value`.
 */
export function createLbTextLogger(
  minLevel: LbLogLevel,
  write: (line: string) => void,
): StructuredLogger {
  const createMethod = (level: LbLogLevel) => (fields: LogFields, message: string) => {
    if (lbLogLevels.indexOf(level) < lbLogLevels.indexOf(minLevel)) return;
    let line = `${formatLocalTime(new Date(), "/")} [${level.toUpperCase()}] lb: ${message}`;
    for (const [key, value] of Object.entries(fields)) {
      if (value !== undefined) line += ` ${key}=${formatField(value)}`;
    }
    write(`${escapeControlCharacters(line)}\n`);
  };
  return {
    trace: createMethod("trace"),
    debug: createMethod("debug"),
    info: createMethod("info"),
    warn: createMethod("warn"),
    error: createMethod("err"),
  };
}

function formatField(value: unknown): string {
  if (value instanceof Error) return JSON.stringify(value.message);
  if (typeof value === "string") return /^[^\s"=]+$/.test(value) ? value : JSON.stringify(value);
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}
