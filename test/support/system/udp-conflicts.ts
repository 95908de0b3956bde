import { type AddressInfo, Server } from "node:net";
import { onTestFinished, vi } from "vitest";
import { bindUdp } from "../../../src/agent/net/sockets/sockets.ts";

/**
 * Occupies the UDP port of each of the next `count` TCP listeners as soon as the kernel has assigned
 * it, as an unrelated program may have done. Returns those listeners, which are added as they start.
 */
export function occupyUdpPorts(count: number): readonly Server[] {
  const servers: Server[] = [];
  const { listen } = Server.prototype;
  const spy = vi.spyOn(Server.prototype, "listen");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(function (this: Server, ...args) {
    if (servers.length < count) {
      servers.push(this);
      this.once("listening", () => occupyUdpPort(this.address() as AddressInfo));
    }
    return listen.apply(this, args);
  });
  return servers;
}

function occupyUdpPort({ address, port }: AddressInfo): void {
  // `bindUdp` binds synchronously. If it fails, the port is occupied already.
  const bound = bindUdp(address, port).catch(() => undefined);
  onTestFinished(async () => void (await bound)?.close());
}
