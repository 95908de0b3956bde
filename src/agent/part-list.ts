import { OperatorError } from "../base/errors.js";
import { stateTag } from "../base/member.js";
import { whyQuery } from "../observe/why/account.js";
import type { RpcApi } from "../rpc/api.js";
import { RpcServer } from "../rpc/server.js";
import { answerAboutHandlers } from "./api/handler-topics.js";
import { httpService } from "./api/http-service.js";
import { rpcListener } from "./api/rpc-listener.js";
import type { AgentContext } from "./context.js";
import { MetricPoll } from "./metrics/metric-poll.js";
import { pathCheck } from "./net/path-check.js";
import type { AgentPart } from "./part.js";
import { answerDoctor } from "./queries/doctor-answers.js";
import { answerViews } from "./queries/view-answers.js";
import { answerWhy } from "./queries/why-answers.js";
import { healthFile } from "./services/health-file.js";
import { Standing } from "./status/standing.js";

/** Creates the agent's components in start order. They are stopped in reverse order. */
export function partsOf(
  context: AgentContext,
  api: RpcApi,
  isLeaving: () => boolean,
): readonly AgentPart[] {
  const { address, balancing, driver, hub, metrics, plan, rpcServed, serf } = context;
  const rpc = new RpcServer(api, {
    authKey: plan.config.settings.rpcAuth,
    log: context.logs.of("agent.ipc"),
    limits: { connections: plan.connections.rpc },
    onLeft: () => context.exit("left", "left the cluster as an RPC client asked"),
  });
  const standing = new Standing(context);
  const handlerStates = answerAboutHandlers(context.topics, context);
  offerAnswers(context, standing);
  const health = healthFile(process.env, context.served, () => {
    const { name, tags } = serf.local;
    return { name, state: tags.get(stateTag) ?? "", self: standing.info() };
  });
  return [
    { stop: () => metrics.close() },
    new MetricPoll({ serf, rpc: rpc.counters, metrics }),
    { stop: () => context.snapshot?.file?.close() },
    // Open the load balancer before gossip starts, so that an invalid configuration fails before
    // peers learn of this member.
    { begin: () => balancing.open(plan.lb) },
    { begin: () => driver.start(), stop: () => driver.stop() },
    standing,
    pathCheck(context),
    context.arrival,
    ...(rpcServed === undefined ? [] : [rpcListener(context, rpc), { serve: rpcServed }]),
    httpService({ ...context, api, rpc, standing, handlerStates, isLeaving }),
    context.names,
    ...[health, context.memory].filter((part) => part !== undefined),
    // Listed after the listeners, so that running handlers can still query the agent during
    // shutdown.
    { changed: () => hub.onMembersChanged(), stop: () => hub.stop() },
    {
      begin: () => balancing.start(),
      changed: () => balancing.noteChange(),
      leaving: () => void balancing.stop(),
      stop: () => balancing.stop(),
    },
    { begin: () => address.begin(), leaving: () => address.stop() },
    context.network,
  ];
}

/** Registers the topics and peer queries that gossipd offers in addition to Serf's API. */
function offerAnswers(context: AgentContext, standing: Standing): void {
  const { chronicle, companion, files, live, names, peers, serf, topics } = context;
  const { nodeName: self, queryResponseSizeLimit: responseLimit } = live.settings;
  topics.on("members", (ask) => ({ members: standing.infos.matching(ask) }));
  topics.on("self", () => standing.info());
  topics.on("resolve", ({ name }) => {
    if (typeof name !== "string") throw new OperatorError("name is no name");
    return names.resolve(name, live.settings);
  });
  answerViews(context, serf, responseLimit);
  answerDoctor(context, {
    members: () => serf.members(),
    keyring: files.keyring,
    setup: () => standing.setup(),
    application: () => companion?.state,
    self,
    responseLimit,
  });
  const witness = { chronicle, wallClock: Date.now, self, responseLimit };
  peers.set(whyQuery, (payload, from) => answerWhy(witness, payload, from));
}
