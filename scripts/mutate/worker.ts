/**
 * A Vitest runner that stays alive and runs tests on request. Starting a worker takes a hundred
 * times longer than a typical unit test, so one worker serves many mutants. Each request imports
 * the test file again, which gives the same isolation as `isolate: false` does in `npm test`.
 */

import { connect } from "node:net";
import { createInterface } from "node:readline";
import { type RunnerTask, type RunnerTestCase, TestRunner, vi } from "vitest";
import { startTests } from "vitest/internal/browser";
import { type Reply, type Request, socketFile, type TestCoverage } from "./protocol.ts";

let activeMutant: number | undefined;
let reached = new Set<number>();
let steps = 0;
let maxSteps = Infinity;
let uncaught: string | undefined;

// biome-ignore lint/style/noDefaultExport: Vitest loads a runner from its default export.
export default class ServingRunner extends TestRunner {
  async onBeforeCollect(): Promise<void> {
    Object.assign(globalThis, { isMutantActive });
    process.on("uncaughtException", recordUncaught).on("unhandledRejection", recordUncaught);
    const socket = connect(socketFile);
    socket.write(`${process.pid}\n`);
    for await (const line of createInterface(socket)) {
      socket.write(`${JSON.stringify(await this.#serve(JSON.parse(line)))}\n`);
    }
  }

  async #serve(request: Request): Promise<Reply> {
    activeMutant = request.mutant;
    reached = new Set();
    steps = 0;
    maxSteps = (request.kind === "test" && request.maxSteps) || Infinity;
    uncaught = undefined;
    const tests: TestCoverage[] = [];
    let failure: Reply["failure"];
    if (request.kind === "load") {
      for (const module of request.modules) await import(module).catch(recordUncaught);
    } else {
      const testIds = request.testIds && [...request.testIds];
      const runner = Object.assign(new RecordingRunner(this.config, tests), this.#internals());
      const files = await startTests([{ filepath: request.file, testIds }], runner);
      failure = findFailure(files);
      vi.useRealTimers().restoreAllMocks();
    }
    if (uncaught !== undefined) failure ??= { message: uncaught };
    const exceededSteps = steps > maxSteps;
    maxSteps = Infinity;
    return { ...(failure && { failure }), exceededSteps, sharedMutants: [...reached], tests };
  }

  /** Returns the private fields that Vitest sets on the runners that it creates. */
  #internals(): object {
    const { moduleRunner, _otel } = this as unknown as Record<string, unknown>;
    return { moduleRunner, _otel };
  }
}

/** Runs one file up to its first failure, and records which mutants each test reaches. */
class RecordingRunner extends TestRunner {
  readonly #tests: TestCoverage[];
  readonly #shared = reached;
  #startedAt = 0;
  #stepsBefore = 0;

  constructor(config: TestRunner["config"], tests: TestCoverage[]) {
    super(config);
    this.#tests = tests;
  }

  override onBeforeTryTask(...args: Parameters<TestRunner["onBeforeTryTask"]>): void {
    super.onBeforeTryTask(...args);
    reached = new Set();
    this.#stepsBefore = steps;
    this.#startedAt = readUnloadedClock();
  }

  override onAfterRunTask(test: RunnerTestCase): void {
    super.onAfterRunTask(test);
    const cost = readUnloadedClock() - this.#startedAt;
    this.#tests.push({
      id: test.id,
      cost,
      steps: steps - this.#stepsBefore,
      mutants: activeMutant === undefined ? [...reached] : [],
    });
    reached = this.#shared;
    if (test.result?.state === "fail") this.cancel("test-failure");
  }

  /** The default implementation saves snapshots. */
  override async onAfterRunSuite(): Promise<void> {}
}

function isMutantActive(id: number): boolean {
  steps += 1;
  // Throwing is much cheaper than waiting for the time limit and replacing the worker.
  if (steps > maxSteps) throw new Error("endless loop");
  if (activeMutant === undefined) reached.add(id);
  return id === activeMutant;
}

function recordUncaught(error: unknown): void {
  uncaught ??= String(error);
}

/** Returns the milliseconds that this process has spent computing or waiting for events. */
function readUnloadedClock(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000 + performance.eventLoopUtilization().idle;
}

function findFailure(tasks: readonly RunnerTask[]): Reply["failure"] {
  for (const task of tasks) {
    if (task.result?.state !== "fail") continue;
    const message = `${task.name}: ${task.result.errors?.[0]?.message}`;
    if (task.type === "test") return { message, testId: task.id };
    return findFailure(task.tasks) ?? { message };
  }
  return undefined;
}
