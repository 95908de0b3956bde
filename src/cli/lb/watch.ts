import { asOperatorError, ignoreOperatorError, OperatorError } from "../../base/errors.js";
import { balancerTag, memberEvents } from "../../base/member.js";
import { type Millis, seconds } from "../../base/units.js";
import type { LbHost } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";
import { type LbMember, toLbMember } from "../../lb/model.js";
import { type SettleConfig, WarmUp } from "../../lb/policy/warm-up.js";
import { handleLbQuery, lbQueryNames } from "../../lb/questions.js";
import { vipClaimTag } from "../../lb/vip-claim.js";
import type { RpcEvent } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { raceTimeout } from "../../system/timers.js";
import type { Arguments, Command, Terminal } from "../command.js";
import { clientFlags, connectAgent } from "../rpc-options.js";
import { type LogLevel, lineLog, logLevels, openBalancer, processClock, selfOf } from "./host.js";
import { lbConfig, lbOptions, orTrouble } from "./options.js";

const defaultPoll = seconds(1);

/** How long to wait at startup for another `lb watch` or `lb apply` to release the lock. */
const startLimit = seconds(10);

export const watchCommand: Command = {
  name: "lb watch",
  usage: "[options]",
  about:
    "Keeps the proxies in step with the members that an agent knows, until it is interrupted or terminated; the proxies go on as they are then. The agent may be one of Serf's: this needs nothing but its RPC. While the agent is away all servers stay and it is sought again. Its tag balancer tells the cluster that it may ask here whether a node is drained.",
  options: [
    ...lbOptions,
    ...clientFlags({
      "-poll DURATION":
        "How often the members are read even without an event, 1s by default: agents tell of changes up to 3s late.",
      "-log-level LEVEL": {
        value: logLevels,
        help: "The least level of the log on stdout: trace, debug, info (the default), warn or err.",
      },
    }),
  ],
  run: orTrouble(1, watch),
};

async function watch(args: Arguments, terminal: Terminal): Promise<number> {
  const config = await lbConfig(args, terminal);
  const log = lineLog(levelOf(args), (line) => terminal.out(line));
  const poll = args.duration("poll") ?? defaultPoll;
  if (poll < 50) throw new OperatorError("-poll must be 50ms or more");
  terminal.outliveReaders();
  const stopped = new Promise<void>((resolve) => {
    terminal.onInterrupt(resolve);
    terminal.onTerminate(resolve);
  });
  // The balancer makes no claim until the sidecar has supplied a member list, so `sidecar` is
  // initialised by then.
  const claim = (text: string): void => void sidecar.claim(text);
  const balancer = await openBalancer(config, log, "keep", startLimit, { publishClaim: claim });
  const connect = () => connectAgent(args, terminal);
  const sidecar = new Sidecar({ ...config, ...processClock, balancer, connect, log, poll });
  try {
    await sidecar.run(stopped);
  } finally {
    await balancer.stop();
  }
  return 0;
}

function levelOf(args: Arguments): LogLevel {
  const given = args.text("log-level") ?? "info";
  const level = logLevels.find((one) => one === given.toLowerCase());
  if (level === undefined) throw new OperatorError(`Unknown log level: ${given}`);
  return level;
}

/**
 * Member events only trigger a re-read. The member list is the source of truth, because an agent
 * may coalesce or drop events.
 */
const eventFilter = [...memberEvents, ...lbQueryNames.map((name) => `query:${name}`)].join(",");

/** Initial and maximum delay of the exponential backoff between reconnect attempts. */
const reconnectWaits: readonly [Millis, Millis] = [250, 5_000];

/** Maximum time to wait at shutdown for the balancer tags to be removed. */
const farewell: Millis = 1_000;

export interface SidecarParts extends SettleConfig, Pick<LbHost, "after" | "log" | "now"> {
  readonly connect: () => Promise<RpcClient>;
  readonly balancer: Pick<
    LoadBalancer,
    "drainStatus" | "includesSelf" | "names" | "execute" | "status" | "update"
  >;
  /**
   * Interval at which members are polled. Polling is needed because Serf delivers events up to 3 s
   * late.
   */
  readonly poll: Millis;
}

/**
 * Keeps a load balancer in sync with the member list of an agent, over RPC. Works with any agent
 * that implements Serf's RPC protocol.
 *
 * While the agent is unreachable, the last view is kept and marked as isolated, so that no server
 * is removed. A restarted agent may not have rejoined yet, so its member list is accepted only once
 * it is stable and contains other members. On first start, the load balancer performs that wait
 * itself.
 */
export class Sidecar {
  readonly #parts: SidecarParts;
  #agent: RpcClient | undefined;
  #self = "";
  /** The balancer's current claim on the virtual IP, or an empty string if it has none. */
  #claim = "";
  /** The last accepted member list, or undefined if there has been none. */
  #believed: readonly LbMember[] | undefined;
  /** Set after a reconnect, until the agent's member list is stable enough to accept. */
  #warmUp: WarmUp | undefined;
  #reading: Promise<void> | undefined;
  #readAgain = false;
  #warnedOfSolitude = false;
  #isOver = false;

  constructor(parts: SidecarParts) {
    this.#parts = parts;
  }

