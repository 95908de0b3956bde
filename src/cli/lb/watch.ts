import { asOperatorErrorOrRethrow, ignoreOperatorError, OperatorError } from "../../base/errors.js";
import { balancerTagName, memberEventKinds } from "../../base/member.js";
import { type Millis, seconds } from "../../base/units.js";
import type { LoadBalancerDeps } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";
import { type LbMember, toLbMember } from "../../lb/model.js";
import { type WarmUpConfig, WarmUpGate } from "../../lb/policy/warm-up.js";
import { handleLbQuery, lbQueryNames } from "../../lb/queries.js";
import { vipClaimTag } from "../../lb/vip-claim.js";
import type { RpcEvent } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { raceTimeout } from "../../system/timers.js";
import type { CliCommand, ParsedArgs, Terminal } from "../command.js";
import { connectAgentFromFlags, defineFlagsWithRpc } from "../rpc-options.js";
import {
  createLbTextLogger,
  getNodeNameFromStats,
  type LbLogLevel,
  lbLogLevels,
  openLoadBalancer,
  processClock,
} from "./host.js";
import { lbConfigFlags, loadLbConfigFromFlags, withErrorExitCode } from "./options.js";

const defaultPollInterval = seconds(1);

/** How long to wait at startup for another `lb watch` or `lb apply` to release the lock. */
const lockTimeout = seconds(10);

export const lbWatchCommand: CliCommand = {
  name: "lb watch",
  usage: "[options]",
  description:
    'Keeps the proxies in sync with the member list of a running gossipd or Serf agent. Only the agent\'s RPC interface is required. The proxies keep running when this command is stopped. If the agent becomes unreachable, the current servers remain in place while the command reconnects. The command sets the "balancer" tag on the agent so that draining members wait for this balancer.',
  options: [
    ...lbConfigFlags,
    ...defineFlagsWithRpc({
      "-poll DURATION":
        "How often to poll the member list (default 1s). The agent can delay events by up to 3s, so polling detects changes sooner.",
      "-log-level LEVEL": {
        value: lbLogLevels,
        help: "Minimum level to log to stdout: trace, debug, info, warn or err (default info).",
      },
    }),
  ],
  run: withErrorExitCode(1, watch),
};

async function watch(args: ParsedArgs, terminal: Terminal): Promise<number> {
  const config = await loadLbConfigFromFlags(args, terminal);
  const log = createLbTextLogger(parseLogLevel(args), (line) => terminal.out(line));
  const poll = args.duration("poll") ?? defaultPollInterval;
  if (poll < 50) throw new OperatorError("-poll must be at least 50ms");
  terminal.enableLogMode();
  const stopped = new Promise<void>((resolve) => {
    terminal.onInterrupt(resolve);
    terminal.onTerminate(resolve);
  });
  // `sidecar` is declared below. It is initialised before this callback runs, because the balancer
  // claims the virtual IP only after the sidecar has supplied a member list.
  const claim = (text: string): void => void sidecar.claim(text);
  const balancer = await openLoadBalancer(config, log, "manage", lockTimeout, {
    publishClaim: claim,
  });
  const connect = () => connectAgentFromFlags(args, terminal);
  const sidecar = new LbSidecar({
    ...config,
    ...processClock,
    balancer,
    connect,
    log,
    pollInterval: poll,
  });
  try {
    await sidecar.run(stopped);
  } finally {
    await balancer.stop();
  }
  return 0;
}

function parseLogLevel(args: ParsedArgs): LbLogLevel {
  const value = args.string("log-level") ?? "info";
  const level = lbLogLevels.find((candidate) => candidate === value.toLowerCase());
  if (level === undefined)
    throw new OperatorError(
      `Invalid log level "${value}": expected one of ${lbLogLevels.join(", ")}`,
    );
  return level;
}

/**
 * The events that the sidecar subscribes to. A member event only triggers a re-read of the member
 * list, which is the source of truth because an agent may coalesce or drop events.
 */
const eventFilter = [...memberEventKinds, ...lbQueryNames.map((name) => `query:${name}`)].join(",");

