import { formatHostPort } from "../base/cluster/address.ts";
import { runsBalancer } from "../base/cluster/member.ts";
import { groupBy } from "../base/collections.ts";
import { asOperatorErrorOrRethrow, OperatorError } from "../base/errors.ts";
import { resolvesWithin } from "../system/timers.ts";
import { createProxyCheckGroups } from "./balancer/check-groups.ts";
import { fetchTrafficHeadlines } from "./balancer/traffic.ts";
import { checkKeepalived } from "./balancer/virtual-ip.ts";
import {
  type AgentConnection,
  checkAgent,
  openAgentConnection,
} from "./cluster/agent-connection.ts";
import { checkDnsResolution } from "./cluster/dns.ts";
import { checkCluster } from "./cluster/membership.ts";
import { checkAgentSeeds, checkSeeds } from "./cluster/seeds.ts";
import { type Finding, FindingCollector, quotePath, withRpcAddress } from "./finding.ts";
import { type ConfiguredHandler, checkHandler, checkHandlerRuns } from "./handlers/handlers.ts";
import { checkPortsAvailable } from "./host/ports.ts";
import { systemSearchPath } from "./host/programs.ts";
import {
  type AgentConfigSummary,
  type ConfigProblem,
  type DoctorCheckGroup,
  type DoctorOptions,
  type DoctorReport,
  defaultRpcAddress,
} from "./options.ts";
import { checkServiceCanStart } from "./startup/agent-start.ts";
import { checkApplication, dropForeignPid } from "./startup/application.ts";
import { checkSeparateReadiness, reportMissingChecks } from "./startup/readiness.ts";

/** Runs all applicable checks concurrently and collects their findings. */
export async function runDoctorChecks(options: DoctorOptions): Promise<DoctorReport> {
  const connectResult =
    options.addressError ?? (await openAgentConnection(options).catch(asOperatorErrorOrRethrow));
  const connection = connectResult instanceof OperatorError ? undefined : connectResult;
  try {
    const headlines = await fetchTrafficHeadlines(connection);
    const tasks: DoctorCheckGroup[] = [
      [
        "agent configuration",
        checkAgentConfig(options.agentConfig, connection?.setup?.configWarnings),
      ],
      ["agent", checkAgent(options, connectResult)],
      ...createCheckTasks(options, connection),
    ];
    const { cutOff, findings } = await collectFindings(tasks, options.timeout);
    const { host, port } = options.target;
    if (host === defaultRpcAddress.host && port === defaultRpcAddress.port)
      return { headlines, findings, cutOff };
    const rpcAddress = formatHostPort(host, port);
    return {
      headlines,
      findings: findings.map((finding) => withRpcAddress(finding, rpcAddress)),
      cutOff,
    };
  } finally {
    connection?.agent.close();
  }
}

/** Collects the findings of the tasks that finish within `timeout`. */
async function collectFindings(
  tasks: readonly DoctorCheckGroup[],
  timeout: number,
): Promise<DoctorReport> {
  const findings: Finding[] = [];
  const pending = new Set(tasks);
  const completions = tasks.map(async (task) => {
    const [title, result] = task;
    // If the agent disappears during the run, fail only this task.
    const reportError = (error: unknown) =>
      new FindingCollector("agent", title).fail(
        `check failed: ${asOperatorErrorOrRethrow(error).message}`,
      );
    findings.push(...(await Promise.resolve(result).catch(reportError)));
    pending.delete(task);
  });
  await resolvesWithin(timeout, Promise.all(completions));
  return {
    findings: dropRepeatedDiagnoses(findings),
    cutOff: [...pending].map(([title]) => title),
  };
}

/** The checks of a pool and of its proxy can both report an application. The worse result counts. */
function dropRepeatedDiagnoses(findings: readonly Finding[]): readonly Finding[] {
  const groups = groupBy(findings, (it) =>
    it.check === "application" ? `${it.about} ${it.found}` : it,
  );
  return [...groups.values()].map((all) => all.find(({ result }) => result === "fail") ?? all[0]);
}

