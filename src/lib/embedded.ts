import { Agent } from "../agent/agent.js";
import { configFromValues } from "../agent/config/config.js";
import {
  options,
  type PartialSettings,
  type SettingOption,
  type Settings,
} from "../agent/config/settings.js";
import { readAgentFiles } from "../agent/disk/agent-files.js";
import { LogRouter } from "../agent/log/logs.js";
import { planAgent } from "../agent/preflight/plan.js";
import { asOperatorError, OperatorError, withFallbackCode } from "../base/errors.js";
import { isNonNegativeInteger, isObject, isStringArray } from "../base/json-object.js";
import { suggest } from "../base/suggest.js";
import type { Warn } from "../base/trailing-data.js";
import type { AgentOptions } from "./agent-options.js";
import { isTextRecord } from "./arguments.js";
import type { ClusterEvent } from "./events.js";
import type { Life } from "./life.js";
import { callWithRpcCode, clusterEvent } from "./translation.js";

/**
 * Settings that apply only to a standalone agent process. The settings of `gossipd run` are
 * excluded separately.
 */
const ofProcesses: ReadonlySet<keyof Settings> = new Set([
  ...(["configPaths", "role", "msgpackTimeFormat", "enableSyslog", "syslogFacility"] as const),
  ...(["leaveOnTerminate", "skipLeaveOnInterrupt"] as const),
]);

const renamed: Partial<Record<keyof Settings, string>> = { nodeName: "name", startJoin: "join" };

/** Maps each library option name to its setting. */
const settings: ReadonlyMap<string, SettingOption> = new Map(
  options
    .filter(({ field, runOnly }) => runOnly !== true && !ofProcesses.has(field))
    .map((option) => [renamed[option.field] ?? option.field, option]),
);

const isTime = (value: unknown): boolean => Number.isFinite(value) && Number(value) >= 0;

/** The expected type and its predicate for each kind of setting. */
const types: Record<SettingOption["kind"], [wanted: string, fits: (value: unknown) => boolean]> = {
  text: ["a string", (value) => typeof value === "string"],
  integer: ["a whole number, not negative", isNonNegativeInteger],
  duration: ["a time in milliseconds, not negative", isTime],
  limit: ["a time in milliseconds, not negative", isTime],
  switch: ["a boolean", (value) => typeof value === "boolean"],
  toggle: ["a boolean", (value) => typeof value === "boolean"],
  object: ["an object", isObject],
  list: ["a list of strings", isStringArray],
  tags: ["an object of strings", isTextRecord],
};

/**
 * Starts an agent in this process. Follows the same steps as `gossipd agent`, except for the
 * banner, signal handling and exit code. On failure, releases all resources and rejects with {@link
 * OperatorError}.
 */
export async function startEmbedded(
  options: AgentOptions,
  life: Life,
  tell: (event: ClusterEvent) => void,
): Promise<Agent> {
  const config = await loadingConfig(() => configFromValues(optionLayer(options)));
  const { settings } = config;
  const { log } = options;
  // Log lines arrive indented and newline-terminated.
  const logs = new LogRouter(settings.logLevel, (text) => log?.(text.trim()));
  // Fall back to a process warning so that ignored keys or settings are noticed even without a
  // `log` option.
  const warn: Warn = (warning) => {
    if (log === undefined) process.emitWarning(warning.replace(/^Warning: /, ""), "GossipdWarning");
    else logs.forComponent("agent").warn({}, warning);
  };
  logs.open();
  const plan = await loadingConfig(() => planAgent(config, warn));
  const files = await loadingConfig(() => readAgentFiles(settings, warn));
  for (const warning of config.warnings) logs.forComponent("agent").warn({}, warning);
  for (const notice of plan.notices) logs.forComponent("agent").info({}, notice);
  const exit = (_outcome: string, reason: string): void => void life.end(reason);
  const rpc = (options.rpcAddr ?? "") === "" ? {} : { onRpcListening: () => {} };
  const agent = await Agent.start({ plan, files, logs, title: "Gossipd", exit, ...rpc });
  try {
    life.begin(() => agent.stop());
    const answer = async (id: number, payload: Uint8Array): Promise<void> => {
      life.check();
      callWithRpcCode(() => agent.api.respond(id, payload));
    };
    agent.api.subscribe("*", (record) => {
      const event = clusterEvent(record, answer);
      if (event !== undefined) tell(event);
    });
    await agent.listen();
    const { contacted, failures } = (await agent.startAndJoin()) ?? {};
    if (contacted === 0)
      throw new OperatorError(`none could be joined: ${failures?.join("; ")}`, {
        code: "GOSSIPD_ERR_JOIN_FAILED",
      });
    // An RPC client may have told the agent to leave during the join.
    life.check();
    return agent;
  } catch (error) {
    await life.end("the start failed");
    throw error;
  }
}

/** Runs a step that validates settings. An error without a specific code is a configuration error. */
async function loadingConfig<Result>(step: () => Result | Promise<Result>): Promise<Result> {
  try {
    return await step();
  } catch (thrown) {
    throw withFallbackCode(asOperatorError(thrown), "GOSSIPD_ERR_INVALID_CONFIG");
  }
}

/**
 * Converts library options to a configuration layer. Throws {@link OperatorError} for an unknown
 * option or a value of the wrong type.
 */
function optionLayer({ log, ...given }: AgentOptions): PartialSettings {
  if (log !== undefined && typeof log !== "function") throw wrongOption("log", "a function", log);
  const values: Partial<Record<keyof Settings, unknown>> = {};
  for (const [name, value] of Object.entries(given)) {
    const option = settings.get(name);
    if (option === undefined) {
      const near = suggest(name, ["log", ...settings.keys()]);
      const hint = near === undefined ? "" : `, did you mean ${near}?`;
      throw new OperatorError(`there is no option ${JSON.stringify(name)}${hint}`, {
        code: "GOSSIPD_ERR_INVALID_ARGUMENT",
      });
    }
    if (value === undefined) continue;
    const [wanted, fits] = types[option.kind];
    if (!fits(value)) throw wrongOption(name, wanted, value);
    values[option.field] = option.kind === "tags" ? new Map(Object.entries(value)) : value;
  }
  return values as PartialSettings;
}

/** The message includes only numeric values, because any other value may be a secret key. */
function wrongOption(name: string, wanted: string, value: unknown): OperatorError {
  const found = typeof value === "number" ? `, not ${value}` : "";
  return new OperatorError(`the option ${JSON.stringify(name)} must be ${wanted}${found}`, {
    code: "GOSSIPD_ERR_INVALID_ARGUMENT",
  });
}
