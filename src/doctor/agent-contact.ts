import { OperatorError } from "../base/errors.js";
import type { ApplicationState } from "../observe/application.js";
import type { HandlerState } from "../observe/handler-run.js";
import type { Setup } from "../observe/setup.js";
import type { TopicName, Topics } from "../observe/topics.js";
import type { RpcMember, Stats } from "../rpc/api.js";
import { RpcClient, UnknownTopicError } from "../rpc/client.js";
import type { Examination, PlannedAgent } from "./examination.js";
import { Findings, type Found } from "./finding.js";
import { Peers } from "./peers.js";

/** What the agent says, and what follows from it. */
export interface Known {
  readonly agent: RpcClient | undefined;
  /** Where it takes commands: `HOST:PORT`. */
  readonly where: string;
  /** What can be asked of others by it; undefined without it. */
  readonly peers: Peers | undefined;
  readonly self: string;
  readonly members: readonly RpcMember[];
  readonly stats: Stats;
  /** undefined: there is no agent, or it is one of Serf's. */
  readonly setup: Setup | undefined;
  readonly runs: readonly HandlerState[] | undefined;
  /** What the agent runs. */
  readonly application: ApplicationState | undefined;
}

const nothingKnown: Known = {
  agent: undefined,
  where: "",
  peers: undefined,
  self: "",
  members: [],
  stats: new Map(),
  setup: undefined,
  runs: undefined,
  application: undefined,
};

export interface Reaching {
  readonly known: Known;
  readonly findings: Found;
}

export const defaultRpc = { host: "127.0.0.1", port: 7_373 };

export function agentTarget({ env, plan }: Examination): { host: string; port: number } {
  return plan.rpc ?? targetOf(env.SERF_RPC_ADDR) ?? defaultRpc;
}

export async function reachAgent(examination: Examination): Promise<Reaching> {
  const { env, plan, proxyConfigs, services } = examination;
  const target = agentTarget(examination);
  // An operator who asks for services alone may well have no agent.
  const isOptional = plan.isGiven || (services.length > 0 && proxyConfigs.length === 0);
  const where = `${target.host}:${target.port}`;
  const findings = new Findings("agent", `agent at ${where}`);
  const authKey = plan.rpcAuth ?? env.SERF_RPC_AUTH ?? "";
  const connect = (): Promise<RpcClient> => RpcClient.connect({ ...target, authKey });
  let agent: RpcClient;
  try {
    agent = await connect();
  } catch (thrown) {
    if (!(thrown instanceof OperatorError)) throw thrown;
    explainUnreached(thrown.message, isOptional ? plan : undefined, findings);
    return { known: nothingKnown, findings: findings.all };
  }
  try {
    const [members, stats] = await Promise.all([agent.members(), agent.stats()]);
    const setup = await setupOf(connect);
    // An agent of Serf's takes what follows a command that it does not know for another one.
    const runs =
      setup === undefined ? undefined : (await askIfKnown(agent, "handlers", {}))?.handlers;
    const own = setup === undefined ? undefined : await askIfKnown(agent, "application", {});
    const self = stats.get("agent")?.get("name") ?? "";
    findings.ok(
      `it runs, as member ${self}${setup === undefined ? " (one of Serf's, or an older gossipd)" : ""}`,
    );
    const application = own?.application ?? undefined;
    const peers = new Peers(agent, self, setup === undefined ? undefined : connect);
    const known = { agent, where, peers, self, members, stats, setup, runs, application };
    return {
      known,
      findings: [
        ...findings.all,
        ...openFindings(plan, setup),
        ...healthFindings(known),
        ...addressFindings(setup),
        ...changedFindings(plan, setup),
      ],
    };
  } catch (thrown) {
    agent.close();
    if (!(thrown instanceof OperatorError)) throw thrown;
    explainUnreached(thrown.message, isOptional ? plan : undefined, findings);
    return { known: nothingKnown, findings: findings.all };
  }
}

