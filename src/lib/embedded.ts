import { Agent } from "../agent/agent.js";
import { configOf } from "../agent/config/config.js";
import { planAgent } from "../agent/config/plan.js";
import { type Option, options, type Settings, type Values } from "../agent/config/settings.js";
import { readAgentFiles } from "../agent/disk/agent-files.js";
import { Logs } from "../agent/log/logs.js";
import { OperatorError } from "../base/errors.js";
import { isObject } from "../base/json-object.js";
import { suggest } from "../base/suggest.js";
import type { AgentOptions } from "./agent-options.js";
import { isTextRecord, isTexts } from "./arguments.js";

/** What the agent tells the program that started it. */
export interface Embedder {
  /** The agent is there; what it is asked from now on it answers, though the start goes on. */
  readonly began: (agent: Agent) => void;
  /** Stops it, unless that has happened; resolves when it is stopped. */
  readonly end: (reason: string) => Promise<void>;
  /** Throws {@link OperatorError} once it is to stop. */
  readonly check: () => void;
}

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

/**
 * Starts an agent in this process, step by step as the command does, without what belongs to a
 * process: banner, signals, exit code. Rejects with {@link OperatorError}; nothing is left open then.
 */
export async function startEmbedded(options: AgentOptions, host: Embedder): Promise<Agent> {
  const config = configOf(optionLayer(options));
  const { settings } = config;
  const logs = new Logs(settings.logLevel, lineSink(options.log));
  const plan = await planAgent(config);
  const files = readAgentFiles(settings);
  logs.open();
  for (const warning of config.warnings) logs.of("agent").warn({}, warning);
  for (const notice of plan.notices) logs.of("agent").info({}, notice);
  const exit = (_outcome: string, reason: string): void => void host.end(reason);
  const rpc = (options.rpcAddr ?? "") === "" ? {} : { rpcServed: () => {} };
  const agent = await Agent.start({ plan, files, logs, title: "Gossipd", exit, ...rpc });
  try {
    host.began(agent);
    await agent.serve();
    const { contacted, failures } = (await agent.enter()) ?? {};
    if (contacted === 0) throw new OperatorError(`none could be joined: ${failures?.join("; ")}`);
    // An RPC client may have made it leave meanwhile.
    host.check();
    return agent;
  } catch (error) {
    await host.end("the start failed");
    throw error;
  }
}

/** A line comes indented and with its newline. */
function lineSink(log: AgentOptions["log"]): (text: string) => void {
  return log === undefined ? () => {} : (text) => log(text.trim());
}

/** The settings that a program gives. Throws {@link OperatorError} that names an option of a wrong type. */
function optionLayer({ log, ...given }: AgentOptions): Values {
  if (log !== undefined && typeof log !== "function") throw wrong("log", "a function", log);
  const values: Partial<Record<keyof Settings, unknown>> = {};
  for (const [name, value] of Object.entries(given)) {
    const option = settings.get(name);
    if (option === undefined) {
      const near = suggest(name, ["log", ...settings.keys()]);
      const hint = near === undefined ? "" : `, did you mean ${near}?`;
      throw new OperatorError(`there is no option ${JSON.stringify(name)}${hint}`);
    }
    if (value !== undefined) values[option.field] = settingOf(name, option, value);
  }
  return values as Values;
}

function settingOf(name: string, { kind }: Option, value: unknown): unknown {
  switch (kind) {
    case "text":
      if (typeof value === "string") return value;
      throw wrong(name, "a string", value);
    case "integer":
      if (Number.isSafeInteger(value) && (value as number) >= 0) return value;
      throw wrong(name, "a whole number, not negative", value);
    case "duration":
    case "limit":
      if (Number.isFinite(value) && (value as number) >= 0) return value;
      throw wrong(name, "a time in milliseconds, not negative", value);
    case "switch":
    case "toggle":
      if (typeof value === "boolean") return value;
      throw wrong(name, "a boolean", value);
    case "object":
      if (isObject(value)) return value;
      throw wrong(name, "an object", value);
    case "list":
      if (isTexts(value)) return value;
      throw wrong(name, "a list of strings", value);
    case "tags":
      if (isTextRecord(value)) return new Map(Object.entries(value));
      throw wrong(name, "an object of strings", value);
  }
}

/** Only numbers are shown: among the rest may be keys. */
function wrong(name: string, wanted: string, value: unknown): OperatorError {
  const found = typeof value === "number" ? `, not ${value}` : "";
  return new OperatorError(`the option ${JSON.stringify(name)} must be ${wanted}${found}`);
}