  /** Runs until `stopped` resolves, then removes the sidecar's tags from the agent. */
  async run(stopped: Promise<void>): Promise<void> {
    const end = stopped.then(() => {
      this.#isOver = true;
    });
    const [first, longest] = reconnectWaits;
    for (let wait = first; !this.#isOver; wait = Math.min(wait * 2, longest)) {
      const reason = await Promise.race([this.#visit().catch(troubleOf), end]);
      if (this.#isOver) break;
      if (this.#agent !== undefined) wait = first;
      this.#parts.log.warn({ reason, retryMillis: wait }, "agent out of reach, the pools stay");
      this.#agent = undefined;
      if (this.#believed) this.#update(this.#believed, { isolated: true, joined: true });
      await raceTimeout(wait, end, this.#parts.after);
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
  async #visit(): Promise<string> {
    const { balancer, connect, log } = this.#parts;
    const agent = await connect();
    try {
      if (this.#isOver) return "stopped";
      // Subscribe before the first read so that no change is missed in between.
      await agent.stream(eventFilter, (event) => void this.#hear(agent, event));
      const stats = await agent.stats();
      this.#self = selfOf(stats);
      this.#agent = agent;
      this.#warmUp = this.#believed && new WarmUp(this.#parts);
      log.info({ member: this.#self }, "following agent");
      await this.#read(agent);
      // A failure to set this tag only means that drains are not acknowledged.
      const names = balancer.names.join(",");
      if (stats.get("tags")?.get(balancerTag) !== names) await this.#setTag(balancerTag, names);
      await this.#setTag(vipClaimTag, this.#claim);
      const unpoll = this.#poll(agent);
      return await agent.closed.finally(unpoll);
    } finally {
      agent.close();
    }
  }

  async #setTag(tag: string, value: string): Promise<void> {
    if (value === "") return;
    await this.#agent?.setTags(new Map([[tag, value]]), []).catch((thrown: unknown) => {
      this.#parts.log.warn({ reason: troubleOf(thrown) }, `tag ${tag} cannot be set`);
    });
  }

  #poll(agent: RpcClient): () => void {
    let isOver = false;
    let cancel = (): void => {};
    const next = (): void => {
      // The connection may have been lost during the read.
      if (isOver) return;
      const { poll, settleTime } = this.#parts;
      const wait = this.#warmUp === undefined ? poll : Math.min(poll, Math.max(50, settleTime / 4));
      cancel = this.#parts.after(wait, () => {
        void this.#read(agent).then(next);
      });
    };
    next();
    return () => {
      isOver = true;
      cancel();
    };
  }

  async #hear(agent: RpcClient, event: RpcEvent): Promise<void> {
    const { balancer, log, now } = this.#parts;
    // Refresh for queries too, because the sender has usually just changed its tags.
    await this.#read(agent);
    if (event.kind !== "query") return;
    const answer = handleLbQuery(balancer, event.name, event.payload, now());
    if (answer === undefined) return;
    await agent.respond(event.id, Buffer.from(answer)).catch((thrown: unknown) => {
      log.warn({ query: event.name, reason: troubleOf(thrown) }, "query cannot be answered");
    });
  }

  /**
   * Re-reads the member list. Calls during a read are coalesced into one further read. A failure
   * closes the connection.
   */
  #read(agent: RpcClient): Promise<void> {
    this.#readAgain = true;
    this.#reading ??= this.#readAll(agent).finally(() => {
      this.#reading = undefined;
    });
    return this.#reading;
  }

  async #readAll(agent: RpcClient): Promise<void> {
    do {
      this.#readAgain = false;
      try {
        const members = await agent.members();
        if (agent !== this.#agent) return;
        this.#take(members.map(toLbMember));
      } catch (thrown) {
        ignoreOperatorError(thrown);
        agent.close();
        return;
      }
    } while (this.#readAgain);
  }

  #take(members: readonly LbMember[]): void {
    this.#warmUp?.update(this.#parts.now(), { members, joined: true });
    if (this.#warmUp?.endedAt !== undefined) this.#warmUp = undefined;
    if (this.#warmUp !== undefined) return;
    if (this.#parts.balancer.includesSelf || members.length > 1) {
      this.#believed = members;
      this.#warnedOfSolitude = false;
      this.#update(members, { isolated: false, joined: true });
      return;
    }
    if (!this.#warnedOfSolitude) {
      this.#parts.log.warn({ member: this.#self }, "agent knows nobody else, the pools stay");
    }
    this.#warnedOfSolitude = true;
    const hasMembers = (this.#believed?.length ?? 0) > 0;
    this.#update(this.#believed ?? members, { isolated: hasMembers, joined: hasMembers });
  }

  #update(members: readonly LbMember[], how: { isolated: boolean; joined: boolean }): void {
    const { isolated, joined } = how;
    const health = { isolated, awareness: 0 };
    this.#parts.balancer.update({ self: this.#self, members, health, joined });
  }

  /** Removes the balancer tags so that no member waits for responses from a stopped sidecar. */
  async #leave(): Promise<void> {
    const agent = this.#agent;
    this.#agent = undefined;
    if (agent === undefined) return;
    if (this.#parts.balancer.names.length === 0) return agent.close();
    const own = this.#claim === "" ? [balancerTag] : [balancerTag, vipClaimTag];
    await raceTimeout(farewell, agent.setTags(new Map(), own).catch(troubleOf), this.#parts.after);
    agent.close();
  }
}

/** Returns the message of an `OperatorError`, and rethrows any other error. */
function troubleOf(thrown: unknown): string {
  return asOperatorError(thrown).message;
}
