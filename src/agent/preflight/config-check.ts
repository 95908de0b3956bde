import { accessSync, constants, existsSync } from "node:fs";
import { dirname } from "node:path";
import { asOperatorError, type OperatorError, withPrefix } from "../../base/errors.js";
import type { Warn } from "../../base/trailing-data.js";
import { encodeLocalTags } from "../../serf/tags.js";
import { checkUserEventLimit } from "../../serf/user-events.js";
import { parseChecks } from "../../supervise/checks.js";
import { parseRestartPolicy, parseStopSignal } from "../../supervise/restart-policy.js";
import { wrapSystemError } from "../../system/system-errors.js";
import { type Config, type Given, loadConfig } from "../config/config.js";
import { dnsPlanOf } from "../config/dns-plan.js";
import { orRefuse } from "../config/faults.js";
import { lbConfigOf } from "../config/lb-config.js";
import { describeSource, type Source, sourcesOf } from "../config/merge.js";
import { isRpcOpen } from "../config/rpc-exposure.js";
import type { Settings } from "../config/settings.js";
import { refuseTagsBesideFile } from "../config/tag-sources.js";
import { readTagsFile } from "../disk/agent-files.js";
import { loadKeyring } from "../disk/keyring-file.js";
import { hasSnapshot, systemDisk } from "../disk/snapshot-disk.js";
import { facilityCode, parseLevel } from "../log/log-levels.js";
import { metricServers } from "../metrics/metric-servers.js";
import {
  advertisedAddress,
  parseHttpAddress,
  resolveAdvertise,
  resolveBind,
  splitRpcAddress,
} from "../net/addresses.js";
import { parseTarget, seedCommand } from "../net/join-targets.js";
import { checkNodeName, checkProtocol, timingOf } from "./plan.js";

/** A validation that the agent performs on its settings at startup. */
interface SettingCheck {
  /** The settings to blame if the check fails. */
  readonly fields: readonly (keyof Settings)[];
  /** Throws {@link OperatorError} if the settings are invalid. */
  readonly run: (settings: Settings, warn: Warn) => unknown;
}

function ofValue<Field extends keyof Settings>(
  field: Field,
  run: (value: Settings[Field]) => unknown,
): SettingCheck {
  return { fields: [field], run: (settings) => run(settings[field]) };
}

const checks: readonly SettingCheck[] = [
  ofValue("logLevel", parseLevel),
  { fields: ["bind", "interface"], run: resolveBind },
  ofValue("advertise", resolveAdvertise),
  { fields: ["bind", "interface", "advertise"], run: findAdvertised },
  { fields: ["encryptKey", "keyringFile"], run: loadKeyring },
  { fields: ["profile"], run: timingOf },
  { fields: ["protocol"], run: checkProtocol },
  { fields: ["nodeName", "validateNodeNames"], run: checkNodeName },
  { fields: ["tags", "tagsFile"], run: refuseTagsBesideFile },
  { fields: ["tagsFile"], run: ({ tagsFile }, warn) => readTagsFile(tagsFile, warn) },
  { fields: ["tags", "tagsFile"], run: measureTags },
  ofValue("rpcAddr", splitRpcAddress),
  ofValue("httpAddr", (httpAddr) => httpAddr.map(parseHttpAddress)),
  { fields: ["dnsAddr", "dnsDomain", "dnsServices", "dnsAllow"], run: dnsPlanOf },
  ofValue("statsdAddr", (statsdAddr) => metricServers({ statsdAddr, statsiteAddr: "" })),
  ofValue("statsiteAddr", (statsiteAddr) => metricServers({ statsdAddr: "", statsiteAddr })),
  { fields: ["syslogFacility"], run: checkFacility },
  { fields: ["checkTcp", "checkHttp", "checkExec"], run: parseChecks },
  ofValue("restart", parseRestartPolicy),
  ofValue("stopSignal", parseStopSignal),
  ofValue("snapshotPath", checkSnapshotPath),
  ofValue("userEventSizeLimit", checkUserEventLimit),
];

