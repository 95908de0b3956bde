import { Agent } from "../agent/agent.js";
import { configOf } from "../agent/config/config.js";
import { type Option, options, type Settings, type Values } from "../agent/config/settings.js";
import { readAgentFiles } from "../agent/disk/agent-files.js";
import { Logs } from "../agent/log/logs.js";
import { planAgent } from "../agent/preflight/plan.js";
import { asFault, OperatorError, withFallbackCode } from "../base/errors.js";
import { isCount, isObject, isTexts } from "../base/json-object.js";
import { suggest } from "../base/suggest.js";
import type { Warn } from "../base/trailing-data.js";
import type { AgentOptions } from "./agent-options.js";
import { isTextRecord } from "./arguments.js";
import type { ClusterEvent } from "./events.js";
import type { Life } from "./life.js";
import { callWithRpcCode, clusterEvent } from "./translation.js";

/** Settings that belong to a process of its own, beside those of `run`. */
const ofProcesses: ReadonlySet<keyof Settings> = new Set([
  ...(["configPaths", "role", "msgpackTimeFormat", "enableSyslog", "syslogFacility"] as const),
  ...(["leaveOnTerminate", "skipLeaveOnInterrupt"] as const),
]);

const renamed: Partial<Record<keyof Settings, string>> = { nodeName: "name", startJoin: "join" };

/** The setting that each option of a program is. */
const settings: ReadonlyMap<string, Option> = new Map(
  options
    .filter(({ field, ofRun }) => ofRun !== true && !ofProcesses.has(field))
    .map((option) => [renamed[option.field] ?? option.field, option]),
);

const isTime = (value: unknown): boolean => Number.isFinite(value) && Number(value) >= 0;

/** What a program has to give for a setting of each kind. */
const types: Record<Option["kind"], [wanted: string, fits: (value: unknown) => boolean]> = {
  text: ["a string", (value) => typeof value === "string"],
  integer: ["a whole number, not negative", isCount],
  duration: ["a time in milliseconds, not negative", isTime],
  limit: ["a time in milliseconds, not negative", isTime],
  switch: ["a boolean", (value) => typeof value === "boolean"],
  toggle: ["a boolean", (value) => typeof value === "boolean"],
  object: ["an object", isObject],
  list: ["a list of strings", isTexts],
  tags: ["an object of strings", isTextRecord],
};

/**
 * Starts an agent in this process, step by step as the command does, without what belongs to a
 * process: banner, signals, exit code. Rejects with {@link OperatorError}; nothing is left open then.
 */
export async function startEmbedded(
  options: AgentOptions,
  life: Life,
  tell: (event: ClusterEvent) => void,
): Promise<Agent> {
  const config = await loadingConfig(() => configOf(optionLayer(options)));
  const { settings } = config;
  const { log } = options;
  // A line comes indented and with its newline.
  const logs = new Logs(settings.logLevel, (text) => log?.(text.trim()));
  // Ignored keys or settings must not go unnoticed in a program that discards the log.
  const warn: Warn = (warning) => {
    if (log === undefined) process.emitWarning(warning.replace(/^Warning: /, ""), "GossipdWarning");
    else logs.of("agent").warn({}, warning);
  };
  logs.open();
  const plan = await loadingConfig(() => planAgent(config, warn));
  const files = await loadingConfig(() => readAgentFiles(settings, warn));
  for (const warning of config.warnings) logs.of("agent").warn({}, warning);
  for (const notice of plan.notices) logs.of("agent").info({}, notice);
  const exit = (_outcome: string, reason: string): void => void life.end(reason);
  const rpc = (options.rpcAddr ?? "") === "" ? {} : { rpcServed: () => {} };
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
    await agent.serve();
    const { contacted, failures } = (await agent.enter()) ?? {};
    if (contacted === 0)
      throw new OperatorError(`none could be joined: ${failures?.join("; ")}`, {
        code: "GOSSIPD_ERR_JOIN_FAILED",
      });
    // An RPC client may have made it leave meanwhile.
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
    throw withFallbackCode(asFault(thrown), "GOSSIPD_ERR_INVALID_CONFIG");
  }
}

/** The settings that a program gives. Throws {@link OperatorError} that names an option of a wrong type. */
function optionLayer({ log, ...given }: AgentOptions): Values {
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
  return values as Values;
}

/** Only numbers are shown: among the rest may be keys. */
function wrongOption(name: string, wanted: string, value: unknown): OperatorError {
  const found = typeof value === "number" ? `, not ${value}` : "";
  return new OperatorError(`the option ${JSON.stringify(name)} must be ${wanted}${found}`, {
    code: "GOSSIPD_ERR_INVALID_ARGUMENT",
  });
}
