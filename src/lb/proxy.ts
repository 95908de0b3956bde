import { OperatorError } from "../base/errors.js";
import type { Log } from "../base/log.js";
import type { Instant } from "../base/units.js";
import type { Desired, ProxyObservation, ProxyPlan, Step } from "./model.js";
import type { Manner } from "./probe.js";

/**
 * The proxy tried to load its file and does not take it: its own verdict, and the only reason to roll back.
 *
 * It goes on with what it had, but may end with its present process, so that it is given a good file at once.
 */
export class FileRefused extends OperatorError {}

/** The proxy is loading a file already, no matter who asked for that: it is told again when that is over. */
export class ProxyBusy extends OperatorError {}

/**
 * The driver of one kind of proxy behind one configuration file: all that differs between HAProxy, nginx and others.
 *
 * It promises to keep no opinion of what was done: each round asks the proxy what it serves, and plans from that. So
 * "nothing to do" after a round is the confirmation, and whatever was lost is found. What it cannot ask a proxy it keeps
 * in its notes.
 *
 * `observe`, `render`, `check`, `perform` and `reload` reach the proxy and the disk, may take a while, and change nothing
 * but for the last two. All else only thinks: it answers at once, from its arguments and what was observed last.
 *
 * A pool of the configuration that is not in `desired.pools` is left as it is: its block of the file, and the
 * servers that the proxy has there.
 */
export interface Proxy {
  /**
   * Asks the proxy what it serves. That it cannot be asked is an answer, never an exception. If only the
   * process is asked for, the servers may be left out.
   */
  observe(only?: "process"): Promise<ProxyObservation>;

  /** How it speaks to the servers of a pool, by what was seen last. undefined: plainly. */
  mannerOf?(pool: string): Manner;

  /**
   * The whole new text of the file: what a cold start should load. `current` is the text on disk,
   * undefined if there is no file. Throws OperatorError: no markers, a template that fails, a value
   * that must not be there.
   */
  render(
    current: string | undefined,
    desired: Desired,
    observed: ProxyObservation,
  ): Promise<string>;

  /**
   * The pools in whose place `text` has servers that get requests, no matter who wrote them; none of a file that a
   * template makes. Throws OperatorError if it has no place for one.
   */
  populated(text: string): ReadonlySet<string>;

  /** `text` with our parts as they are in `other`. Only for a driver that writes more than the blocks of its pools. */
  withPartsOf?(text: string, other: string): string;

  /**
   * The text without what members may change in it by values that are known to be right. Texts of one
   * shape are checked only once, since the checker takes longer than the change.
   */
  shape(text: string): string;

  /**
   * Has the proxy's own checker look at the staged file, and tries what the checker does not: that new
   * addresses can be bound. `live` is the text on disk now. Throws OperatorError with the checker's words.
   */
  check(staged: string, text: string, live: string | undefined): Promise<void>;

  /** How to get from `observed` to `desired`; `text` is what the file should hold. Does nothing yet. */
  plan(now: Instant, desired: Desired, text: string, observed: ProxyObservation): ProxyPlan;

  /** Carries out the steps of its plans, if any, in their order. Throws OperatorError if the proxy refuses or is away. */
  perform?(steps: readonly Step[]): Promise<void>;

  /**
   * Has the proxy load the file without losing a connection, and makes sure that it did: by its
   * processes, not by an exit status. Throws {@link FileRefused} if the proxy does not take the file,
   * {@link ProxyBusy} if it loads another, and any other OperatorError if it cannot be told, or not be seen
   * whether it does: the file stays then, and it is tried again.
   */
  reload(desired: Desired, text: string): Promise<void>;
}

/** What lasts beyond the process, for a proxy's notes; lost notes cost at most a needless reload. */
export interface Notes {
  /** What was written last under `key`, or undefined. */
  read(key: string): unknown;
  /** `value` must be JSON. Never throws. */
  write(key: string, value: unknown): void;
}

/** What every kind of proxy is opened with. */
export interface ProxyDeps {
  readonly log: Log;
  now(): Instant;
  readonly notes: Notes;
}