/**
 * Runs all startup validations that do not require opening sockets or joining. The host names in
 * `bind` and `advertise` are resolved. Seed names are not, because they may not exist until the
 * agent needs them.
 *
 * Returns deduplicated one-line errors, each with the source of the offending value. No errors
 * means that the agent would start with all configured features.
 */
export async function checkConfig(given: Given) {
  const faults = new Map<string, { line: string; file: string | undefined; isKeyError: boolean }>();
  const refuse = (
    { message }: OperatorError,
    from: readonly Source[] = [],
    isKeyError = false,
  ): void => {
    if (faults.has(message)) return;
    const named = from.filter(({ kind }) => kind !== "default").map(describeSource);
    const line = named.length === 0 ? message : `${message} (${named.join(", ")})`;
    faults.set(message, {
      line,
      file: sourceFile(from.find(({ kind }) => kind !== "default")),
      isKeyError,
    });
  };
  const trailingData = new Set<string>();
  const warn: Warn = (warning) => trailingData.add(warning);
  const config = loadConfig(given, refuse, warn);
  for (const { fields, run } of checks) {
    try {
      await run(config.settings, warn);
    } catch (error) {
      const from = fields.flatMap((field) => sourcesOf(config.origins[field]));
      refuse(asOperatorError(error), from, run === loadKeyring);
    }
  }
  try {
    await lbConfigOf(config, warn);
  } catch (error) {
    // These messages already name their source.
    for (const line of asOperatorError(error).message.split("\n")) {
      faults.set(line, { line, file: lbConfigFile(config), isKeyError: false });
    }
  }
  for (const field of ["startJoin", "retryJoin"] as const) {
    for (const [index, text] of config.settings[field].entries()) {
      orRefuse(refuse, () => checkSeed(field, text), config.origins[field].slice(index, index + 1));
    }
  }
  const { rpcAddr } = config.settings;
  const open = `Warning: rpc_addr ${rpcAddr} lets other machines command the agent without a token; set rpc_auth`;
  const warnings = [
    ...trailingData,
    ...config.warnings,
    ...(isRpcOpen(config.settings) ? [open] : []),
  ];
  return {
    config: { ...config, warnings },
    faults: [...faults.values()].map(({ line }) => line),
    problems: [...faults.values()],
    hasTrailingData: trailingData.size > 0,
  };
}

function sourceFile(source: Source | undefined): string | undefined {
  return source?.kind === "file" ? source.name : undefined;
}

/** Returns the file that holds the load balancer's configuration, if there is one. */
function lbConfigFile({ origins, settings }: Config): string | undefined {
  if (settings.loadBalancer !== undefined) return sourceFile(origins.loadBalancer);
  return existsSync(settings.lbFile) ? settings.lbFile : undefined;
}

async function findAdvertised(settings: Settings): Promise<void> {
  const { address } = await resolveBind(settings);
  advertisedAddress(await resolveAdvertise(settings.advertise), address);
}

function measureTags({ protocol, tags, tagsFile }: Settings): void {
  encodeLocalTags(readTagsFile(tagsFile) ?? tags, protocol);
}

function checkFacility({ enableSyslog, syslogFacility }: Settings): void {
  if (enableSyslog) facilityCode(syslogFacility);
}

/**
 * Checks that the snapshot's directory exists and is writable, and that the snapshot is writable if
 * it exists.
 */
function checkSnapshotPath(path: string): void {
  if (path === "") return;
  wrapSystemError(`failed to open snapshot: open ${path}`, () => {
    const isThere = hasSnapshot(systemDisk, path);
    accessSync(dirname(path), constants.W_OK | constants.X_OK);
    if (isThere) accessSync(path, constants.R_OK | constants.W_OK);
  });
}

function checkSeed(field: "startJoin" | "retryJoin", text: string): void {
  if (field === "retryJoin" && seedCommand(text)) return;
  withPrefix(`Failed to resolve ${text}`, () => parseTarget(text, 0));
}
