import { type Address, formatAddress, isSameAddress } from "../base/cluster/address.ts";
import { asOperatorErrorOrRethrow } from "../base/errors.ts";
import type { StructuredLogger } from "../base/log.ts";
import { type Bytes, type Instant, type Millis, minutes, seconds } from "../base/units.ts";
import type { NameProbeCallback } from "../swim/extensions/address-change/name-probe.ts";
import { DecodeError, tryDecode } from "../wire/errors.ts";
import { decodeSerfMessage } from "../wire/serf-codec.ts";
import { encodeText } from "../wire/text.ts";
import type { SerfContext } from "./context.ts";
import type { ConflictingAddress } from "./extensions/conflicting-addresses.ts";
import { createDefaultQueryParams, type RunningQuery } from "./queries/query-manager.ts";

/**
 * A member's response to a conflict query: the address it has for our name, or undefined if it does
 * not know us.
 */
export interface ConflictVote {
  readonly from: string;
  readonly address: Address | undefined;
}

/** The addresses of the two nodes that use the same name. */
interface Claimants {
  readonly local: Address;
  readonly remote: Address;
}

interface VoteCounts {
  /** Total number of responses, including those from members that do not know the name. */
  readonly responses: number;
  readonly local: number;
  readonly remote: number;
}

/**
 * The outcome of a name conflict vote. `tie` means that both addresses received the same number of
 * votes and the local node is not the newcomer (see `decideNameConflict`).
 */
type VoteVerdict = "stay" | "stop" | "tie";

/** Minimum time before a persistent conflict is reported again. */
const conflictCooldown: Millis = minutes(1);

/**
 * Interval between checks of whether the losing node has shut down. At most `maxWatches` checks are
 * made.
 */
const watchInterval: Millis = seconds(3);
const maxWatches = 10;

/** Delay before the second vote after a tie, in case one of the two nodes is about to shut down. */
const revoteDelay: Millis = seconds(5);

interface Resolution {
  readonly conflict: ConflictingAddress;
  readonly claimants: Claimants;
  /** Called when the node at the other address no longer answers pings for the contested name. */
  readonly onWon: (now: Instant) => void;
  isSecondVote: boolean;
}

/**
 * Resolves a conflict between the local node and another live node with the same name. The members
 * vote on which address is correct, and the loser shuts down.
 */
export class NameConflictResolver {
  readonly #ctx: SerfContext;
  #resolution: Resolution | undefined;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
  }

  /** Whether a vote is in progress. Other conflicts are deferred until it ends. */
  get isResolving(): boolean {
    return this.#resolution !== undefined;
  }

  /**
   * Starts resolving a conflict. `onWon` is called if the other node stops responding, now or
   * later, since the name may then have to be reclaimed.
   */
  resolve(now: Instant, conflict: ConflictingAddress, onWon: (now: Instant) => void): void {
    const { config, counters, log, swim } = this.#ctx;
    const { address } = conflict.latest;
    counters.conflicts += 1;
    conflict.cooldownUntil = now + conflictCooldown;
    conflict.unresponsiveAt = undefined;
    const localAddress = swim.local.address;
    const [localEndpoint, remoteEndpoint] = [localAddress, address].map(formatAddress);
    const enabled = config.nameResolution;
    log.error(
      { ours: localEndpoint, theirs: remoteEndpoint },
      `Node name conflicts with another node: '${config.name}' is used at ${localEndpoint} and at ${remoteEndpoint}. ` +
        `Names must be unique! (Resolution enabled: ${enabled})`,
    );
    if (!enabled) return;
    const claimants = { local: localAddress, remote: address };
    this.#vote(now, { conflict, claimants, onWon, isSecondVote: false });
  }

  #vote(now: Instant, resolution: Resolution): void {
    this.#resolution = resolution;
    queryNameConflict(this.#ctx, now, (time, votes) => this.#handleVotes(time, resolution, votes));
  }

  #handleVotes(now: Instant, resolution: Resolution, votes: readonly ConflictVote[]): void {
    const { claimants, conflict } = resolution;
    const { log, isActive, swim } = this.#ctx;
    const counts = countConflictVotes(votes, claimants);
    let verdict = decideNameConflict(counts, conflict.isNewcomer);
    if (verdict === "tie" && resolution.isSecondVote)
      verdict = winsNameConflictTie(claimants) ? "stay" : "stop";
    const count = `[${counts.local} / ${counts.responses}]`;
    log.debug(
      { ...counts, needed: majority(counts.responses), verdict },
      "name conflict votes counted",
    );
    switch (verdict) {
      case "stay":
        log.info({}, `majority in name conflict resolution ${count}`);
        this.#resolution = undefined;
        // The loser may not know about us, because members that have its address on record do not
        // rebroadcast our messages. The votes for it show that it belongs to our cluster, so start
        // a push/pull with it.
        if (counts.remote > 0 && isActive()) swim.pushPull(now, claimants.remote);
        this.#watch(now, resolution, maxWatches);
        return;
      case "tie":
        resolution.isSecondVote = true;
        this.#ifStillResponding(now, revoteDelay, resolution, (time) =>
          this.#vote(time, resolution),
        );
        return;
      case "stop":
        // Probe the other node once more before shutting down, because it may have exited since the
        // vote.
        this.#ifStillResponding(now, 0, resolution, () => this.#lose(resolution, count));
    }
  }

  #lose({ claimants }: Resolution, count: string): void {
    const { config, log, localState, isActive } = this.#ctx;
    this.#resolution = undefined;
    if (!isActive()) return;
    log.warn({}, `minority in name conflict resolution, quitting ${count}`);
    const remoteEndpoint = formatAddress(claimants.remote);
    const reason = `node name '${config.name}' is already in use at ${remoteEndpoint}, and the conflict was resolved in favour of that node ${count}; set a unique name with -node`;
    localState.stopped = true;
    localState.outbox.push({ kind: "stop", reason });
  }

  /**
   * Waits for `delay`, then calls `run` if the other node still responds. Otherwise the local node
   * wins.
   */
  #ifStillResponding(
    now: Instant,
    delay: Millis,
    resolution: Resolution,
    run: (now: Instant) => void,
  ): void {
    this.#ctx.timers.at(now + delay, (time) => {
      this.#probeRemote(time, resolution, (finishedAt, responded) => {
        if (responded) run(finishedAt);
        else {
          this.#resolution = undefined;
          resolution.onWon(finishedAt);
        }
      });
    });
  }

  /**
   * Polls the losing node until it is gone, so that members that accepted its address can be
   * corrected.
   */
  #watch(now: Instant, resolution: Resolution, remaining: number): void {
    if (remaining === 0) return;
    const { isActive, timers } = this.#ctx;
    timers.at(now + watchInterval, (time) => {
      if (!isActive() || this.#resolution !== undefined) return;
      this.#probeRemote(time, resolution, (finishedAt, responded) => {
        if (responded) this.#watch(finishedAt, resolution, remaining - 1);
        else resolution.onWon(finishedAt);
      });
    });
  }

  #probeRemote(now: Instant, { claimants }: Resolution, done: NameProbeCallback): void {
    const { config, swim } = this.#ctx;
    // A node that has just started does not know yet how distant the other one may be.
    swim.nameProbe.probe(now, swim.local.name, claimants.remote, done, config.timing.probeInterval);
  }
}

