import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { asOperatorError } from "../base/errors.js";
import type { Log } from "../base/log.js";
import { type Bytes, type Instant, type Millis, minutes, seconds } from "../base/units.js";
import { DecodeError, tryDecode } from "../wire/errors.js";
import { decodeSerfMessage } from "../wire/serf-codec.js";
import { encodeText } from "../wire/text.js";
import type { SerfContext } from "./context.js";
import { plainQuestion, type RunningQuery } from "./queries.js";
import type { KnownRival } from "./rivals.js";

/**
 * A member's response to a conflict query: the address it has for our name, or undefined if it does
 * not know us.
 */
export interface Opinion {
  readonly from: string;
  readonly address: Address | undefined;
}

/** The addresses of the two nodes that use the same name. */
interface Claimants {
  readonly ours: Address;
  readonly theirs: Address;
}

interface Votes {
  /** Total number of responses, including those from members that do not know the name. */
  readonly responses: number;
  readonly ours: number;
  readonly theirs: number;
}

/**
 * The outcome of a vote. `tie` means that both sides have the same number of votes and we are not
 * the newcomer.
 */
type VoteVerdict = "stay" | "stop" | "tie";

/** Minimum time before a persistent conflict is reported again. */
const quietTime: Millis = minutes(1);

/**
 * Interval between checks of whether the losing node has shut down. At most `maxWatches` checks are
 * made.
 */
const watchInterval: Millis = seconds(3);
const maxWatches = 10;

/** Delay before the second vote after a tie, in case one of the two nodes is about to shut down. */
const tieBreak: Millis = seconds(5);

interface Contest {
  readonly rival: KnownRival;
  readonly claimants: Claimants;
  /** Called when the other address stops responding to the name. */
  readonly won: (now: Instant) => void;
  isSecondVote: boolean;
}

/**
 * Resolves a conflict between the local node and another live node with the same name. The members
 * vote on which address is correct, and the loser shuts down.
 */
export class NameContest {
  readonly #ctx: SerfContext;
  #contest: Contest | undefined;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
  }

  /** Whether a vote is in progress. Other conflicts are deferred until it ends. */
  get isOpen(): boolean {
    return this.#contest !== undefined;
  }

  /**
   * Starts resolving a conflict. `onWon` is called if the other node stops responding, now or
   * later, since the name may then have to be reclaimed.
   */
  open(now: Instant, rival: KnownRival, won: (now: Instant) => void): void {
    const { config, counters, log, swim } = this.#ctx;
    const { address } = rival.latest;
    counters.conflicts += 1;
    rival.quietUntil = now + quietTime;
    rival.silentAt = undefined;
    const own = swim.local.address;
    const [ours, theirs] = [own, address].map(formatAddress);
    const enabled = config.nameResolution;
    log.error(
      { ours, theirs },
      `Node name conflicts with another node: '${config.name}' is used at ${ours} and at ${theirs}. ` +
        `Names must be unique! (Resolution enabled: ${enabled})`,
    );
    if (!enabled) return;
    const claimants = { ours: own, theirs: address };
    this.#vote(now, { rival, claimants, won, isSecondVote: false });
  }

  #vote(now: Instant, contest: Contest): void {
    this.#contest = contest;
    pollMembers(this.#ctx, now, (then, opinions) => this.#handleVotes(then, contest, opinions));
  }

  #handleVotes(now: Instant, contest: Contest, opinions: readonly Opinion[]): void {
    const { claimants, rival } = contest;
    const { log, staying, swim } = this.#ctx;
    const votes = countVotes(opinions, claimants);
    let verdict = judgeVotes(votes, rival.younger);
    if (verdict === "tie" && contest.isSecondVote) verdict = winsTie(claimants) ? "stay" : "stop";
    const count = `[${votes.ours} / ${votes.responses}]`;
    log.debug({ ...votes, needed: majorityOf(votes.responses), verdict }, "votes on our name");
    switch (verdict) {
      case "stay":
        log.info({}, `majority in name conflict resolution ${count}`);
        this.#contest = undefined;
        // The loser may not know about us, because members that have its address do not rebroadcast
        // our messages. Its votes show that it belongs to our cluster, so sync with it directly.
        if (votes.theirs > 0 && staying()) swim.pushPull(now, claimants.theirs);
        this.#watch(now, contest, maxWatches);
        return;
      case "tie":
        contest.isSecondVote = true;
        this.#later(now, tieBreak, contest, (then) => this.#vote(then, contest));
        return;
      case "stop":
        // Check once more before stopping, because the other node may have been about to shut down
        // anyway.
        this.#later(now, 0, contest, () => this.#lose(contest, count));
    }
  }

  #lose({ claimants }: Contest, count: string): void {
    const { config, log, own, staying } = this.#ctx;
    this.#contest = undefined;
    if (!staying()) return;
    log.warn({}, `minority in name conflict resolution, quitting ${count}`);
    const theirs = formatAddress(claimants.theirs);
    const reason = `the name '${config.name}' is in use by another node at ${theirs}, which the others hold for the right one ${count}`;
    own.stopped = true;
    own.outbox.push({ kind: "stop", reason });
  }

  /**
   * Waits for `delay`, then calls `run` if the other node still responds. Otherwise the local node
   * wins.
   */
  #later(now: Instant, wait: Millis, contest: Contest, run: (now: Instant) => void): void {
    const { swim, timers } = this.#ctx;
    timers.at(now + wait, (then) => {
      swim.nameProbe.probe(then, swim.local.name, contest.claimants.theirs, (end, answered) => {
        if (answered) run(end);
        else {
          this.#contest = undefined;
          contest.won(end);
        }
      });
    });
  }

  /**
   * Polls the losing node until it is gone, so that members that accepted its address can be
   * corrected.
   */
  #watch(now: Instant, contest: Contest, left: number): void {
    if (left === 0) return;
    const { staying, swim, timers } = this.#ctx;
    timers.at(now + watchInterval, (then) => {
      if (!staying() || this.#contest !== undefined) return;
      swim.nameProbe.probe(then, swim.local.name, contest.claimants.theirs, (end, answered) => {
        if (answered) this.#watch(end, contest, left - 1);
        else contest.won(end);
      });
    });
  }
}

