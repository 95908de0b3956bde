import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer, type Server, Socket } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { InvariantError, OperatorError } from "../../../../../src/base/errors.ts";
import { RuntimeSocket } from "../../../../../src/proxies/haproxy/runtime/sockets.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

function createSocketPath(): string {
  const directory = tempDir();
  return join(directory, "stats.sock");
}

/** Starts a server on a temporary UNIX socket that passes each client to `onClient`. */
async function startServer(onClient: (client: Socket) => void): Promise<string> {
  const path = createSocketPath();
  const clients = new Set<Socket>();
  const server: Server = createServer((client) => {
    clients.add(client);
    client.on("error", () => {});
    onClient(client);
  });
  await new Promise<void>((resolve) => server.listen(path, resolve));
  onTestFinished(() => {
    for (const client of clients) client.destroy();
    server.close();
  });
  return path;
}

/** Emulates HAProxy's interactive mode, in which a newline and the prompt follow each response. */
function respondWith(responses: Readonly<Record<string, string>>): (client: Socket) => void {
  return (client) => {
    let rest = "";
    client.setEncoding("utf8").on("data", (chunk: string) => {
      const lines = (rest + chunk).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) client.write(`${responses[line] ?? ""}\n> `);
    });
  };
}

describe("RuntimeSocket: responses", () => {
  test("returns one response per command, including empty responses and those without a trailing newline", async () => {
    const path = await startServer(
      respondWith({ "show info": "Name: HAProxy\nPid: 7\n", "del server a/b": "Server deleted." }),
    );
    const commands = ["set server a/b state ready", "show info", "del server a/b", "show info", ""];
    expect(await new RuntimeSocket(path, 5_000).send(commands.slice(0, 4))).toEqual([
      ...["", "Name: HAProxy\nPid: 7", "Server deleted.", "Name: HAProxy\nPid: 7"],
    ]);
  });

  test("reassembles responses that arrive one character at a time", async () => {
    const path = await startServer((client) => {
      const text = "\n> one\ntwo\n\n> \n> ";
      for (const [index, character] of [...text].entries()) {
        setTimeout(() => client.write(character), 2 * index);
      }
    });
    expect(await new RuntimeSocket(path, 5_000).send(["a", "b"])).toEqual(["one\ntwo", ""]);
  });

  test("does not connect for an empty batch", async () => {
    expect(await new RuntimeSocket("/nowhere", 10).send([])).toEqual([]);
  });

  test("opens a new connection for each batch", async () => {
    let connections = 0;
    const path = await startServer((client) => {
      connections += 1;
      respondWith({})(client);
    });
    const socket = new RuntimeSocket(path, 5_000);
    await socket.send(["a"]);
    await socket.send(["b", "c"]);
    expect(connections).toBe(2);
  });
});

describe("RuntimeSocket: errors", () => {
  const sendBatch = (path: string, timeout = 5_000): Promise<readonly string[]> =>
    new RuntimeSocket(path, timeout).send(["show info", "show stat"]);

  test("reports a missing socket with its path and a hint", async () => {
    const path = createSocketPath();
    await expect(sendBatch(path)).rejects.toThrow(
      new OperatorError(
        `runtime socket ${path}: not found; start HAProxy, or set "socket" to the path in its "stats socket" line`,
      ),
    );
  });

  test("distinguishes a stale socket file from a missing one", async () => {
    const path = await startServer(() => {});
    const server = createServer();
    // Leave a socket file without a listener, as a killed process does.
    rmSync(path);
    await new Promise<void>((resolve) => server.listen(path, resolve));
    const { linkSync } = await import("node:fs");
    linkSync(path, `${path}.left`);
    await new Promise((resolve) => server.close(resolve));
    await expect(sendBatch(`${path}.left`)).rejects.toThrow(
      "connection refused; check that HAProxy is running",
    );
  });

  test("times out when the socket never responds", async () => {
    const path = await startServer(() => {});
    await expect(sendBatch(path, 50)).rejects.toThrow(
      `runtime socket ${path}: only 0 of 2 responses within 50ms; HAProxy may be hung`,
    );
  });

  test("times out when the socket stalls in the middle of a response", async () => {
    const path = await startServer((client) => client.write("\n> Pid: 7\n\n> half an ans"));
    const connect = vi.spyOn(Socket.prototype, "connect");
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => {
      vi.useRealTimers();
      connect.mockRestore();
    });
    const responses = sendBatch(path, 50);
    await once(connect.mock.contexts[0], "data");
    vi.advanceTimersByTime(50);
    await expect(responses).rejects.toThrow("only 1 of 2 responses within 50ms");
  });

  test("rejects when the socket closes before all responses have arrived", async () => {
    const path = await startServer((client) => client.end("\n> Pid: 7\n\n> "));
    await expect(sendBatch(path)).rejects.toThrow(
      "connection closed after 1 of 2 responses; HAProxy may have stopped or reloaded",
    );
  });

  test("rejects when there are more responses than commands", async () => {
    const path = await startServer((client) => client.write("\n> a\n> b\n> c\n> d"));
    await expect(sendBatch(path)).rejects.toThrow(OperatorError);
  });

  test("rejects without hanging when the peer is not HAProxy", async () => {
    const path = await startServer((client) => client.end("HTTP/1.1 400 Bad Request\r\n\r\n"));
    await expect(sendBatch(path)).rejects.toThrow("closed after 0 of 2 responses");
  });
});

test.for([
  "set server web/s01 state ready; shutdown sessions server web/s02",
  "set server web/s01 state ready\nset server web/s02 state maint",
  "set server web/s\\01 state ready",
  "set ssl cert x <<",
  "show info # and more",
  "set server web/s\u{e9} state ready",
  "",
])("throws before connecting for the unsafe command %j", async (command) => {
  let connected = false;
  const path = await startServer((client) => {
    connected = true;
    respondWith({})(client);
  });
  await expect(new RuntimeSocket(path, 1_000).send(["show info", command])).rejects.toThrow(
    InvariantError,
  );
  expect(connected).toBe(false);
});
