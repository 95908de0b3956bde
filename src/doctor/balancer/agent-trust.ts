import type { AgentDiagnosticInfo } from "../../observe/agent-setup.ts";
import { listProcessTreeListeners } from "../../system/network/listening-sockets.ts";
import { parseSocketTable, readSocketTable, tcpStates } from "../../system/network/socket-table.ts";
import { sharesRootDirectory } from "../../system/processes/namespaces.ts";
import { isTrustedUser } from "../../system/processes/trust.ts";
import type { ProxyTaskContext } from "./proxy-task-context.ts";

/**
 * Whether the agent runs on this machine with the same root file system. The PID alone is not
 * enough, because a process in another container can have the same PID, so the process must also
 * listen on the agent's RPC port.
 */
export async function isAgentLocal({ pid, rpc }: AgentDiagnosticInfo): Promise<boolean> {
  const [listeners, hasSameFiles] = await Promise.all([
    listProcessTreeListeners(pid),
    sharesRootDirectory(pid),
  ]);
  const listensOnRpcPort = listeners?.some(({ port }) => rpc.endsWith(`:${port}`));
  return listensOnRpcPort === true && hasSameFiles === true;
}

/**
 * Whether doctor may run what the agent names. Any user can listen on the RPC port and claim to be
 * the agent, so the kernel is asked who owns that port.
 */
export async function isAgentTrusted({ connection, target }: ProxyTaskContext): Promise<boolean> {
  if (connection === undefined) return true;
  const listeners = parseSocketTable((await readSocketTable("self")) ?? "", [
    tcpStates.listen,
  ]).filter(({ local }) => local.port === target.port);
  const isOnThisHost =
    /^(localhost|127\.[\d.]+|::1)$/.test(target.host) ||
    listeners.some(({ local }) => local.ip === target.host);
  const isOwnedByTrusted = listeners.length > 0 && listeners.every(({ uid }) => isTrustedUser(uid));
  // The port may be forwarded to a container.
  return (
    isOnThisHost &&
    isOwnedByTrusted &&
    (!connection.setup || (await isAgentLocal(connection.setup)))
  );
}
