import { isLoopbackHost } from "../../base/cluster/ip-ranges.ts";
import type { Settings } from "./settings.ts";

/** Whether the RPC listener accepts unauthenticated connections from other hosts. */
export function isRpcExposedWithoutAuth({
  rpcAddr,
  rpcAuth,
}: Pick<Settings, "rpcAddr" | "rpcAuth">): boolean {
  if (rpcAddr === "" || rpcAuth !== "") return false;
  const [, v6, host = v6] = /^(?:\[(.*)\]|([^:]*)):[^:]+$/.exec(rpcAddr) ?? [];
  return host !== undefined && !isLoopbackHost(host);
}
