import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { onTestFinished } from "vitest";

/**
 * Makes this process's server on `port` see every new client at `ip`, until the test ends. A real
 * client on another host needs a network namespace, and so root.
 */
export function fakeClientAddress(port: number, ip: string): void {
  const onSocket = (message: unknown): void => {
    const { socket } = message as { socket: Socket };
    if (socket.localPort === port) Object.defineProperty(socket, "remoteAddress", { value: ip });
  };
  subscribe("net.server.socket", onSocket);
  onTestFinished(() => void unsubscribe("net.server.socket", onSocket));
}
