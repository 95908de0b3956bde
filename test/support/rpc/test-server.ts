import { onTestFinished } from "vitest";
import { createTrustMatcher } from "../../../src/agent/net/trust/trusted-networks.ts";
import type { StructuredLogger } from "../../../src/base/log.ts";
import type { RpcLimits } from "../../../src/rpc/host.ts";
import { RpcServer } from "../../../src/rpc/server.ts";
import { RawRpcClient } from "./raw-client.ts";
import { ScriptedApi } from "./scripted-api.ts";

/**
 * An RPC server backed by a {@link ScriptedApi} on an ephemeral port. It closes when the test ends.
 */
export class TestRpcServer {
  readonly api = new ScriptedApi();
  /** Log lines at info level and above, as `level message {fields}`. */
  readonly logged: string[] = [];
  readonly server: RpcServer;
  host = "127.0.0.1";
  port = 0;
  /** Whether a leave closes the server, as it does in the agent. */
  closesOnLeave = true;
  /** Number of times that the server has called `onLeft`. */
  leaveCount = 0;

  /** A test that closes the server and reuses its port should pass its own `host`. */
  static async start(
    options: { authKey?: string; host?: string; limits?: Partial<RpcLimits> } = {},
  ): Promise<TestRpcServer> {
    const fixture = new TestRpcServer(options);
    fixture.host = options.host ?? fixture.host;
    fixture.port = await fixture.server.listen(fixture.host, 0);
    onTestFinished(() => fixture.server.close());
    return fixture;
  }

  constructor(options: { authKey?: string; limits?: Partial<RpcLimits> }) {
    const capture = (level: string) => (fields: object, message: string) => {
      this.logged.push(`${level} ${message} ${JSON.stringify(fields)}`);
    };
    const log: StructuredLogger = {
      trace: () => {},
      debug: () => {},
      info: capture("info"),
      warn: capture("warn"),
      error: capture("error"),
    };
    this.server = new RpcServer(this.api, {
      authKey: options.authKey ?? "",
      isTrusted: createTrustMatcher([]),
      log,
      limits: { flushTimeout: 200, ...options.limits },
      onLeft: () => {
        this.leaveCount += 1;
        if (this.closesOnLeave) void this.server.close();
      },
    });
  }

  async client(options: { allowHalfOpen?: boolean } = {}): Promise<RawRpcClient> {
    const client = await RawRpcClient.connect(this.port, options);
    onTestFinished(() => client.destroy());
    return client;
  }

  /** The warnings logged so far. */
  get warnings(): string[] {
    return this.logged.filter((line) => line.startsWith("warn"));
  }
}
