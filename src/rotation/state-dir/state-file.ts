import { isDeepStrictEqual } from "node:util";
import { CoalescedTask } from "../../base/coalesced-task.ts";
import { getErrorMessage, OperatorError } from "../../base/errors.ts";
import { isObject } from "../../base/json/json-object.ts";
import { parseFirstJsonValue } from "../../base/json/json-value.ts";
import type { StructuredLogger } from "../../base/log.ts";
import { formatSystemError } from "../../base/system-errors.ts";
import type { StateStore } from "../model/state-store.ts";
import { nodeFileSystem, readFileIfExists, writePrivateFile } from "./disk.ts";

/** Format version of the state files. Files in any other format are discarded and rebuilt. */
const format = 1;

/**
 * The only writer of a state file. It writes in the background, one revision at a time. A failed write
 * is logged once until one succeeds.
 */
export class StateFile implements StateStore {
  readonly #path: string;
  readonly #values: Map<string, unknown>;
  readonly #log: StructuredLogger;
  readonly #save = new CoalescedTask(() => this.#replace());
  #hasLoggedError = false;

  constructor(path: string, values: Map<string, unknown>, log: StructuredLogger) {
    this.#path = path;
    this.#values = values;
    this.#log = log;
  }

  /** Resolves when the changes so far have been saved or have failed. */
  get writing(): Promise<unknown> | undefined {
    return this.#save.pending;
  }

  read(key: string): unknown {
    return this.#values.get(key);
  }

  /** Changes during a write are coalesced into the next one. */
  write(key: string, value: unknown): void {
    if (isDeepStrictEqual(this.#values.get(key), value)) return;
    this.#values.set(key, value);
    void this.#save.run();
  }

  async flush(): Promise<void> {
    // A pending write already has every value.
    const error = await (this.#save.pending ?? this.#save.run());
    if (error !== undefined) throw error;
  }

  async #replace(): Promise<OperatorError | undefined> {
    try {
      await writePrivateFile(nodeFileSystem, this.#path, Buffer.from(this.#serialize()));
      this.#hasLoggedError = false;
      return undefined;
    } catch (cause) {
      const error = `cannot write ${this.#path}: ${formatSystemError(cause)}`;
      if (!this.#hasLoggedError) this.#log.warn({ error }, "failed to save balancer state");
      this.#hasLoggedError = true;
      return new OperatorError(error, { cause });
    }
  }

  #serialize(): string {
    return `${JSON.stringify({ format, value: Object.fromEntries(this.#values) })}\n`;
  }
}

/** Loads the values that an earlier run saved. There are none if the file is missing or unreadable. */
export async function readStateFile(
  path: string,
  log: StructuredLogger,
): Promise<Map<string, unknown>> {
  try {
    const bytes = await readFileIfExists(nodeFileSystem, path);
    if (bytes === undefined) return new Map();
    const stored: unknown = parseFirstJsonValue(bytes.toString("utf8"));
    if (isObject(stored) && stored.format === format)
      return new Map(isObject(stored.value) ? Object.entries(stored.value) : []);
    log.warn({ path }, "ignoring state file in an unsupported format");
  } catch (error) {
    log.warn({ path, error: getErrorMessage(error) }, "ignoring unreadable state file");
  }
  return new Map();
}