/**
 * Queries all members for the address that they have for the local name. Nodes with that name do
 * not respond.
 *
 * `onVote` receives each vote and the count so far, and may end the query early. `done` is called
 * exactly once, when the query ends.
 */
export function queryNameConflict(
  ctx: SerfContext,
  now: Instant,
  done: (now: Instant, votes: readonly ConflictVote[]) => void,
  onVote: (
    now: Instant,
    vote: ConflictVote,
    running: RunningQuery,
    count: number,
  ) => void = () => {},
): void {
  const { config, log, queries } = ctx;
  /** {@link QueryManager} accepts at most one response per member. */
  const votes: ConflictVote[] = [];
  const params = createDefaultQueryParams("_serf_conflict", encodeText(config.name));
  try {
    const running = queries.start(now, params, {
      handleResponse: (time, from, payload) => {
        const vote = decodeVote(log, from, payload);
        if (vote === undefined) return;
        votes.push(vote);
        onVote(time, vote, running, votes.length);
      },
      handleDone: (time) => done(time, votes),
    });
  } catch (error) {
    log.error(
      { reason: asOperatorErrorOrRethrow(error).message },
      "failed to query members for this node's address",
    );
    done(now, []);
  }
}

function decodeVote(log: StructuredLogger, from: string, payload: Bytes): ConflictVote | undefined {
  const response = tryDecode(decodeSerfMessage, payload);
  if (response instanceof DecodeError) {
    log.error({ from, reason: response.message }, "failed to decode conflict query response");
    return undefined;
  }
  if (response.kind !== "conflict-response") return undefined;
  const { member } = response;
  return { from, address: member && { ip: member.ip, port: member.port } };
}

export function countConflictVotes(
  votes: readonly ConflictVote[],
  { local, remote }: Claimants,
): VoteCounts {
  const votesFor = (claimant: Address): number =>
    votes.filter(({ address }) => address !== undefined && isSameAddress(address, claimant)).length;
  return { responses: votes.length, local: votesFor(local), remote: votesFor(remote) };
}

/**
 * Decides whether the local node keeps a contested name, which normally requires a majority of the
 * responses. If nobody responds, Serf stops both nodes. We stop only the newcomer (the node that
 * discovered the conflict by joining), so that a new node cannot evict the existing owner of a
 * name.
 */
export function decideNameConflict(
  { local, responses, remote }: VoteCounts,
  isNewcomer: boolean,
): VoteVerdict {
  if (local >= majority(responses)) return "stay";
  if (isNewcomer) return "stop";
  if (responses === 0) return "stay";
  return local === remote ? "tie" : "stop";
}

function majority(responses: number): number {
  return Math.floor(responses / 2) + 1;
}

/**
 * Returns true if the local node keeps its name when repeated votes end in a tie. The rule is
 * arbitrary, but both nodes agree on the winner.
 */
export function winsNameConflictTie({ local, remote }: Claimants): boolean {
  return formatAddress(local) <= formatAddress(remote);
}
