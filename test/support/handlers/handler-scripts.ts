import { spawnSync } from "node:child_process";
import { closeSync, constants, existsSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { onTestFinished } from "vitest";
import { getErrnoCode } from "../../../src/base/system-errors.ts";
import { TimerQueue } from "../../../src/base/time/timers.ts";
import type { Millis } from "../../../src/base/units.ts";
import { EventHub, type EventHubOptions } from "../../../src/handlers/dispatch/event-hub.ts";
import { parseAnyHandlerSpec } from "../../../src/handlers/dispatch/handler-spec.ts";
import { scheduleTimeout } from "../../../src/system/timers.ts";
import { createTempDir, removeTempDir } from "../harness/temp-dir.ts";
import { eventually } from "../harness/waiting.ts";
import { createMember } from "../members.ts";
import { findProgram } from "../system/programs.ts";
import { createRecordingLog } from "./handler-events.ts";

/**
 * Creates an `EventHub` that runs real scripts, with a temporary directory available to them as
 * `$DIR`. Timeouts, grace periods and backoff use virtual time, so scripts never race with them.
 */
export function createTestHub(handlers: readonly string[], options: Partial<EventHubOptions> = {}) {
  const dir = createTempDir("handlers");
  const log = createRecordingLog();
  const responses: string[] = [];
  const timers = new TimerQueue();
  let elapsed = 0;
  const advance = async (time: Millis): Promise<void> => {
    elapsed += time;
    timers.runDue(elapsed);
    await setImmediate();
  };
  const hub = new EventHub({
    log,
    now: () => elapsed,
    self: () => createMember("me", { tags: { role: "lb" } }),
    respond: (id, payload) => responses.push(`${id}: ${Buffer.from(payload)}`),
    handlerTimeout: 60_000,
    members: () => [],
    environment: () => ({ PATH: process.env.PATH, DIR: dir }),
    schedule: (delay, run) => {
      // Short delays are debounce timers, which run in real time.
      if (delay < 1_000) return scheduleTimeout(delay, run);
      let isCancelled = false;
      timers.at(elapsed + delay, () => {
        if (!isCancelled) run();
      });
      return () => {
        isCancelled = true;
      };
    },
    ...options,
  });
  hub.setHandlers(handlers.flatMap(parseAnyHandlerSpec));
  const initialRunCount = hub.journal.runs().length;
  const results = (): string[] =>
    hub.journal
      .runs()
      .slice(initialRunCount)
      .flatMap(({ end }) => end?.result ?? []);
  const stop = async (): Promise<void> => {
    const stopped = hub.stop();
    await advance(3_000);
    await advance(1_000);
    await stopped;
  };
  onTestFinished(async () => {
    await stop();
    removeTempDir(dir);
  });
  return {
    hub,
    log,
    dir,
    responses,
    advance,
    /** Stops the hub and advances time past both grace periods. */
    stop,
    /** Returns the results of the finished runs. */
    results,
    /** Returns the content of a file in `$DIR`, or an empty string if it does not exist. */
    readOutput: (name: string): string => {
      const path = join(dir, name);
      return existsSync(path) ? readFileSync(path, "latin1") : "";
    },
    /** Waits until `count` runs have finished. */
    waitForRuns: (count: number): Promise<unknown> =>
      eventually(`${count} runs`, () => results().length >= count, {
        interval: 5,
        last: () => ({ results: results(), log: log.lines.slice(-5) }),
      }),
    lines: (level: string): string[] =>
      log.lines
        .filter((line) => line.startsWith(`${level} `))
        .map((line) => line.slice(level.length + 1)),
    /**
     * Creates a FIFO on which a script can block with `read _ <NAME`. Returns a function that
     * unblocks one reader.
     */
    gate: (name: string): (() => Promise<unknown>) => {
      const path = join(dir, name);
      if (spawnSync(mkfifo, [path]).status !== 0) throw new Error(`mkfifo ${path}`);
      return () =>
        eventually(`a script waits at ${name}`, () => releaseReader(path), { interval: 5 });
    },
  };
}

/**
 * Unblocks a reader of the FIFO, or returns false if there is none. A blocking open could hang
 * forever.
 */
function releaseReader(path: string): boolean {
  try {
    const pipe = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
    writeSync(pipe, "\n");
    closeSync(pipe);
    return true;
  } catch (error) {
    if (getErrnoCode(error) === "ENXIO") return false;
    throw error;
  }
}

const mkfifo = findProgram("mkfifo") ?? "mkfifo";

/** Whether the process has exited. A zombie counts as exited. */
export function hasExited(pid: number): boolean {
  const stat = `/proc/${pid}/stat`;
  try {
    process.kill(pid, 0);
    return existsSync(stat) && /\) Z /.test(readFileSync(stat, "latin1"));
  } catch {
    return true;
  }
}
