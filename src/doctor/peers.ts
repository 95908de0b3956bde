import { ignoreFault } from "../base/errors.js";
import { isObject, parseObject } from "../base/json-object.js";
import { parseStatusAnswers, type StatusAnswer } from "../lb/questions.js";
import {
  type PortState,
  type Reach,
  type ReachAnswer,
  type ReachQuestion,
  reachQuery,
} from "../observe/reach.js";
import type { ApplicationFault, ApplicationReport } from "../observe/setup.js";
import type { TopicName, Topics } from "../observe/topics.js";
import { askMembers, collectAnswers } from "../rpc/ask-members.js";
import type { RpcClient } from "../rpc/client.js";
import { Findings, type Found } from "./finding.js";

/** An answer with the times around it, by our own clock. */
interface TimedAnswer {
  readonly answer: ReachAnswer;
  readonly askedAt: number;
  readonly heardAt: number;
}

export type ReachAnswers = ReadonlyMap<string, TimedAnswer>;

/** How long members have to try our address and to answer. */
const patience = 3_000;

/** An answer has room for a few faults: doctor asks this often for more. */
const mostRounds = 8;

/** Asks other members, through the agent, what can be told only from where they are. */
export class Peers {
  readonly #agent: RpcClient;
  readonly #self: string;
  readonly #connect: (() => Promise<RpcClient>) | undefined;

  /** `connect` makes one more connection; undefined: the agent is one of Serf's, which know no more than that. */
  constructor(agent: RpcClient, self: string, connect: (() => Promise<RpcClient>) | undefined) {
    this.#agent = agent;
    this.#self = self;
    this.#connect = connect;
  }

  /** How the agent itself reaches a member; undefined if it does not say. */
  async reach(node: string): Promise<Reach | undefined> {
    return (await this.#tell("reach", { node }))?.reach ?? undefined;
  }

  /** Where a member was seen last, if it is not where it says that it is; undefined if the agent does not know. */
  async seenAt(node: string): Promise<string | undefined> {
    const { entries = [] } = (await this.#tell("chronicle", { node })) ?? {};
    // Whatever it was before it came, or came back, is over.
    const came = entries.findLastIndex(
      ({ deed }) => deed.kind === "appeared" || deed.kind === "moved",
    );
    const deeds = entries.slice(came + 1).map(({ deed }) => deed);
    return deeds.findLast((deed) => deed.kind === "strayed")?.seen;
  }

  /** What our own agent, which has to keep some, says of its balancers. */
  async balancers(): Promise<readonly StatusAnswer[]> {
    const answers = await collectAnswers(this.#agent, queryTo([this.#self], "lb-status"));
    return [...answers.values()].flatMap(parseStatusAnswers);
  }

  /** The members that do not acknowledge a ping. */
  async silent(names: readonly string[]): Promise<readonly string[]> {
    const heard = new Set<string>();
    const ping = { name: "_serf_ping", timeout: patience, awaited: names };
    await askMembers(this.#agent, ping, ({ from }) => heard.add(from));
    return names.filter((name) => !heard.has(name));
  }

  /** How others reach our own agent, by their names; those of Serf do not answer. */
  howWeAreReached(names: readonly string[]): Promise<ReachAnswers> {
    return this.#reachAnswers({ node: this.#self }, names);
  }

  /** What a member says of a port of its own machine; undefined if it does not answer. */
  async port(node: string, port: number): Promise<PortState | undefined> {
    const answers = await this.#reachAnswers({ port }, [node]);
    return answers.get(node)?.answer.port ?? undefined;
  }

  /** The faults of a member's application; none if it runs none or does not answer. */
  async application(node: string): Promise<readonly ApplicationFault[]> {
    const faults: ApplicationFault[] = [];
    for (let round = 0; round < mostRounds; round += 1) {
      const answers = await this.#reachAnswers({ application: faults.length }, [node]);
      const report = answers.get(node)?.answer.application ?? undefined;
      if (report === undefined) break;
      faults.push(...report.faults);
      if (report.faults.length === 0 || faults.length >= report.count) break;
    }
    return faults;
  }

  /** What our own agent says of a topic; undefined if it does not. */
  async #tell<Name extends TopicName>(topic: Name, ask: Topics[Name]["ask"]) {
    // The agent serves one request of a connection after the other, and some take it seconds.
    const agent = await this.#connect?.().catch(ignoreFault);
    const answer = agent?.ask(topic, ask, patience).finally(() => agent.close());
    return answer?.catch(ignoreFault);
  }

  async #reachAnswers(question: ReachQuestion, names: readonly string[]): Promise<ReachAnswers> {
    const answers = new Map<string, TimedAnswer>();
    const asked = { ...queryTo(names, reachQuery), payload: JSON.stringify(question) };
    const askedAt = Date.now();
    await askMembers(this.#agent, asked, (given) => {
      const answer = given.kind === "response" ? readReachAnswer(given.payload) : undefined;
      if (answer !== undefined) answers.set(given.from, { answer, askedAt, heardAt: Date.now() });
    });
    return answers;
  }
}

/** Asks each member once for the faults of its application, and tells them once. */
export class Applications {
  readonly #peers: Pick<Peers, "application"> | undefined;
  readonly #asked = new Map<string, Promise<readonly ApplicationFault[]> | undefined>();
  readonly #told = new Set<string>();

