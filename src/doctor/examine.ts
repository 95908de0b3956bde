import { formatHostPort } from "../base/address.js";
import { asOperatorError, OperatorError } from "../base/errors.js";
import { resolvesWithin } from "../system/timers.js";
import { type Contact, examineAgent, reachAgent } from "./agent-contact.js";
import { examineApplication } from "./application.js";
import { examineCluster } from "./cluster.js";
import {
  type ConfigProblem,
  type Diagnosis,
  defaultRpc,
  type Examination,
  type ExaminedPart,
  type PlannedAgent,
} from "./examination.js";
import { type Finding, Findings, type Found, pathWord } from "./finding.js";
import { examineHandler, examineRuns, type HandlerSetup } from "./handlers.js";
import { examineNames } from "./names.js";
import { examinePorts } from "./ports.js";
import { systemFolders } from "./programs.js";
import { proxyParts } from "./proxies.js";
import { examineSeeds } from "./seeds.js";
import { examineService } from "./service.js";
import { examineKeepalived } from "./shared-address.js";

/** Runs all applicable checks concurrently and collects their findings. */
export async function examine(examination: Examination): Promise<Diagnosis> {
  const reached =
    examination.wrongAddress ?? (await reachAgent(examination).catch(asOperatorError));
  const contact = reached instanceof OperatorError ? undefined : reached;
  try {
    const parts: ExaminedPart[] = [
      ["the configuration", examineConfig(examination.plan)],
      ["the agent", examineAgent(examination, reached)],
      ...examinedParts(examination, contact),
    ];
    const { cutOff, findings } = await gather(parts, examination.timeout);
    return { findings: findings.map((one) => addressed(one, examination)), cutOff };
  } finally {
    contact?.agent.close();
  }
}

const clientCommand =
  /gossipd (handlers(?: (?:log|rerun))?|lb (?:accept|resume|status)|members|join|keys|why|force-leave|ready|info)\b/g;

/**
 * Adds `-rpc-addr` to the commands in a remedy if the agent is not at the default address, so that
 * they can be pasted as is.
 */
function addressed(finding: Finding, { target: { host, port } }: Examination): Finding {
  if (host === defaultRpc.host && port === defaultRpc.port) return finding;
  const flag = `-rpc-addr=${formatHostPort(host, port)}`;
  const remedy = finding.remedy.map((line) =>
    line.startsWith("on ") ? line : line.replaceAll(clientCommand, `gossipd $1 ${flag}`),
  );
  return { ...finding, remedy };
}

/** Collects the findings of the tasks that finish within `timeout`. */
async function gather(parts: readonly ExaminedPart[], timeout: number): Promise<Diagnosis> {
  const findings: Finding[] = [];
  const open = new Set(parts);
  const all = parts.map(async (part) => {
    const [title, found] = part;
    // If the agent disappears during the run, fail only this task.
    const failed = (thrown: unknown) =>
      new Findings("agent", title).fail(
        `could not be looked at: ${asOperatorError(thrown).message}`,
      );
    findings.push(...(await Promise.resolve(found).catch(failed)));
    open.delete(part);
  });
  await resolvesWithin(timeout, Promise.all(all));
  return { findings: [...findings], cutOff: [...open].map(([title]) => title) };
}

function* examinedParts(examination: Examination, contact?: Contact): Generator<ExaminedPart> {
  const { env, folder, keepalived, plan, services, tries } = examination;
  const { application, members, runs, self, setup } = contact ?? {};
  const ownPath = env.PATH ?? systemFolders;
  // Prefer the running agent's PATH and working directory, because it runs the handlers and config
  // validators.
  const place = { path: setup?.environment.PATH ?? ownPath, folder: setup?.folder ?? folder };
  const handlers = handlersOf(plan, contact);
  if (application !== undefined) {
    const portTag = members?.find(({ name }) => name === self)?.tags.get("port");
    const path = setup?.environment.PATH ?? systemFolders;
    yield ["the application", examineApplication(application, path, portTag)];
  }
  for (const command of services) {
    yield [`service ${command}`, examineService(command, { path: ownPath, folder }, tries)];
  }
  for (const one of handlers) yield [`handler ${one.script}`, examineHandler(one, place)];
  yield ["runs of handlers", runs?.flatMap((one) => examineRuns(one, Date.now())) ?? []];
  if (contact === undefined && plan.isGiven) {
    if (plan.gossip !== undefined) yield ["ports of gossip", examinePorts("gossip", plan.gossip)];
    yield ["port of the RPC", examinePorts("RPC", plan.rpc ?? defaultRpc)];
  }
  if (plan.seeds.length > 0) yield ["members to join", examineSeeds(plan.seeds, plan)];
  if (contact !== undefined) yield* clusterParts(contact);
  const variables = { ...env, ...setup?.environment };
  yield* proxyParts({ ...examination, ...place, contact, handlers, variables });
  if (keepalived !== undefined) yield ["keepalived", examineKeepalived(keepalived, place.path)];
}

/** Returns the handlers of the running agent, or else the configured handlers. */
function handlersOf(plan: PlannedAgent, contact: Contact | undefined): readonly HandlerSetup[] {
  if (contact?.setup) return contact.runs ?? plan.parseHandlers(contact.setup.handlers);
  const planned = plan.parseHandlers(plan.handlerTexts);
  if (planned.length > 0) return planned;
  const listed = contact?.stats.get("event_handlers") ?? [];
  return [...listed].map(([filter, script]) => ({ filters: [filter.replace(/:$/, "")], script }));
}

function* clusterParts(contact: Contact): Generator<ExaminedPart> {
  const { agent, self, setup } = contact;
  // An agent whose host has changed address is unreachable anyway, so do not blame the network.
  const matters = ({ check }: Finding) => check !== "reach" || setup?.successor === undefined;
  yield ["the cluster", examineCluster(contact).then((found) => found.filter(matters))];
  if (setup === undefined) return;
  const asked = agent.askIfSupported("resolve", { name: `${self}.node` });
  yield ["names in DNS", asked.then(examineNames)];
}

function examineConfig({ faults, isGiven, warnings, withFlags }: PlannedAgent): Found {
  const findings = new Findings("config", "configuration of the agent");
  const show = withFlags("gossipd config show");
  for (const problem of faults) {
    findings.fail(problem.line, { remedy: remedyOfConfig(problem, show) });
  }
  for (const line of warnings) findings.warn(line.replace(/^Warning: /, ""));
  if (isGiven || findings.hasFaults) return findings.orOk("is valid");
  return findings.skip("none was given: -config-file or flags of the agent");
}

/**
 * Configuration errors already state the expected value, so the remedy only points to the source.
 */
function remedyOfConfig({ file, isKeyError }: ConfigProblem, show: string): readonly string[] {
  return [
    ...(isKeyError ? ["a key that is one: gossipd keygen, the same on all members"] : []),
    file === undefined
      ? `correct it; where each value comes from: ${show}`
      : `correct it in ${file}, then: gossipd config check -config-file ${pathWord(file)}`,
  ];
}