/**
 * Queries all members for the address that they have for the local name. Nodes with that name do
 * not respond.
 *
 * `onVote` receives each vote and the count so far, and may end the query early. `done` is called
 * exactly once, when the query ends.
 */
export function pollMembers(
  ctx: SerfContext,
  now: Instant,
  done: (now: Instant, opinions: readonly Opinion[]) => void,
  each: (now: Instant, opinion: Opinion, running: RunningQuery, count: number) => void = () => {},
): void {
  const { config, log, queries } = ctx;
  /** {@link QueryManager} accepts at most one response per member. */
  const opinions: Opinion[] = [];
  const question = plainQuestion("_serf_conflict", encodeText(config.name));
  try {
    const running = queries.start(now, question, {
      handleResponse: (then, from, payload) => {
        const opinion = opinionIn(log, from, payload);
        if (opinion === undefined) return;
        opinions.push(opinion);
        each(then, opinion, running, opinions.length);
      },
      handleDone: (then) => done(then, opinions),
    });
  } catch (thrown) {
    log.error(
      { reason: asOperatorError(thrown).message },
      "members cannot be asked where they hold us",
    );
    done(now, []);
  }
}

function opinionIn(log: Log, from: string, payload: Bytes): Opinion | undefined {
  const answer = tryDecode(decodeSerfMessage, payload);
  if (answer instanceof DecodeError) {
    log.error({ from, reason: answer.message }, "undecodable answer to a conflict query");
    return undefined;
  }
  if (answer.kind !== "conflict-response") return undefined;
  const { member } = answer;
  return { from, address: member && { ip: member.ip, port: member.port } };
}

export function countVotes(opinions: readonly Opinion[], { ours, theirs }: Claimants): Votes {
  const votesFor = (claimant: Address): number =>
    opinions.filter(({ address }) => address !== undefined && sameAddress(address, claimant))
      .length;
  return { responses: opinions.length, ours: votesFor(ours), theirs: votesFor(theirs) };
}

/**
 * Decides whether the local node keeps a contested name, which requires a majority of the
 * responses. If nobody responds, Serf stops both nodes. We stop only the newcomer, which discovered
 * the conflict by joining, so that a new node cannot evict the existing owner of a name.
 */
export function judgeVotes({ ours, responses, theirs }: Votes, younger: boolean): VoteVerdict {
  if (ours >= majorityOf(responses)) return "stay";
  if (younger) return "stop";
  if (responses === 0) return "stay";
  return ours === theirs ? "tie" : "stop";
}

function majorityOf(responses: number): number {
  return Math.floor(responses / 2) + 1;
}

/**
 * Returns true if the local node wins a persistent tie. The rule is arbitrary, but both nodes reach
 * the same result.
 */
export function winsTie({ ours, theirs }: Claimants): boolean {
  return formatAddress(ours) <= formatAddress(theirs);
}
