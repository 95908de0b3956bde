import { lookup } from "node:dns/promises";
import { formatHostPort } from "../base/address.js";
import { asFault, OperatorError } from "../base/errors.js";
import type { Resolution } from "../observe/resolution.js";
import { within } from "../system/timers.js";
import {
  agentTarget,
  type Contact,
  defaultRpc,
  examineAgent,
  reachAgent,
} from "./agent-contact.js";
import { examineApplication, readPortTag } from "./application.js";
import { examineCluster } from "./cluster.js";
import type { Diagnosis, Examination, ExaminedPart, PlannedAgent } from "./examination.js";
import { type Finding, Findings, type Found, pathWord } from "./finding.js";
import { examineHandler, examineRuns, type HandlerSetup } from "./handlers.js";
import { examinePorts } from "./ports.js";
import { systemFolders } from "./programs.js";
import { proxyParts } from "./proxies.js";
import { examineSeeds } from "./seeds.js";
import { examineService } from "./service.js";
import { examineKeepalived } from "./shared-address.js";

/** Looks at everything that there is to be looked at. */
export async function examine(examination: Examination): Promise<Diagnosis> {
  const reached = await reachAgent(examination).catch(asFault);
  const contact = reached instanceof OperatorError ? undefined : reached;
  try {
    const parts: ExaminedPart[] = [
      ["the configuration", examineConfig(examination.plan)],
      ["the agent", examineAgent(examination, reached)],
      ...partsOf(examination, contact),
    ];
    const { cutOff, findings } = await gather(parts, examination.timeout);
    return { findings: findings.map((one) => addressed(one, examination)), cutOff };
  } finally {
    contact?.agent.close();
  }
}

const clientCommand =
  /gossipd (handlers(?: (?:log|rerun))?|lb (?:accept|resume|status)|members|join|keys|why|force-leave|ready|info)\b/g;

/** Remedies are there to be typed: what is for our agent says where that is, unless it is where all look. */
function addressed(finding: Finding, examination: Examination): Finding {
  const { host, port } = agentTarget(examination);
  if (host === defaultRpc.host && port === defaultRpc.port) return finding;
  const flag = `-rpc-addr=${formatHostPort(host, port)}`;
  const remedy = finding.remedy.map((line) =>
    line.startsWith("on ") ? line : line.replaceAll(clientCommand, `gossipd $1 ${flag}`),
  );
  return { ...finding, remedy };
}

/** What comes of the parts until the time is over. */
async function gather(parts: readonly ExaminedPart[], timeout: number): Promise<Diagnosis> {
  const findings: Finding[] = [];
  const open = new Set(parts);
  const all = parts.map(async (part) => {
    const [title, found] = part;
    // An agent that goes away meanwhile ends one part, not all.
    const failed = (thrown: unknown) =>
      new Findings("agent", title).fail(`could not be looked at: ${asFault(thrown).message}`);
    findings.push(...(await Promise.resolve(found).catch(failed)));
    open.delete(part);
  });
  await within(timeout, Promise.all(all));
  return { findings: [...findings], cutOff: [...open].map(([title]) => title) };
}

function* partsOf(examination: Examination, contact: Contact | undefined): Generator<ExaminedPart> {
  const { env, folder, keepalived, plan, services, tries } = examination;
  const { runs, setup } = contact ?? {};
  const ownPath = env.PATH ?? systemFolders;
  // The agent, if there is one, runs handlers and checkers.
  const place = { path: setup?.environment.PATH ?? ownPath, folder: setup?.folder ?? folder };
  const handlers = handlersOf(plan, contact);
  if (contact !== undefined) yield ["the application", examineOwnApplication(contact)];
  for (const command of services) {
    yield [`service ${command}`, examineService({ command, path: ownPath, folder, tries })];
  }
  for (const one of handlers) yield [`handler ${one.script}`, examineHandler(one, place)];
  yield ["runs of handlers", runs?.flatMap((one) => examineRuns(one, Date.now())) ?? []];
  if (contact === undefined && plan.isGiven) yield* portParts(plan);
  if (plan.seeds.length > 0) yield ["members to join", examineSeeds(plan.seeds, plan)];
  if (contact !== undefined) yield* clusterParts(contact);
  const variables = { ...env, ...setup?.environment };
  yield* proxyParts({ ...examination, ...place, contact, handlers, variables });
  if (keepalived !== undefined) yield ["keepalived", examineKeepalived(keepalived, place.path)];
}

