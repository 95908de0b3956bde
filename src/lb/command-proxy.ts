import { formatHostPort } from "../base/address.js";
import { asOperatorErrorOrRethrow, OperatorError } from "../base/errors.js";
import { isObject } from "../base/json-object.js";
import type { Millis } from "../base/units.js";
import type { BalancerConfig, GenericProxyConfig } from "./config/config.js";
import { findManagedBlocks, replaceManagedBlocks } from "./file/marker.js";
import { renderTemplate } from "./file/template.js";
import {
  type DesiredServer,
  type DesiredState,
  type LiveServer,
  type ProxyObservation,
  receivesTraffic,
} from "./model.js";
import { ConfigRejectedError, type ProxyDriver, type ProxyDriverDeps } from "./proxy.js";
import { runProgram } from "./run-program.js";
import { computeShortHash } from "./text-hash.js";

/**
 * State store key under which the config version and servers of the last successful reload are
 * saved.
 */
const lastLoadKey = "command";

interface LastLoad {
  readonly version?: string;
  readonly servers: readonly LiveServer[];
}

/**
 * Creates a driver for any program that reads a configuration file. The driver assumes that the
 * program serves the last file it was asked to load, unless the `confirm` command fails.
 */
export function createGenericProxyDriver(
  config: BalancerConfig,
  command: GenericProxyConfig,
  deps: ProxyDriverDeps,
): ProxyDriver {
  const { checkTimeout, file, reloadTimeout, template } = config;
  const { check, confirm, reload } = command;
  const names = config.pools.map(({ name }) => name);
  /**
   * The state that was loaded before a failed reload. A rollback reloads the same text, so it must
   * record the same servers again.
   */
  let beforeFailure: LastLoad | undefined;
  return {
    async observe(): Promise<ProxyObservation> {
      const { version, servers } = parseLastLoad(deps.stateStore.read(lastLoadKey));
      const observation = { process: version ?? "", servers, oldWorkers: 0, error: undefined };
      if (confirm === undefined || version === undefined) return observation;
      const confirmError = await runCommand(confirm, reloadTimeout).catch(asOperatorErrorOrRethrow);
      if (confirmError === undefined) return observation;
      // The program restarted or serves a different configuration. This is not an error; it
      // triggers a reload.
      deps.log.debug({ reason: confirmError.message }, "confirm command failed");
      return { ...observation, process: "", servers: [] };
    },

    async render(current: string | undefined, desired: DesiredState): Promise<string> {
      const lines = new Map(
        desired.pools.map(({ name, servers }) => [name, renderServerLines(command, servers)]),
      );
      if (template !== undefined) return renderTemplate({ template, desired, lines });
      if (current === undefined) {
        throw new OperatorError(
          `${file} does not exist; create the file and add the gossipd marker lines, or set "template"`,
        );
      }
      return replaceManagedBlocks(current, lines, { file });
    },

    populatedPools(text: string): ReadonlySet<string> {
      if (template !== undefined) return new Set();
      const isServer = (line: string): boolean =>
        !["", command.emptyLine.trim()].includes(line.trim());
      const blocks = findManagedBlocks(text, names, { file }).filter(({ lines }) =>
        lines.some(isServer),
      );
      return new Set(blocks.map(({ name }) => name));
    },

    shape: (text) => text,

    async check(staged) {
      if (check !== undefined) await runCommand(withFileName(check, staged), checkTimeout);
    },

    plan(_now, _desired, text, observed) {
      const isLoaded = observed.process === computeShortHash(text);
      const reason = isLoaded
        ? undefined
        : "the reload command has not been run successfully for the current config";
      return { steps: [], reload: reason, waits: [], recheckAfter: undefined };
    },

    async reload(desired: DesiredState, text: string): Promise<void> {
      const version = computeShortHash(text);
      const servers =
        beforeFailure?.version === version ? beforeFailure.servers : toLiveServers(desired);
      beforeFailure ??= parseLastLoad(deps.stateStore.read(lastLoadKey));
      // The live state is unknown until the reload and confirm commands succeed.
      deps.stateStore.write(lastLoadKey, undefined);
      await runCommand(withFileName(reload, file), reloadTimeout);
      if (confirm !== undefined) await runCommand(confirm, reloadTimeout);
      deps.stateStore.write(lastLoadKey, { version, servers });
      beforeFailure = undefined;
    },
  };
}

function renderServerLines(
  { line, emptyLine }: GenericProxyConfig,
  servers: readonly DesiredServer[],
): string[] {
  const lines = servers.filter(receivesTraffic).map((server) => expandLineFormat(line, server));
  return lines.length > 0 || emptyLine === "" ? lines : [emptyLine];
}

function withFileName(argv: readonly string[], file: string): string[] {
  return argv.map((arg) => arg.replaceAll("%f", () => file));
}

/**
 * Runs a command and throws if it fails. A non-zero exit status is treated as a rejection of the
 * config file. A timeout or a missing exit status is not, because the file may be valid.
 */
async function runCommand(argv: readonly string[], timeout: Millis): Promise<undefined> {
  const { code, failure, timedOut } = await runProgram(argv, { timeout });
  if (failure === undefined) return;
  const hasExitStatus = code !== undefined && !timedOut;
  throw hasExitStatus ? new ConfigRejectedError(failure) : new OperatorError(failure);
}

function expandLineFormat(line: string, { node, ip, port, weight }: DesiredServer): string {
  const h = formatHostPort(ip, port);
  const values: Record<string, unknown> = { n: node, a: ip, p: port, w: weight, h, "%": "%" };
  return line.replace(/%([napwh%])/g, (_, letter: string) => String(values[letter]));
}

function toLiveServers({ pools }: DesiredState): readonly LiveServer[] {
  return pools.flatMap(({ name: pool, servers }) =>
    servers.filter(receivesTraffic).map(({ node, ip, port, weight }) => {
      const name = formatHostPort(ip, port);
      return { pool, name, node, ip, port, weight, state: "ready", up: true, inUse: 0 } as const;
    }),
  );
}

/**
 * Parses the stored record of the last reload, which another gossipd version may have written. An
 * unreadable record is harmless and only causes one extra reload.
 */
function parseLastLoad(value: unknown): LastLoad {
  const { version, servers } = isObject(value) ? value : {};
  if (typeof version !== "string" || !Array.isArray(servers)) return { servers: [] };
  return { version, servers: servers.filter(isLiveServer) };
}

function isLiveServer(value: unknown): value is LiveServer {
  const { pool, name, node, ip, port } = isObject(value) ? value : {};
  const hasStrings = [pool, name, node, ip].every((field) => typeof field === "string");
  return hasStrings && typeof port === "number";
}