/** Initial and maximum delay of the exponential backoff between reconnect attempts. */
const reconnectBackoff: readonly [Millis, Millis] = [250, 5_000];

/** Maximum time to wait at shutdown for the balancer tags to be removed. */
const shutdownTimeout: Millis = 1_000;

export interface LbSidecarDeps
  extends WarmUpConfig,
    Pick<LoadBalancerDeps, "after" | "log" | "now"> {
  readonly connect: () => Promise<RpcClient>;
  readonly balancer: Pick<
    LoadBalancer,
    "drainStatus" | "includesSelf" | "names" | "execute" | "status" | "update"
  >;
  /**
   * Interval at which members are polled. Polling is needed because Serf delivers events up to 3 s
   * late.
   */
  readonly pollInterval: Millis;
}

/**
 * Keeps a load balancer in sync with the member list of an agent, over RPC. Works with any agent
 * that implements Serf's RPC protocol.
 *
 * While the agent is unreachable, the last view is kept and marked as isolated, so that no server
 * is removed. A restarted agent may not have rejoined yet, so after a reconnect its member list is
 * accepted only once it is stable and contains other members. The first connection needs no such
 * delay, because the load balancer has its own warm-up period.
 */
export class LbSidecar {
  readonly #deps: LbSidecarDeps;
  #agent: RpcClient | undefined;
  #self = "";
  /**
   * The tag value with which this balancer claims the virtual IP, or an empty string if it makes no
   * claim.
   */
  #claim = "";
  /** The last accepted member list, or undefined if there has been none. */
  #accepted: readonly LbMember[] | undefined;
  /** Set after a reconnect, until the agent's member list is stable enough to accept. */
  #warmUp: WarmUpGate | undefined;
  #pendingRead: Promise<void> | undefined;
  #needsRefresh = false;
  #hasWarnedAlone = false;
  #isStopped = false;

  constructor(deps: LbSidecarDeps) {
    this.#deps = deps;
  }

