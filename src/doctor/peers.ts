import { ignoreOperatorError } from "../base/errors.js";
import { isObject, parseObject } from "../base/json-object.js";
import { parseStatusResponses, type StatusResponse } from "../lb/questions.js";
import {
  type PortState,
  type Reachability,
  type ReachRequest,
  type ReachResponse,
  reachQuery,
} from "../observe/reach.js";
import type { ApplicationProblem, ApplicationReport } from "../observe/setup.js";
import type { TopicName, Topics } from "../observe/topics.js";
import { collectResponses, queryMembers } from "../rpc/ask-members.js";
import type { RpcClient } from "../rpc/client.js";
import { Findings, type Found } from "./finding.js";

/** A response, with the local times at which the query was sent and the response was received. */
interface TimedAnswer {
  readonly answer: ReachResponse;
  readonly askedAt: number;
  readonly heardAt: number;
}

export type ReachAnswers = ReadonlyMap<string, TimedAnswer>;

/** Time allowed for a member to probe an address and respond. */
const patience = 3_000;

/**
 * Maximum number of queries for one member's application problems. Each response holds only a few.
 */
const mostRounds = 8;

/** Queries other members, through the local agent, for facts that only they can observe. */
export class Peers {
  readonly #agent: RpcClient;
  readonly #self: string;
  readonly #connect: (() => Promise<RpcClient>) | undefined;

  /**
   * `connect` opens an additional RPC connection. It is undefined for a Serf agent, which lacks the
   * commands that need one.
   */
  constructor(agent: RpcClient, self: string, connect: (() => Promise<RpcClient>) | undefined) {
    this.#agent = agent;
    this.#self = self;
    this.#connect = connect;
  }

  /** Has the local agent probe a member over TCP and UDP. Returns undefined if the agent cannot. */
  async reach(node: string): Promise<Reachability | undefined> {
    return (await this.#tell("reach", { node }))?.reach ?? undefined;
  }

  /**
   * Returns the address from which a member was last seen, if it differs from its advertised
   * address.
   */
  async seenAt(node: string): Promise<string | undefined> {
    const { entries = [] } = (await this.#tell("chronicle", { node })) ?? {};
    // Ignore events from before the member last joined or changed address.
    const came = entries.findLastIndex(
      ({ deed }) => deed.kind === "appeared" || deed.kind === "moved",
    );
    const deeds = entries.slice(came + 1).map(({ deed }) => deed);
    return deeds.findLast((deed) => deed.kind === "strayed")?.seen;
  }

  /** Returns the status of the local agent's balancers. The agent must manage at least one. */
  async balancers(): Promise<readonly StatusResponse[]> {
    const answers = await collectResponses(this.#agent, queryTo([this.#self], "lb-status"));
    return [...answers.values()].flatMap(parseStatusResponses);
  }

  /** Returns the members that do not ack a ping query. */
  async silent(names: readonly string[]): Promise<readonly string[]> {
    const heard = new Set<string>();
    const ping = { name: "_serf_ping", timeout: patience, awaited: names };
    await queryMembers(this.#agent, ping, ({ from }) => heard.add(from));
    return names.filter((name) => !heard.has(name));
  }

  /** Asks the named members to probe the local agent. Serf agents do not respond. */
  howWeAreReached(names: readonly string[]): Promise<ReachAnswers> {
    return this.#reachAnswers({ node: this.#self }, names);
  }

  /**
   * Asks a member whether one of its ports has a listener. Returns undefined if it does not
   * respond.
   */
  async port(node: string, port: number): Promise<PortState | undefined> {
    const answers = await this.#reachAnswers({ port }, [node]);
    return answers.get(node)?.answer.port ?? undefined;
  }

  /**
   * Returns the problems with a member's supervised application, or none if it has no application
   * or does not respond.
   */
  async application(node: string): Promise<readonly ApplicationProblem[]> {
    const faults: ApplicationProblem[] = [];
    for (let round = 0; round < mostRounds; round += 1) {
      const answers = await this.#reachAnswers({ application: faults.length }, [node]);
      const report = answers.get(node)?.answer.application ?? undefined;
      if (report === undefined) break;
      faults.push(...report.faults);
      if (report.faults.length === 0 || faults.length >= report.count) break;
    }
    return faults;
  }

  /** Sends a topic request to the local agent. Returns undefined if it fails or is unsupported. */
  async #tell<Name extends TopicName>(topic: Name, ask: Topics[Name]["ask"]) {
    // Use a separate connection, because the agent handles the requests on one connection serially
    // and some take seconds.
    const agent = await this.#connect?.().catch(ignoreOperatorError);
    const answer = agent?.ask(topic, ask, patience).finally(() => agent.close());
    return answer?.catch(ignoreOperatorError);
  }

  async #reachAnswers(question: ReachRequest, names: readonly string[]): Promise<ReachAnswers> {
    const answers = new Map<string, TimedAnswer>();
    const asked = { ...queryTo(names, reachQuery), payload: JSON.stringify(question) };
    const askedAt = Date.now();
    await queryMembers(this.#agent, asked, (given) => {
      const answer = given.kind === "response" ? readReachAnswer(given.payload) : undefined;
      if (answer !== undefined) answers.set(given.from, { answer, askedAt, heardAt: Date.now() });
    });
    return answers;
  }
}

/** Fetches each member's application problems at most once, and reports them at most once. */
export class Applications {
  readonly #peers: Pick<Peers, "application"> | undefined;
  readonly #asked = new Map<string, Promise<readonly ApplicationProblem[]> | undefined>();
  readonly #told = new Set<string>();

  constructor(peers: Pick<Peers, "application"> | undefined) {
    this.#peers = peers;
  }

  async faultsOf(node: string): Promise<readonly ApplicationProblem[]> {
    if (!this.#asked.has(node)) this.#asked.set(node, this.#peers?.application(node));
    return (await this.#asked.get(node)) ?? [];
  }

  /**
   * Returns the member's problems as findings, with remedies to run on that member. Returns none if
   * they were already reported.
   */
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

/** Validates every field, because any query handler on the member could have sent the response. */
function readReachAnswer(payload: Uint8Array): ReachResponse | undefined {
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

function readReach(value: unknown): Reachability | null {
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