/** Those of the running agent, or else those that it would have. */
function handlersOf(plan: PlannedAgent, contact: Contact | undefined): readonly HandlerSetup[] {
  if (contact?.setup) return contact.runs ?? plan.parseHandlers(contact.setup.handlers);
  const planned = plan.parseHandlers(plan.handlerTexts);
  if (planned.length > 0) return planned;
  const listed = contact?.stats.get("event_handlers") ?? [];
  return [...listed].map(([filter, script]) => ({ filters: [filter.replace(/:$/, "")], script }));
}

async function examineOwnApplication(contact: Contact): Promise<Found> {
  const { application: state, members, self, setup } = contact;
  if (state === undefined) return [];
  const portTag = readPortTag(members.find(({ name }) => name === self)?.tags.get("port"));
  return examineApplication({ state, path: setup?.environment.PATH ?? systemFolders, portTag });
}

function* portParts({ gossip, rpc = defaultRpc }: PlannedAgent): Generator<ExaminedPart> {
  if (gossip !== undefined && gossip.port !== 0) {
    const question = { ...gossip, what: "gossip", flag: "-bind", udp: true };
    yield ["ports of gossip", examinePorts(question)];
  }
  if (rpc.port !== 0) {
    yield ["port of the RPC", examinePorts({ ...rpc, what: "RPC", flag: "-rpc-addr", udp: false })];
  }
}

function* clusterParts(contact: Contact): Generator<ExaminedPart> {
  const { agent, self, setup } = contact;
  // No member reaches an agent that has lost its address: the network is not at fault then.
  const matters = ({ check }: Finding) => check !== "reach" || setup?.successor === undefined;
  yield ["the cluster", examineCluster(contact).then((found) => found.filter(matters))];
  if (setup === undefined) return;
  const asked = agent.askIfKnown("resolve", { name: `${self}.node` });
  yield ["names in DNS", asked.then(examineNames)];
}

function examineConfig({ faults, isGiven, warnings, withFlags }: PlannedAgent): Found {
  const findings = new Findings("config", "configuration of the agent");
  const show = withFlags("gossipd config show");
  for (const line of faults) findings.fail(line, { remedy: remedyOfConfig(line, show) });
  for (const line of warnings) findings.warn(line.replace(/^Warning: /, ""));
  if (isGiven || findings.hasFaults) return findings.orOk("is valid");
  return findings.skip("none was given: -config-file or flags of the agent");
}

/** A fault of a configuration says itself what would be right, and mostly where. */
function remedyOfConfig(line: string, show: string): readonly string[] {
  const key = /key|keyring/i.test(line) && /encrypt|keyring/i.test(line);
  const file = /\(file ([^,)]+)/.exec(line)?.[1] ?? /^(\S+\.json):/.exec(line)?.[1];
  return [
    ...(key ? ["a key that is one: gossipd keygen, the same on all members"] : []),
    file === undefined
      ? `correct it; where each value comes from: ${show}`
      : `correct it in ${file}, then: gossipd config check -config-file ${pathWord(file)}`,
  ];
}

/** The system's resolver, as programs ask it: a dot at the end keeps it from trying other domains. */
async function systemLookUp(name: string): Promise<readonly string[]> {
  return (await lookup(`${name}.`, { all: true })).map(({ address }) => address);
}

/**
 * Whether the programs of this machine find the members by DNS, if the agent answers it. `resolution` is what the
 * agent answers for its own member; undefined: it is too old to say.
 */
export async function examineNames(resolution?: Resolution, lookUp = systemLookUp): Promise<Found> {
  const { name = "", places: [place] = [], servers: [server] = [] } = resolution ?? {};
  // A member's name that is no host name cannot be looked up.
  if (server === undefined || place?.target !== name) return [];
  const findings = new Findings("names", "names of the members in DNS");
  const found = await lookUp(name).catch(() => undefined);
  if (found?.includes(place.ip)) return findings.ok(`programs on this machine find ${name}`);
  const domain = name.slice(name.lastIndexOf(".node.") + ".node.".length);
  const [host, port] = server.replace(/^0\.0\.0\.0:|^\[::\]:/, "127.0.0.1:").split(/:(?=\d+$)/);
  const what = found
    ? `find ${name} at ${found.join(", ")}, not at ${place.ip}`
    : `do not find ${name}`;
  return findings.warn(`programs on this machine ${what}`, {
    cause: `the agent answers at ${host}:${port}, but the system's resolver does not ask there for ${domain}`,
    remedy: [
      `systemd-resolved, under [Resolve]: DNS=${host}:${port}, Domains=~${domain}, DNSSEC=no`,
      `dnsmasq: server=/${domain}/${host}#${port} and rebind-domain-ok=/${domain}/`,
      "others: docs/dns.md, Wiring",
    ],
  });
}