/** `plan` is that of an agent that need not run yet. */
function explainUnreached(
  message: string,
  plan: PlannedAgent | undefined,
  findings: Findings,
): void {
  if (/auth/i.test(message)) {
    findings.fail(`it refuses us: ${message}`, {
      cause: "it was started with rpc_auth",
      remedy: "give its token: -rpc-auth TOKEN, or SERF_RPC_AUTH",
    });
  } else if (plan !== undefined) {
    findings.warn(`it is not running: ${message}`, {
      remedy: `start it: ${plan.withFlags("gossipd agent")}`,
    });
  } else {
    findings.fail(`it is not running: ${message}`, {
      cause: "without an agent nobody hears of joins and failures, and no handler is run",
      remedy:
        "gossipd agent -config-file FILE, or say where it takes commands: -rpc-addr HOST:PORT",
    });
  }
}

/** Asked on a connection of its own, since one with an agent of Serf's is of no use afterwards. */
async function setupOf(connect: () => Promise<RpcClient>): Promise<Setup | undefined> {
  const agent = await connect();
  try {
    return await askIfKnown(agent, "setup", {});
  } finally {
    agent.close();
  }
}

/** undefined: it is an agent of Serf's, or an older one. */
export async function askIfKnown<Name extends TopicName>(
  agent: RpcClient,
  topic: Name,
  ask: Topics[Name]["ask"],
): Promise<Topics[Name]["answer"] | undefined> {
  try {
    return await agent.ask(topic, ask);
  } catch (thrown) {
    const isOlder = thrown instanceof OperatorError && /knows no topic/.test(thrown.message);
    if (!(thrown instanceof UnknownTopicError) && !isOlder) throw thrown;
    return undefined;
  }
}

function targetOf(address: string | undefined): { host: string; port: number } | undefined {
  const [, v6, host, port] = /^(?:\[([^\]]+)\]|([^:]*)):(\d+)$/.exec(address ?? "") ?? [];
  return port === undefined ? undefined : { host: v6 ?? (host || "127.0.0.1"), port: Number(port) };
}

/** A configuration that is given says so itself. */
function openFindings({ isGiven }: PlannedAgent, setup: Setup | undefined): Found {
  const findings = new Findings("agent", "commands to the agent");
  if (!isGiven && setup?.isRpcOpen === true) {
    findings.warn("other machines command it without a token", {
      cause: "rpc_addr is not on loopback, and there is no rpc_auth",
      remedy: "set rpc_auth, or -rpc-addr=127.0.0.1:7373, and start the agent again",
    });
  }
  return findings.all;
}

function healthFindings({ stats }: Known): Found {
  const findings = new Findings("agent", "health of the agent");
  const score = Number(stats.get("serf")?.get("health_score") ?? 0);
  if (score === 0) findings.ok("it hears from the others in time");
  else {
    findings.warn(`it trusts itself less (score ${score} of 8): answers to its pings come late`, {
      cause: "the machine or its network is overloaded, or the process was paused",
      remedy: "gossipd info, and: top",
    });
  }
  return findings.all;
}

/** The operator who gave the agent an address has to give it the next one. */
function addressFindings(setup: Setup | undefined): Found {
  if (setup?.successor === undefined) return [];
  const { advertised, successor } = setup;
  const findings = new Findings("agent", "address of the agent");
  const found = `others look for it at ${advertised}, which its host does not have any more`;
  return findings.fail(found, {
    cause: `the host has another address, ${successor}, and the agent was started with the old one`,
    remedy: [
      `start it again with ${successor} in -bind or -advertise`,
      "or without an address: then it follows that of the host",
    ],
  });
}

/** The files may say something else by now than what the agent was started with. */
function changedFindings(plan: PlannedAgent, setup: Setup | undefined): Found {
  if (!plan.isGiven || setup === undefined || plan.handlerTexts.length === 0) return [];
  const findings = new Findings("restart", "handlers of the running agent");
  const running = new Set(setup.handlers);
  const missing = plan.handlerTexts.filter((text) => !running.has(text));
  if (missing.length === 0) findings.ok("are those of the configuration");
  else {
    findings.fail(`it runs without: ${missing.join("; ")}`, {
      cause: "the configuration was changed after its start",
      remedy: `kill -HUP ${setup.pid}`,
    });
  }
  return findings.all;
}
