/** Types for the parts of the serf-rpc package that the tests use. The package ships none. */
declare module "serf-rpc" {
  import type { EventEmitter } from "node:events";

  /** `error` is a boolean. The error message is in the response header. */
  type Done = (error: boolean | Error | null, response?: unknown) => void;

  /** All instances share one module-level connection. */
  class SerfRpc {
    /** Emits responses by Seq. If one chunk holds several values, only the last is emitted. */
    readonly events: EventEmitter;
    connect(options: { rpc_host: string; rpc_port: number }, connected: Done): void;
    [command: string]: unknown;
  }

  export = SerfRpc;
}
