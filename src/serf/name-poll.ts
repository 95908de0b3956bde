import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import type { Bytes, Instant } from "../base/units.js";
import { DecodeError } from "../wire/errors.js";
import { decodeSerfMessage } from "../wire/serf-codec.js";
import { encodeText } from "../wire/text.js";
import type { SerfParts } from "./parts.js";
import { plainQuestion, type Queries, type RunningQuery } from "./queries.js";

type Needs = SerfParts & { readonly queries: Queries };

/** Where one member believes us to be; undefined if it does not know us. */
export interface Opinion {
  readonly from: string;
  readonly address: Address | undefined;
}

/** The two that answer by one name. */
export interface Claimants {
  readonly ours: Address;
  readonly theirs: Address;
}

interface Votes {
  /** All that answered, also those who know nothing. */
  readonly responses: number;
  readonly ours: number;
  readonly theirs: number;
}

/** `tie`: neither has more votes than the other, and we did not join the other's group. */
export type VoteVerdict = "stay" | "stop" | "tie";

/** Asks all members where they believe us to be. A member with our name does not answer. */
export class NamePoll {
  readonly #parts: Needs;

  constructor(parts: Needs) {
    this.#parts = parts;
  }

  /**
   * `done` is called once: at the deadline of a query, or when `each`, which sees every answer and how
   * many have come, ended it.
   */
  start(
    now: Instant,
    done: (now: Instant, opinions: readonly Opinion[]) => void,
    each: (now: Instant, opinion: Opinion, running: RunningQuery, count: number) => void = () => {},
  ): void {
    const { config, log, queries } = this.#parts;
    /** One for each member that may answer; {@link Queries} sees to that. */
    const opinions: Opinion[] = [];
    const question = plainQuestion("_serf_conflict", encodeText(config.name));
    try {
      const running = queries.start(now, question, {
        handleAck: () => {},
        handleResponse: (then, from, payload) => {
          const opinion = this.#decode(from, payload);
          if (opinion === undefined) return;
          opinions.push(opinion);
          each(then, opinion, running, opinions.length);
        },
        handleDone: (then) => done(then, opinions),
      });
    } catch (thrown) {
      if (!(thrown instanceof OperatorError)) throw thrown;
      log.error({ reason: thrown.message }, "members cannot be asked where they hold us");
      done(now, []);
    }
  }

  #decode(from: string, payload: Bytes): Opinion | undefined {
    const { log } = this.#parts;
    try {
      const answer = decodeSerfMessage(payload);
      if (answer.kind !== "conflict-response") return undefined;
      const { member } = answer;
      return { from, address: member && { ip: member.ip, port: member.port } };
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown;
      log.error({ from, reason: thrown.message }, "undecodable answer to a conflict query");
      return undefined;
    }
  }
}

export function countVotes(opinions: readonly Opinion[], { ours, theirs }: Claimants): Votes {
  const votesFor = (claimant: Address): number =>
    opinions.filter(({ address }) => address !== undefined && sameAddress(address, claimant))
      .length;
  return { responses: opinions.length, ours: votesFor(ours), theirs: votesFor(theirs) };
}

/**
 * Whether we keep a name that another one answers by as well: with the majority of all answers. Without any
 * answer both of Serf's claimants end; here only the `younger` does, the one that met the other by joining
 * its group: who takes a name cannot end the one that had it.
 */
export function judgeVotes({ ours, responses, theirs }: Votes, younger: boolean): VoteVerdict {
  if (ours >= majorityOf(responses)) return "stay";
  if (younger) return "stop";
  if (responses === 0) return "stay";
  return ours === theirs ? "tie" : "stop";
}

export function majorityOf(responses: number): number {
  return Math.floor(responses / 2) + 1;
}

/** Who stays when the tie does not go away: any rule does that both claimants decide alike by. */
export function winsTie({ ours, theirs }: Claimants): boolean {
  return formatAddress(ours) <= formatAddress(theirs);
}
