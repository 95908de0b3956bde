import { OperatorError } from "../../base/errors.js";
import type { Bytes } from "../../base/units.js";
import { Chronicle, entriesAbout } from "../../observe/chronicle.js";
import type { TopicName, Topics } from "../../observe/topics.js";
import { unsupportedTopicError } from "../../rpc/errors.js";
import { encodeText } from "../../wire/text.js";

/** What an agent knows of the past, and whom it tells: its own commands, HTTP clients and other agents. */
export interface Insight {
  readonly chronicle: Chronicle;
  readonly topics: TopicAnswers;
  /** The queries that agents answer themselves, by name. All begin with `gossipd-`; Serf leaves them to handlers. */
  readonly peers: Map<string, PeerAnswer>;
}

/** What an agent says to another; undefined: nothing. Any member of the cluster may have sent the payload. */
export type PeerAnswer = (
  payload: Bytes,
  from: string,
) => Bytes | undefined | Promise<Bytes | undefined>;

type TopicAnswer<Name extends TopicName> = (
  ask: Partial<Topics[Name]["ask"]>,
) => Topics[Name]["answer"] | Promise<Topics[Name]["answer"]>;

/** What the parts of an agent answer to its own commands and over HTTP, by topic. */
export class TopicAnswers {
  readonly #answers = new Map<string, (ask: object) => unknown>();

  /** `answer` checks what it is asked: that comes from a client. It throws {@link OperatorError} then. */
  on<Name extends TopicName>(topic: Name, answer: TopicAnswer<Name>): void {
    this.#answers.set(topic, answer);
  }

  /** Rejects with {@link OperatorError}. */
  async answer(topic: string, ask: object): Promise<unknown> {
    const answer = this.#answers.get(topic);
    if (answer === undefined) throw unsupportedTopicError(topic);
    return await answer(ask);
  }
}

export function newInsight(): Insight {
  const chronicle = new Chronicle(() => Date.now());
  const topics = new TopicAnswers();
  topics.on("chronicle", ({ node, within = Number.POSITIVE_INFINITY }) => {
    if (node !== undefined && typeof node !== "string") throw new OperatorError("node is no name");
    if (typeof within !== "number") throw new OperatorError("within is no number of milliseconds");
    const entries = chronicle.since(Date.now() - within);
    return { entries: node === undefined ? entries : entriesAbout(entries, node) };
  });
  return { chronicle, topics, peers: new Map() };
}

/** An agent that answers the queries of others. */
export interface Responder {
  /** Its name. */
  readonly self: string;
  /** Bytes of a whole response, see `query_response_size_limit`. */
  readonly responseLimit: number;
}

/** Of a response beside its payload and two names: fields, and the envelope if it is relayed. */
const overheadBytes = 160;

/** How many bytes of payload fit into a response to `asker`. */
export function roomFor(asker: string, { responseLimit, self }: Responder): number {
  return responseLimit - overheadBytes - encodeText(self).length - encodeText(asker).length;
}
