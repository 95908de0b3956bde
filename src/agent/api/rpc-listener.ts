import {
  asOperatorErrorOrRethrow,
  ignoreOperatorError,
  OperatorError,
  withErrorPrefix,
} from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import type { RpcServer } from "../../rpc/server.ts";
import type { AgentComponent } from "../component.ts";
import type { ReloadableSettings } from "../config/reloadable-settings.ts";
import { isRpcExposedWithoutAuth } from "../config/rpc-exposure.ts";
import {
  type ListenAddresses,
  splitHostAndRequiredPort,
  toLocalDialAddress,
} from "../net/sockets/addresses.ts";

export interface RpcListenerDeps {
  readonly log: StructuredLogger;
  readonly liveSettings: Pick<ReloadableSettings, "settings">;
  /** Holds the RPC address, which is set once the server is listening. */
  readonly listeners: Pick<ListenAddresses, "rpc">;
}

/** Creates the component that binds the RPC server to `rpc_addr`. */
export function createRpcListener(
  { liveSettings, log, listeners }: RpcListenerDeps,
  server: RpcServer,
): AgentComponent {
  const listen = async (): Promise<void> => {
    const { rpcAddr: address } = liveSettings.settings;
    try {
      const { host, port } = withErrorPrefix("listen tcp", () => splitHostAndRequiredPort(address));
      const listening =
        host === "" ? listenOnAllAddresses(server, port) : server.listen(host, port);
      listeners.rpc = toLocalDialAddress(host, await listening);
    } catch (error) {
      const { code, message: reason } = asOperatorErrorOrRethrow(error);
      throw new OperatorError(`Error starting RPC listener: ${reason}`, {
        cause: error,
        code: code === "GOSSIPD_ERR_ADDRESS_IN_USE" ? "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE" : code,
      });
    }
    if (isRpcExposedWithoutAuth(liveSettings.settings)) {
      log.warn(
        { address },
        "RPC is reachable from other hosts without authentication; set rpc_auth",
      );
    }
  };
  return { listen };
}

/** Listens on all addresses: dual-stack if IPv6 is available, otherwise IPv4 only. */
async function listenOnAllAddresses(server: RpcServer, port: number): Promise<number> {
  const bound = await server.listen("::", port).catch(ignoreOperatorError);
  return bound ?? (await server.listen("0.0.0.0", port));
}
