import type { Environment } from "../../system/processes/process-group.js";
import type { AgentConnection } from "../cluster/agent-connection.js";
import type { ConfiguredHandler } from "../handlers/handlers.js";
import type { ExecutionEnvironment } from "../host/programs.js";
import type { DoctorOptions } from "../options.js";

/** Inputs of the proxy checks. The working directory and PATH are those of the agent. */
export interface ProxyTaskContext extends DoctorOptions, ExecutionEnvironment {
  readonly connection: AgentConnection | undefined;
  readonly handlers: readonly ConfiguredHandler[];
  /** The environment that handlers receive. */
  readonly handlerEnv: Environment;
}
