import { constants } from "node:os";
import { inspect } from "node:util";
import { OperatorError } from "#base/errors.js";
import type { Millis } from "#base/units.js";
import { killAll, stopAll } from "#harness/managed-process.js";
import { runBalancer } from "./builtin.js";
import { runDemo } from "./demo.js";
import { DemoEnvironment } from "./environment.js";
import { type DemoOptions, helpText, parseOptions } from "./options.js";
import { mute } from "./screen.js";
import { runWebServer } from "./web-server.js";

/** Grace period for child processes to exit. */
const shutdownGrace: Millis = 2_000;

/** Runs the demo, or one of the two child process roles that share this entry point. */
async function main(args: readonly string[]): Promise<void> {
  const [role, ...rest] = args;
  if (role === "web-server") return runWebServer(rest);
  if (role === "balancer") return runBalancer(rest);
  const options = parseOptions(args);
  if (options.help) process.stdout.write(helpText);
  else await runWithCleanup(options);
}

/**
 * Runs the demo and always cleans up. The first signal shuts down gracefully, and a second exits
 * immediately.
 */
async function runWithCleanup(options: DemoOptions): Promise<void> {
  const controller = new AbortController();
  controller.signal.addEventListener("abort", mute);
  const shutdown = () => {
    controller.abort();
    return stopAll(shutdownGrace);
  };
  let signals = 0;
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.on(signal, async () => {
      signals += 1;
      if (signals === 1) await shutdown();
      process.exit(128 + constants.signals[signal]);
    });
  }
  const environment = new DemoEnvironment(options.agent);
  process.once("exit", () => {
    controller.abort();
    killAll();
    environment.remove();
  });
  // stdout was closed, for example by `| head`.
  process.stdout.once("error", () => process.exit(1));
  try {
    process.exitCode = await runDemo(options, environment, controller.signal);
  } catch (error) {
    // Ignore errors caused by a shutdown that a signal has started.
    if (signals === 0) throw error;
  } finally {
    await shutdown();
  }
}

main(process.argv.slice(2)).catch((error: unknown) => {
  const text = error instanceof OperatorError ? error.message : inspect(error);
  process.stderr.write(`gossipd demo: ${text}\n`);
  process.exitCode = 1;
});
