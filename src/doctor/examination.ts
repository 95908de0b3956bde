import type { OperatorError } from "../base/errors.js";
import type { LbConfig } from "../lb/config/config.js";
import type { Environment } from "../system/process-group.js";
import type { Found } from "./finding.js";
import type { HandlerSetup } from "./handlers.js";
import type { HostPort } from "./ports.js";
import type { SeedDeps } from "./seeds.js";

export const defaultRpc: HostPort = { host: "127.0.0.1", port: 7_373 };

/** What the operator asks doctor to look at. */
export interface Examination {
  readonly plan: PlannedAgent;
  /** Where the running agent is asked, and with which token. */
  readonly target: HostPort & { readonly authKey: string };
  /** Why SERF_RPC_ADDR is no address, if it counts; no agent is asked then. */
  readonly wrongAddress: OperatorError | undefined;
  readonly env: Environment;
  readonly folder: string;
  readonly proxyConfigs: readonly string[];
  readonly keepalived: string | undefined;
  readonly services: readonly string[];
  readonly tries: boolean;
  readonly timeout: number;
}

export interface Diagnosis {
  readonly findings: Found;
  /** Checks that were cut off: nothing can be said of what they would have found. */
  readonly cutOff: readonly string[];
}

/** Something that is looked at beside others, and what it is called if it is not finished in time. */
export type ExaminedPart = readonly [title: string, findings: Found | Promise<Found>];

/** A configuration error, with the facts that determine the suggested fix. */
export interface ConfigProblem {
  readonly line: string;
  /** The file that contains the invalid value, if known. */
  readonly file: string | undefined;
  /** True if the encryption key or the keyring file is invalid. */
  readonly isKeyError: boolean;
}

/** What an agent would be started with, and what only the agent's own code can make of it. */
export interface PlannedAgent extends SeedDeps {
  /** Whether flags, files or variables say anything of the agent but where it takes commands. */
  readonly isGiven: boolean;
  /** A command with the flags that were given, to be typed again; those of a secret are not repeated. */
  withFlags(command: string): string;
  /** Of the configuration; a line each. */
  readonly faults: readonly ConfigProblem[];
  readonly warnings: readonly string[];
  /** Where it takes commands, as its clients write it; undefined: that was not said. */
  readonly rpc: HostPort | undefined;
  readonly rpcAuth: string | undefined;
  /** Where it would listen; undefined if that cannot be told. */
  readonly gossip: HostPort | undefined;
  /** Its handlers, as they are written. */
  readonly handlerTexts: readonly string[];
  readonly seeds: readonly string[];
  readonly lb: LbConfig | undefined;
  /** Each handler of an `-event-handler`; those that cannot be read are left out. */
  parseHandlers(texts: readonly string[]): readonly HandlerSetup[];
}