function* createCheckTasks(
  options: DoctorOptions,
  connection?: AgentConnection,
): Generator<DoctorCheckGroup> {
  const { env, cwd, keepalived, agentConfig, services, startServices } = options;
  const { application, members, handlerStates, readiness, self, setup } = connection ?? {};
  const ownPath = env.PATH ?? systemSearchPath;
  // Prefer the running agent's PATH and working directory, because it runs the handlers and config
  // validators.
  const commandEnv = { path: setup?.environment.PATH ?? ownPath, cwd: setup?.folder ?? cwd };
  const handlers = resolveHandlers(agentConfig, connection);
  const member = members?.find(({ name }) => name === self);
  if (application !== undefined && setup !== undefined) {
    const path = setup.environment.PATH ?? systemSearchPath;
    const status = dropForeignPid(application, setup);
    yield ["application", status.then((state) => checkApplication(state, path, member))];
  } else if (readiness !== undefined) yield ["application", checkSeparateReadiness(readiness)];
  else if (setup !== undefined)
    yield ["application", reportMissingChecks(member !== undefined && runsBalancer(member.tags))];
  for (const command of services) {
    yield [
      `service ${command}`,
      checkServiceCanStart(command, { path: ownPath, cwd }, startServices),
    ];
  }
  for (const handler of handlers)
    yield [`handler ${handler.script}`, checkHandler(handler, commandEnv)];
  yield [
    "handler runs",
    handlerStates?.flatMap((state) => checkHandlerRuns(state, Date.now())) ?? [],
  ];
  if (connection === undefined && agentConfig.isConfigured) {
    if (agentConfig.gossip !== undefined)
      yield ["gossip ports", checkPortsAvailable("gossip", agentConfig.gossip)];
    yield ["RPC port", checkPortsAvailable("RPC", agentConfig.rpc ?? defaultRpcAddress)];
  }
  if (agentConfig.seeds.length > 0) yield ["seeds", checkConfiguredSeeds(agentConfig)];
  else if (connection?.seeds.length) yield ["seeds", checkAgentSeeds(connection)];
  if (connection !== undefined) yield* createClusterTasks(connection);
  const variables = { ...env, ...setup?.environment };
  yield* createProxyCheckGroups({
    ...options,
    ...commandEnv,
    connection,
    handlers,
    handlerEnv: variables,
  });
  if (keepalived !== undefined) yield ["keepalived", checkKeepalived(keepalived, ownPath)];
}

async function checkConfiguredSeeds(config: AgentConfigSummary): Promise<readonly Finding[]> {
  const { encrypted, gossip } = config;
  const bound = gossip && formatHostPort(gossip.host, gossip.port);
  return checkSeeds(await config.probeSeeds(), { encrypted, bound });
}

/** Returns the handlers of the running agent, or else the configured handlers. */
function resolveHandlers(
  agentConfig: AgentConfigSummary,
  connection: AgentConnection | undefined,
): readonly ConfiguredHandler[] {
  if (connection?.setup)
    return connection.handlerStates ?? agentConfig.parseHandlers(connection.setup.handlers);
  const configured = agentConfig.parseHandlers(agentConfig.handlerSpecs);
  if (configured.length > 0) return configured;
  const listed = connection?.stats.get("event_handlers") ?? [];
  return [...listed].map(([filter, script]) => ({ filters: [filter.replace(/:$/, "")], script }));
}

function* createClusterTasks(connection: AgentConnection): Generator<DoctorCheckGroup> {
  const { agent, self, setup } = connection;
  // If the host's address has changed, that already explains why the agent is unreachable, so drop
  // the reachability findings, which would wrongly blame the network.
  const isRelevant = ({ check }: Finding) => check !== "reach" || setup?.successor === undefined;
  yield ["cluster", checkCluster(connection).then((findings) => findings.filter(isRelevant))];
  if (setup === undefined) return;
  const resolution = agent.askIfSupported("resolve", { name: `${self}.node` });
  yield ["DNS resolution", resolution.then(checkDnsResolution)];
}

/** Reports the problems of the given configuration and of the one that the running agent loaded. */
function checkAgentConfig(
  { errors, isConfigured, warnings, appendConfigFlags }: AgentConfigSummary,
  agentWarnings: readonly string[] = [],
): readonly Finding[] {
  const findings = new FindingCollector("config", "agent configuration");
  const show = appendConfigFlags("gossipd config show");
  for (const problem of errors) {
    findings.fail(problem.line, { remedy: suggestConfigRemedy(problem, show) });
  }
  for (const line of new Set([...warnings, ...agentWarnings]))
    findings.warn(line.replace(/^Warning: /, ""));
  if (isConfigured || findings.hasProblems) return findings.okIfNoProblems("valid");
  return findings.skip("not checked (pass -config-file or agent flags to check it)");
}

/**
 * Returns the remedy for a configuration error. The error already states the expected value, so the
 * remedy points to where the value is set.
 */
function suggestConfigRemedy(
  { file, isKeyError }: ConfigProblem,
  showCommand: string,
): readonly string[] {
  return [
    ...(isKeyError
      ? ["generate a valid key with gossipd keygen, and use the same key on all members"]
      : []),
    file === undefined
      ? `correct the value; to see where it is set, run: ${showCommand}`
      : `correct the value in ${file}, then run: gossipd config check -config-file ${quotePath(file)}`,
  ];
}