  constructor(peers: Pick<Peers, "application"> | undefined) {
    this.#peers = peers;
  }

  async faultsOf(node: string): Promise<readonly ApplicationFault[]> {
    if (!this.#asked.has(node)) this.#asked.set(node, this.#peers?.application(node));
    return (await this.#asked.get(node)) ?? [];
  }

  /** Its faults, with remedies for that member's machine; none if they have been told already. */
  async tell(node: string): Promise<Found> {
    const faults = await this.faultsOf(node);
    if (this.#told.has(node)) return [];
    this.#told.add(node);
    return faults.flatMap(({ about, cause, found, remedy }) =>
      new Findings("application", `${node}: ${about}`).fail(found, {
        cause: cause ?? undefined,
        remedy: remedy.map((line) => (/^or[ ,]/.test(line) ? line : `on ${node}: ${line}`)),
      }),
    );
  }
}

function queryTo(nodes: readonly string[], name: string) {
  return { name, filterNodes: nodes, timeout: patience, awaited: nodes };
}

const reached = ["answers", "refused", "unreachable", "silent", "mute"] as const;
const listening = ["yes", "loopback", "no", "unknown"] as const;

/** Any program may have answered. */
function readReachAnswer(payload: Uint8Array): ReachAnswer | undefined {
  const { alive, now, ...rest } = parseObject(Buffer.from(payload).toString()) ?? {};
  if (typeof now !== "number" || typeof alive !== "number") return undefined;
  const application = readApplication(rest.application);
  return { now, alive, reach: readReach(rest.reach), port: readPortState(rest.port), application };
}

function readApplication(value: unknown): ApplicationReport | null {
  if (!isObject(value) || !Array.isArray(value.faults)) return null;
  const faults = value.faults.slice(0, 64).flatMap((one: unknown) => {
    if (!isObject(one) || typeof one.about !== "string" || typeof one.found !== "string") return [];
    const cause = typeof one.cause === "string" ? one.cause : null;
    const remedy = Array.isArray(one.remedy) ? one.remedy.slice(0, 8) : [];
    const lines = remedy.filter((line): line is string => typeof line === "string");
    return [{ about: one.about, found: one.found, cause, remedy: lines }];
  });
  return { count: Number(value.count) || 0, faults };
}

function readReach(value: unknown): Reach | null {
  if (!isObject(value) || typeof value.address !== "string") return null;
  const [tcp, udp] = [value.tcp, value.udp].map((given) => reached.find((one) => one === given));
  return tcp && udp ? { address: value.address, tcp, udp } : null;
}

function readPortState(value: unknown): PortState | null {
  if (!isObject(value)) return null;
  const listens = listening.find((one) => one === value.listens);
  const ports = Array.isArray(value.others) ? value.others.slice(0, 16) : [];
  const others = ports.filter((one): one is number => Number.isInteger(one));
  return listens ? { port: Number(value.port), listens, others } : null;
}
