import type { AgentConfig } from "../../agent/config/config.ts";
import { listHandlerNotes } from "../../agent/config/handler-mistakes.ts";
import {
  type ConfigSource,
  defaultConfigSource,
  formatConfigSource,
} from "../../agent/config/merge.ts";
import {
  hasReadinessChecks,
  type SettingDefinition,
  settingDefinitions,
  toRedactedConfigValue,
} from "../../agent/config/settings.ts";
import { listAccessNotes } from "../../agent/preflight/access-checks.ts";
import { checkConfig } from "../../agent/preflight/config-check.ts";
import { findHandlerProblems, formatHandlerWarning } from "../../agent/preflight/handler-checks.ts";
import { createUnknownSubcommandError, UsageError } from "../argv.ts";
import { type CliCommand, markFlagsInherited } from "../command.ts";
import { showsHints } from "../hints/print-hints.ts";
import {
  createResultPrinter,
  escapeControlCharacters,
  formatColumns,
  outputFormatFlag,
} from "../output.ts";
import { agentFlags, supervisedAppFlags, toHintedConfigInputs } from "./agent.ts";

/** The flags of both `agent` and `run`. */
const allFlags = markFlagsInherited([...agentFlags, ...supervisedAppFlags]);

const sharedDescription =
  'This command reads the same flags, files and environment variables as "gossipd agent" and "gossipd run", but does not start an agent.';

const checkCommand: CliCommand = {
  name: "config check",
  usage: "[agent options]",
  description:
    `Validates the agent's configuration. ${sharedDescription} Each error is printed on its own ` +
    "line with the file, variable or flag that caused it. The exit code is 1 if there are errors. " +
    "Warnings, such as a missing handler script, do not affect the exit code.",
  examples: {
    "Validate a configuration directory": "config check -config-dir /etc/gossipd",
  },
  options: allFlags,
  printsArgumentHints: true,
  run: async (args, terminal) => {
    // Finding mistakes is the purpose of this command, so it gives hints even without a terminal.
    const inputs = toHintedConfigInputs(checkCommand, args, terminal, true);
    const { config, errorLines: errors, hasMistakes } = await checkConfig(inputs);
    const problems = await findHandlerProblems(config.handlers, terminal.env);
    const handlerWarnings = problems.map(formatHandlerWarning);
    const notes = errors.length > 0 ? [] : listNotes(config);
    const lines = [...notes, ...config.warnings, ...handlerWarnings, ...errors];
    for (const line of lines) terminal.out(`${escapeControlCharacters(line)}\n`);
    if (errors.length > 0) return 1;
    terminal.out(
      hasMistakes || handlerWarnings.length > 0
        ? "The agent would start, but part of the configuration is ignored or may not work as intended. See the warnings above.\n"
        : "The configuration is valid.\n",
    );
    return 0;
  },
};

const showCommand: CliCommand = {
  name: "config show",
  usage: "[agent options] [-format=FORMAT]",
  description:
    "Prints the effective value of each setting and its source: a default, a file, an " +
    `environment variable or a flag. ${sharedDescription} Each list item and tag is printed on a ` +
    "separate line, and secrets are redacted. Invalid values are omitted and reported on " +
    "standard error.",
  examples: {
    "Show the effective settings and their sources": "config show -config-file agent.json",
  },
  options: [...allFlags, outputFormatFlag],
  printsArgumentHints: true,
  run: async (args, terminal) => {
    const print = createResultPrinter(args, terminal);
    const inputs = toHintedConfigInputs(showCommand, args, terminal, showsHints(terminal));
    const { config, errorLines: errors } = await checkConfig(inputs);
    for (const line of [...config.warnings, ...errors])
      terminal.err(`${escapeControlCharacters(line)}\n`);
    const settings = settingDefinitions.map((option) => describeSetting(option, config));
    print(
      Object.fromEntries(settings.map(toSettingJson)),
      () => `${formatColumns(settings.flatMap(toSettingRows))}\n`,
    );
    return errors.length === 0 ? 0 : 1;
  },
};

export const configCommand: CliCommand = {
  name: "config",
  usage: "check|show [agent options]",
  description: `Validates or displays the agent's configuration. ${sharedDescription}`,
  examples: { "Validate a configuration file": "config check -config-file agent.json" },
  options: [],
  subcommands: [
    { name: "check", summary: "Validate a configuration", command: checkCommand },
    { name: "show", summary: "Print each setting and its source", command: showCommand },
  ],
  run: async ({ positionals: [subcommand] }) => {
    if (subcommand === undefined)
      throw new UsageError("A subcommand must be specified: check or show.");
    throw await createUnknownSubcommandError(configCommand, subcommand);
  },
};

/** The settings do not say which command will read them, or whether its host has the application. */
function listCheckNotes({ origins, settings }: AgentConfig): readonly string[] {
  if (!hasReadinessChecks(settings)) return [];
  const sources = [origins.checkTcp, origins.checkHttp, origins.checkExec].flat();
  const names = [...new Set(sources.map(formatConfigSource))].join(", ");
  return [
    `Note: "gossipd agent" runs the readiness checks too, and its member is not ready until they pass; keep them from an agent without that application, because a load balancer that is not ready takes no virtual IP and is missing from DNS (${names})`,
  ];
}

/** Returns what follows from a valid configuration, and is not necessarily a mistake. */
function listNotes(config: AgentConfig): readonly string[] {
  const { settings } = config;
  return [...listAccessNotes(settings), ...listCheckNotes(config), ...listHandlerNotes(settings)];
}

type SettingView = ReturnType<typeof describeSetting>;

/** One setting in the output of `config show -format json`. */
type SettingJson = { readonly value: unknown } & (
  | { readonly source: ConfigSource }
  | { readonly sources: readonly ConfigSource[] | Readonly<Record<string, ConfigSource>> }
);

function describeSetting(option: SettingDefinition, { origins, settings }: AgentConfig) {
  const { field, name } = option;
  return { name, value: toRedactedConfigValue(option, settings[field]), origin: origins[field] };
}

/**
 * Returns one row for a scalar or an empty collection, and otherwise one row per list item or tag.
 */
function toSettingRows({ name, origin, value }: SettingView): string[][] {
  if ("kind" in origin) return [toRow(name, value, origin)];
  const items = Object.entries(value as object);
  if (items.length === 0) return [toRow(name, value)];
  if ("length" in origin) return items.map(([, item], index) => toRow(name, item, origin[index]));
  return items.map(([key, text]) => toRow(`${name}.${key}`, text, origin.get(key)));
}

function toRow(name: string, value: unknown, source: ConfigSource = defaultConfigSource): string[] {
  return [name, JSON.stringify(value), formatConfigSource(source)].map(escapeControlCharacters);
}

/**
 * Converts a setting to its JSON form. A scalar has one `source`; lists and tags have `sources`,
 * with the same shape as the value.
 */
function toSettingJson({ name, origin, value }: SettingView): [string, SettingJson] {
  if (Array.isArray(origin)) return [name, { value, sources: origin }];
  if (origin instanceof Map) return [name, { value, sources: Object.fromEntries(origin) }];
  return [name, { value, source: origin as ConfigSource }];
}
