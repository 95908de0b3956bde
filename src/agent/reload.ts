import { asOperatorErrorOrRethrow, OperatorError } from "../base/errors.js";
import type { WarningCallback } from "../base/json/trailing-data.js";
import { lazyImport } from "../base/lazy-import.js";
import type { ReloadResult } from "../observe/introspection-methods.js";
import { type ConfigInputs, loadConfig } from "./config/config.js";
import { throwConfigError } from "./config/config-errors.js";
import { loadAndCheckLbConfig } from "./config/lb-config.js";
import { listKeysNeedingRestart } from "./config/reloadable-settings.js";
import type { AgentContext } from "./context.js";
import type { AgentStatusPrinter } from "./log/agent-output.js";
import { checkHandlersInBackground } from "./preflight/handler-checks.js";

/**
 * Reads the configuration again and applies it, printing the progress.
 *
 * As in Serf, a reload can be applied in part: an invalid log level does not hold back the other
 * settings. `gossipd reload` and a service manager report a reload as one success or failure, so with
 * `isAllOrNothing` nothing is applied unless the configuration would also pass a restart.
 */
export async function reloadAgent(
  context: AgentContext,
  inputs: ConfigInputs,
  output: Pick<AgentStatusPrinter, "status">,
  { isAllOrNothing }: { readonly isAllOrNothing: boolean },
): Promise<ReloadResult> {
  const { dns, environment, lbComponent, liveSettings, log } = context;
  output.status("info", "Reloading configuration...");
  const warnings: string[] = [];
  const warn: WarningCallback = (warning) => {
    warnings.push(warning);
    output.status("warn", warning);
  };
  const errors: string[] = [];
  const report = (message: string): void => {
    errors.push(message);
    output.status("error", message);
  };
  try {
    const hasLbChanged = isAllOrNothing && (await validateAndReloadLb(context, inputs));
    const config = loadConfig(inputs, throwConfigError, warn);
    for (const warning of config.warnings) warn(warning);
    const settingsDiffer = liveSettings.differsFrom(config.settings);
    const { levelError, tagsError } = liveSettings.reload(config);
    if (levelError !== undefined) report(levelError);
    checkHandlersInBackground(config.handlers, environment(), log);
    // Always reload the load balancer configuration, because its file may have changed even if no
    // setting did.
    const [result] = await Promise.all([
      lbComponent.reload(
        () => loadAndCheckLbConfig(config, warn, liveSettings.settings),
        (error) => errors.push(error.message),
      ),
      dns.reload(config.settings),
    ]);
    if (result === "unchanged" && !hasLbChanged && !settingsDiffer)
      log.info({}, "configuration is unchanged");
    const reason = await tagsError;
    if (reason !== undefined) errors.push(`Failed to update tags: ${reason}`);
    const needsRestart = listKeysNeedingRestart(liveSettings.settings, config.settings);
    return { errors, warnings, isApplied: true, needsRestart };
  } catch (error) {
    report(asOperatorErrorOrRethrow(error).message);
    output.status("error", "Failed to reload configs");
    return { errors, warnings, isApplied: false, needsRestart: [] };
  }
}

/**
 * Rejects with {@link OperatorError} unless the whole configuration can be applied. Only opening the
 * load balancer shows whether it accepts its part, so that part is applied here, before any other.
 * Resolves with whether it has changed.
 */
async function validateAndReloadLb(
  { lbComponent, liveSettings, tags }: AgentContext,
  inputs: ConfigInputs,
): Promise<boolean> {
  const { checkConfig } = await lazyImport(() => import("./preflight/config-check.js"));
  const { config, errorLines } = await checkConfig(inputs);
  if (errorLines.length > 0) throw new OperatorError(errorLines.join("\n"));
  liveSettings.validate(config.settings);
  tags.validateConfigured(config.settings.tags);
  let reason = "";
  const result = await lbComponent.reload(
    () => loadAndCheckLbConfig(config, undefined, liveSettings.settings),
    ({ message }) => {
      reason = message;
    },
  );
  if (result === "rejected")
    throw new OperatorError(`The load balancer configuration was rejected: ${reason}`);
  return result === "changed";
}
