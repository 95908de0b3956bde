import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { onTestFinished } from "vitest";

/**
 * Makes this process's server on `port` see every new client at `ip`, until the test ends. A real
 * client on another host needs a network namespace, and so root. `localIp` replaces the address that the
 * client has connected to.
 */
export function fakeClientAddress(port: number, ip: string, localIp?: string): void {
  const onSocket = (message: unknown): void => {
    const { socket } = message as { socket: Socket };
    if (socket.localPort !== port) return;
    Object.defineProperty(socket, "remoteAddress", { value: ip });
    if (localIp !== undefined) Object.defineProperty(socket, "localAddress", { value: localIp });
  };
  subscribe("net.server.socket", onSocket);
  onTestFinished(() => void unsubscribe("net.server.socket", onSocket));
}
