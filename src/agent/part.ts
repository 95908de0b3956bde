import type { Log } from "../base/log.js";
import type { Millis } from "../base/units.js";
import type { ApplicationState } from "../observe/setup.js";

/**
 * A piece of an agent, which lives as long as that. The agent has a list of them: `begin`, `serve` and `changed`
 * are called in its order, `leaving` and `stop` in reverse.
 */
export interface AgentPart {
  /** The agent becomes a member. Throws or rejects with `OperatorError` to refuse that. */
  begin?(): void | Promise<void>;
  /** Clients and other hosts may find the agent. Rejects with `OperatorError` if they cannot. */
  serve?(): void | Promise<void>;
  /** What can be read of the members has changed, or that it may be believed. */
  changed?(): void;
  /** The agent goes, with a leave or without: what it sees of others is worth nothing any more. Called once. */
  leaving?(): void;
  /** Ends what is left; the parts after this one have ended. */
  stop?(): void | Promise<void>;
}

/** What {@link Companion}s reach of their agent. */
interface CompanionHost {
  readonly log: Log;
  /** What the companion inherits of the agent's environment. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** What the member tells balancers of itself, unless the operator or a drain says something else. */
  tell(state: "starting" | "ready"): void;
  /** The companion has ended, by itself or because it was told to. */
  ended(): void;
}

/** What an agent begins and ends with: the application of the command `run`. */
export interface Companion {
  /** Once the agent is there. */
  begin(host: CompanionHost): void;
  /** A signal that is not the agent's. */
  signal(signal: NodeJS.Signals): void;
  /**
   * Ends it, `spent` after the member said that it goes, undefined if it did not; resolves when it is gone.
   * Later calls wait for the first.
   */
  end(spent: Millis | undefined): Promise<void>;
  /** Ends it now. */
  kill(): void;
  readonly state: ApplicationState;
  /** undefined unless it ran and has ended. */
  readonly status: number | undefined;
  /** What tells agent and application to end, besides SIGTERM and SIGINT. */
  readonly stopSignal: NodeJS.Signals;
}
