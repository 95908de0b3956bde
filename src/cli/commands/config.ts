import type { Config } from "../../agent/config/config.js";
import { checkConfig } from "../../agent/config/config-check.js";
import { describeSource, type Source } from "../../agent/config/merge.js";
import { type Option, options } from "../../agent/config/settings.js";
import { configuredScripts } from "../../agent/handlers/handler-spec.js";
import { formatDuration } from "../../base/duration.js";
import { defaultPath } from "../../system/paths.js";
import { UsageError, unknownSubcommand } from "../argv.js";
import type { Command, OptionSpec, Terminal } from "../command.js";
import { escapeControls, formatOption, layOut, printer } from "../output.js";
import { agentOptions, applicationOptions, givenToAgent } from "./agent.js";

/** Those of `run`, too. */
const allOptions: readonly OptionSpec[] = [...agentOptions, ...applicationOptions];

const about =
  "Takes the flags of the agent and of run, reads the same files and environment variables, and starts nothing.";

const checkCommand: Command = {
  name: "config check",
  usage: "[agent options]",
  about:
    `Says whether an agent would start with this configuration. ${about} All that is wrong is ` +
    "listed, a line each, with the file, variable or flag that it came from. The exit code is 1 then. " +
    "Warnings, such as of a handler whose script is missing, leave it 0.",
  options: allOptions,
  run: async (args, terminal) => {
    const { config, faults } = await checkConfig(givenToAgent(args, terminal));
    const lines = [...config.warnings, ...(await handlerWarnings(config, terminal)), ...faults];
    for (const line of lines) terminal.out(`${escapeControls(line)}\n`);
    if (faults.length === 0) terminal.out("The configuration is valid.\n");
    return faults.length === 0 ? 0 : 1;
  },
};

/** Only of handlers that name a path: doctor asks the agent for its PATH, which may be another one. */
async function handlerWarnings({ handlers }: Config, { env }: Terminal): Promise<string[]> {
  const scripts = configuredScripts(handlers).filter(({ script }) => script.includes("/"));
  if (scripts.length === 0) return [];
  const { examineHandler } = await import("../../doctor/handlers.js");
  const place = { folder: process.cwd(), path: env.PATH ?? defaultPath };
  const findings = await Promise.all(scripts.map((script) => examineHandler(script, place)));
  const faults = findings.flat().filter(({ result }) => result === "fail");
  return faults.map(({ about, found }) => `Warning: ${about}: ${found}`);
}

const showCommand: Command = {
  name: "config show",
  usage: "[agent options] [-format=FORMAT]",
  about:
    `Prints each value that an agent would have and where it comes from: a default, a file, an ` +
    `environment variable or a flag. ${about} Of a list every item has a line, of the tags every key. ` +
    "Secrets are not shown. What is wrong is left out and listed on stderr as by check.",
  options: [...allOptions, formatOption],
  run: async (args, terminal) => {
    const print = printer(args, terminal);
    const { config, faults } = await checkConfig(givenToAgent(args, terminal));
    for (const line of [...config.warnings, ...faults]) terminal.err(`${escapeControls(line)}\n`);
    const all = options.map((option) => listed(option, config));
    print(Object.fromEntries(all.map(asJson)), () => `${layOut(all.flatMap(rowsOf))}\n`);
    return faults.length === 0 ? 0 : 1;
  },
};

export const configCommand: Command = {
  name: "config",
  usage: "check|show [agent options]",
  about: `Checks or shows the configuration of an agent. ${about}`,
  options: [],
  subcommands: [
    { name: "check", summary: "Say what is wrong with a configuration", command: checkCommand },
    { name: "show", summary: "Print each value and where it came from", command: showCommand },
  ],
  run: async ({ positionals: [given] }) => {
    if (given === undefined) throw new UsageError("Say check or show.");
    throw await unknownSubcommand(configCommand, given);
  },
};

type ListedOption = ReturnType<typeof listed>;

function listed(option: Option, { origins, settings }: Config) {
  const { field, name } = option;
  return { name, value: shown(option, settings[field]), origin: origins[field] };
}

/** A value as it could stand in a configuration file, unless it is a secret. */
function shown({ kind, secret }: Option, value: unknown): unknown {
  if (secret === true && value !== "") return "(hidden)";
  if (kind === "duration" || kind === "limit") return formatDuration(value as number);
  return value instanceof Map ? Object.fromEntries(value) : (value ?? null);
}

/** One line; of a list one for each item, of tags one for each key. */
function rowsOf({ name, origin, value }: ListedOption): string[][] {
  if (Array.isArray(value)) {
    const sources = origin as readonly Source[];
    if (value.length === 0) return [[name, "[]", "default"]];
    return value.map((item, index) => row(name, item, sources[index]));
  }
  if (origin instanceof Map) {
    const tags = Object.entries(value as Record<string, string>);
    if (tags.length === 0) return [[name, "{}", "default"]];
    return tags.map(([key, text]) => row(`${name}.${key}`, text, origin.get(key)));
  }
  return [row(name, value, origin as Source)];
}

function row(name: string, value: unknown, source: Source | undefined): string[] {
  const from = source === undefined ? "default" : describeSource(source);
  return [name, JSON.stringify(value), from].map(escapeControls);
}

/** A single value has a `source`, a list or the tags have `sources` of the same shape. */
function asJson({ name, origin, value }: ListedOption): [string, object] {
  if (Array.isArray(origin)) return [name, { value, sources: origin }];
  if (origin instanceof Map) return [name, { value, sources: Object.fromEntries(origin) }];
  return [name, { value, source: origin }];
}
