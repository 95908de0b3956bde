import type { Environment } from "../../system/processes/process-group.ts";
import type { AgentConnection } from "../cluster/agent-connection.ts";
import type { ConfiguredHandler } from "../handlers/handlers.ts";
import type { ExecutionEnvironment } from "../host/programs.ts";
import type { DoctorOptions } from "../options.ts";

/** Inputs of the proxy checks. The working directory and PATH are those of the agent. */
export interface ProxyTaskContext extends DoctorOptions, ExecutionEnvironment {
  readonly connection: AgentConnection | undefined;
  readonly handlers: readonly ConfiguredHandler[];
  /** The environment that handlers receive. */
  readonly handlerEnv: Environment;
}
