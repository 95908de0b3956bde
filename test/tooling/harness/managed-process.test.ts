import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, test } from "vitest";
import { ManagedProcess } from "../../support/harness/managed-process.ts";

test("stop kills a child that ignores SIGTERM, together with its process group", async () => {
  // The grandchild holds a connection open, so its close shows that the grandchild has died.
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const grandchild = `'${process.execPath}' -e 'net.connect(${port}, "127.0.0.1")'`;
  const script = `trap "" TERM; ${grandchild} & wait; wait`;
  const child = new ManagedProcess("stubborn", ["/bin/sh", "-c", script], { detached: true });
  const [connection] = (await once(server, "connection")) as [Socket];
  const closed = once(connection.on("error", () => {}).resume(), "close");
  expect(await child.stop(100)).toBe("signal SIGKILL");
  await closed;
  server.close();
});

test("waitFor rejects with the child's output if it exits early", async () => {
  const child = new ManagedProcess("web1", ["/bin/sh", "-c", "echo port in use; exit 3"]);
  await expect(child.waitFor("is ready", () => false)).rejects.toThrow(
    /^web1 ended with exit status 3\n {4}port in use$/,
  );
});

test("waitFor rejects with ENOENT if the program does not exist", async () => {
  const child = new ManagedProcess("haproxy", ["/nonexistent/haproxy"]);
  await expect(child.waitFor("is ready", () => false)).rejects.toThrow(
    /haproxy ended with .*ENOENT/,
  );
});

test("waitFor stops a child that is not ready in time", async () => {
  const child = new ManagedProcess("web1", ["sleep", "60"]);
  await expect(child.waitFor("is ready", () => false, 0)).rejects.toThrow("in vain: web1 is ready");
  expect(await child.ended).toBe("signal SIGTERM");
});