  /** Runs until `stopped` resolves, then removes the sidecar's tags from the agent. */
  async run(stopped: Promise<void>): Promise<void> {
    const end = stopped.then(() => {
      this.#isStopped = true;
    });
    const [initialDelay, maxDelay] = reconnectBackoff;
    for (let wait = initialDelay; !this.#isStopped; wait = Math.min(wait * 2, maxDelay)) {
      const reason = await Promise.race([this.#runSession().catch(toOperatorMessage), end]);
      if (this.#isStopped) break;
      if (this.#agent !== undefined) wait = initialDelay;
      this.#deps.log.warn(
        { reason, retryMillis: wait },
        "agent unreachable; keeping current servers",
      );
      this.#agent = undefined;
      if (this.#accepted) this.#update(this.#accepted, { isolated: true, joined: true });
      await raceTimeout(wait, end, this.#deps.after);
    }
    await this.#leave();
  }

  /**
   * Publishes the balancer's claim on the virtual IP as a tag. If the agent is unreachable, the tag
   * is set on reconnect.
   */
  async claim(text: string): Promise<void> {
    this.#claim = text;
    await this.#setTag(vipClaimTag, text);
  }

  /** Connects and follows the agent until the connection is lost. Resolves with the reason. */
  async #runSession(): Promise<string> {
    const { balancer, connect, log } = this.#deps;
    const agent = await connect();
    try {
      if (this.#isStopped) return "stopped";
      // Subscribe before the first read so that no change is missed in between.
      await agent.stream(eventFilter, (event) => void this.#handleEvent(agent, event));
      const stats = await agent.stats();
      this.#self = getNodeNameFromStats(stats);
      this.#agent = agent;
      this.#warmUp = this.#accepted && new WarmUpGate(this.#deps);
      log.info({ member: this.#self }, "connected to agent");
      await this.#refresh(agent);
      // A failure to set the balancer tag is not fatal. Draining members then do not wait for this
      // balancer.
      const names = balancer.names.join(",");
      if (stats.get("tags")?.get(balancerTagName) !== names)
        await this.#setTag(balancerTagName, names);
      await this.#setTag(vipClaimTag, this.#claim);
      const stopPolling = this.#startPolling(agent);
      return await agent.closed.finally(stopPolling);
    } finally {
      agent.close();
    }
  }

  async #setTag(tag: string, value: string): Promise<void> {
    if (value === "") return;
    await this.#agent?.setTags(new Map([[tag, value]]), []).catch((error: unknown) => {
      this.#deps.log.warn({ tag, reason: toOperatorMessage(error) }, "failed to set tag");
    });
  }

  #startPolling(agent: RpcClient): () => void {
    let isCancelled = false;
    let cancel = (): void => {};
    const next = (): void => {
      // The connection may have been lost during the read.
      if (isCancelled) return;
      const { pollInterval, settleTime } = this.#deps;
      const wait =
        this.#warmUp === undefined
          ? pollInterval
          : Math.min(pollInterval, Math.max(50, settleTime / 4));
      cancel = this.#deps.after(wait, () => {
        void this.#refresh(agent).then(next);
      });
    };
    next();
    return () => {
      isCancelled = true;
      cancel();
    };
  }

  async #handleEvent(agent: RpcClient, event: RpcEvent): Promise<void> {
    const { balancer, log, now } = this.#deps;
    // Queries also trigger a refresh, because their sender has usually just changed its tags.
    await this.#refresh(agent);
    if (event.kind !== "query") return;
    const response = handleLbQuery(balancer, event.name, event.payload, now());
    if (response === undefined) return;
    await agent.respond(event.id, Buffer.from(response)).catch((error: unknown) => {
      log.warn(
        { query: event.name, reason: toOperatorMessage(error) },
        "failed to respond to query",
      );
    });
  }

  /**
   * Re-reads the member list. Calls during a read are coalesced into one further read. A failure
   * closes the connection.
   */
  #refresh(agent: RpcClient): Promise<void> {
    this.#needsRefresh = true;
    this.#pendingRead ??= this.#refreshLoop(agent).finally(() => {
      this.#pendingRead = undefined;
    });
    return this.#pendingRead;
  }

  async #refreshLoop(agent: RpcClient): Promise<void> {
    do {
      this.#needsRefresh = false;
      try {
        const members = await agent.members();
        if (agent !== this.#agent) return;
        this.#handleMembers(members.map(toLbMember));
      } catch (error) {
        ignoreOperatorError(error);
        agent.close();
        return;
      }
    } while (this.#needsRefresh);
  }

  #handleMembers(members: readonly LbMember[]): void {
    this.#warmUp?.update(this.#deps.now(), { members, joined: true });
    if (this.#warmUp?.endedAt !== undefined) this.#warmUp = undefined;
    if (this.#warmUp !== undefined) return;
    if (this.#deps.balancer.includesSelf || members.length > 1) {
      this.#accepted = members;
      this.#hasWarnedAlone = false;
      this.#update(members, { isolated: false, joined: true });
      return;
    }
    if (!this.#hasWarnedAlone) {
      this.#deps.log.warn({ member: this.#self }, "agent has no peers; keeping current servers");
    }
    this.#hasWarnedAlone = true;
    const hasMembers = (this.#accepted?.length ?? 0) > 0;
    this.#update(this.#accepted ?? members, { isolated: hasMembers, joined: hasMembers });
  }

  #update(members: readonly LbMember[], state: { isolated: boolean; joined: boolean }): void {
    const { isolated, joined } = state;
    const health = { isolated, awareness: 0 };
    this.#deps.balancer.update({ self: this.#self, members, health, joined });
  }

  /** Removes the balancer tags so that no member waits for responses from a stopped sidecar. */
  async #leave(): Promise<void> {
    const agent = this.#agent;
    this.#agent = undefined;
    if (agent === undefined) return;
    if (this.#deps.balancer.names.length === 0) return agent.close();
    const tags = this.#claim === "" ? [balancerTagName] : [balancerTagName, vipClaimTag];
    await raceTimeout(
      shutdownTimeout,
      agent.setTags(new Map(), tags).catch(toOperatorMessage),
      this.#deps.after,
    );
    agent.close();
  }
}

/** Returns the message of an `OperatorError`, and rethrows any other error. */
function toOperatorMessage(error: unknown): string {
  return asOperatorErrorOrRethrow(error).message;
}
