import { parseIp } from "../../base/address.js";
import { asFault, ignoreFault, OperatorError } from "../../base/errors.js";
import type { RpcServer } from "../../rpc/server.js";
import type { Settings } from "../config/settings.js";
import type { AgentContext } from "../context.js";
import { localAddress, splitRpcAddress } from "../net/addresses.js";
import { isLoopback } from "../net/ip-ranges.js";
import type { AgentPart } from "../part.js";

/** Makes the agent's RPC server listen at `rpc_addr`. */
export function rpcListener({ live, log, served }: AgentContext, server: RpcServer): AgentPart {
  const serve = async (): Promise<void> => {
    const { rpcAddr: address } = live.settings;
    try {
      const { host, port } = splitRpcAddress(address);
      const listening = host === "" ? listenEverywhere(server, port) : server.listen(host, port);
      served.rpc = localAddress(host, await listening);
    } catch (error) {
      const reason = asFault(error).message.replace(/^address/, "listen tcp: address");
      throw new OperatorError(`Error starting RPC listener: ${reason}`, { cause: error });
    }
    if (isRpcOpen(live.settings)) {
      log.warn({ address }, "other machines command this agent without a token, set rpc_auth");
    }
  };
  return { serve, stop: () => server.close() };
}

/** Without a host all addresses are meant, of both families where the system has both. */
async function listenEverywhere(server: RpcServer, port: number): Promise<number> {
  const bound = await server.listen("::", port).catch(ignoreFault);
  return bound ?? (await server.listen("0.0.0.0", port));
}

/** Whether other machines command the agent without a token. */
export function isRpcOpen({ rpcAddr, rpcAuth }: Pick<Settings, "rpcAddr" | "rpcAuth">): boolean {
  if (rpcAddr === "" || rpcAuth !== "") return false;
  const [, v6, host = v6] = /^(?:\[(.*)\]|([^:]*)):[^:]+$/.exec(rpcAddr) ?? [];
  if (host === undefined) return false;
  const ip = parseIp(host);
  return ip === undefined ? host !== "localhost" : !isLoopback(ip);
}
