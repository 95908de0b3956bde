import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import {
  filterConnectionsTo,
  listTcpConnections,
} from "../../../../src/system/network/tcp-connections.ts";

async function listen() {
  const accepted: Socket[] = [];
  const server = createServer((socket) => accepted.push(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    for (const socket of accepted) socket.destroy();
    server.close();
  });
  return { ip: "127.0.0.1", port: (server.address() as AddressInfo).port };
}

/** Starts a process that holds one connection to each of `ports`. */
async function startClient(...ports: number[]) {
  const script = `Promise.all(${JSON.stringify(ports)}.map((port) =>
    events.once(net.connect(port, "127.0.0.1"), "connect"))).then(() => console.log("connected"))`;
  const child = spawn(process.execPath, ["-e", script]);
  onTestFinished(() => void child.kill());
  await once(child.stdout, "data");
  return child;
}

describe.runIf(process.platform === "linux")("listTcpConnections", () => {
  test("lists the connections of the given process to an address, and no others", async () => {
    const [first, second] = [await listen(), await listen()];
    const { pid = 0 } = await startClient(first.port, first.port, second.port);
    const own = connect(first.port, first.ip).on("error", () => {});
    await once(own, "connect");
    const connections = (await listTcpConnections([pid])) ?? [];
    expect(filterConnectionsTo(connections, first).map((item) => item.pid)).toEqual([pid, pid]);
    expect(filterConnectionsTo(connections, second)).toHaveLength(1);
  });

  test("lists every connection of a table that takes several reads, and tells clients apart", async () => {
    const { port } = await listen();
    const { pid = 0 } = await startClient(...Array(100).fill(port));
    const listDirections = async (owner: number) =>
      (await listTcpConnections([owner]))
        ?.filter(({ local, remote }) => [local.port, remote.port].includes(port))
        .map(({ isIncoming }) => isIncoming);
    await expect.poll(() => listDirections(pid)).toEqual(Array(100).fill(false));
    await expect.poll(() => listDirections(process.pid)).toEqual(Array(100).fill(true));
  });

  test("reports no connections for a process that has exited", async () => {
    const child = await startClient((await listen()).port);
    child.kill();
    await once(child, "exit");
    expect(await listTcpConnections([child.pid ?? 0])).toEqual([]);
  });
});
