import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { packMsgpackValues } from "../../../src/rpc/framing.ts";
import { runAtTerminal, runCliCommand, startCommand } from "../../support/cli/run-command.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** Starts a TCP server that calls `respond` when a client has sent its handshake. */
async function startServer(respond: (socket: Socket) => void) {
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", () => respond(socket));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
}

const respondAsHttp = (socket: Socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n");
const hint = "accepted the connection, but did not complete the RPC handshake";

test.for([
  ["responds with HTTP", respondAsHttp],
  ["closes the connection", (socket: Socket) => socket.end()],
  ["resets the connection", (socket: Socket) => socket.resetAndDestroy()],
] as const)(
  "lists the causes only at a terminal if the server %s during the handshake",
  async ([, respond]) => {
    const server = await startServer(respond);
    const failure = {
      code: 1,
      stdout: expect.stringMatching(/^Error connecting to Serf agent: .*\n$/),
    };
    expect(await runCliCommand(server, "members")).toEqual({ ...failure, stderr: "" });
    expect(await runAtTerminal(server, "members")).toEqual({
      ...failure,
      stderr: expect.stringMatching(
        `^127.0.0.1:${server.port} ${hint}.* forwarded port.* use -rpc-addr`,
      ),
    });
  },
);

test("does not blame the port if the handshake times out", async () => {
  const result = await runAtTerminal(await startServer(() => {}), "health", "-timeout=300ms");
  expect(result).toMatchObject({ code: 1, stderr: "" });
});

test.for(["", "Unsupported IPC version"])(
  "does not blame the port if the server closes it after the handshake response %j",
  async (error) => {
    const response = packMsgpackValues({ Error: error, Seq: 1 });
    const server = await startServer((socket) => socket.end(response));
    const result = await runAtTerminal(server, "members", "-rpc-auth=token");
    expect(result).toMatchObject({ code: 1, stderr: "" });
  },
);

test.for(["drain", "top", "members -watch", "members -agree", "lb status", "lb pause"])(
  "%s suggests another port only at a terminal",
  async (line) => {
    const server = await startServer(respondAsHttp);
    expect((await runAtTerminal(server, ...line.split(" "))).stderr).toContain(hint);
    expect((await runCliCommand(server, ...line.split(" "))).stderr).not.toContain(hint);
  },
);

test("wait suggests another port, and does not claim that the agent is not running", async () => {
  const server = await startServer(respondAsHttp);
  const { stderr } = await runAtTerminal(server, "wait", "-members=1", "-timeout=0");
  expect(stderr).toContain(hint);
  expect(stderr).not.toContain("not running");
});

test("lb watch suggests another port once, although it keeps reconnecting", async () => {
  const pools = [{ name: "web", members: "role=web", port: 80 }];
  const config = { state_dir: "state", balancers: [{ config: "haproxy.cfg", pools }] };
  const directory = tempDir({ "lb.json": JSON.stringify(config), "haproxy.cfg": "" });
  const server = await startServer(respondAsHttp);
  const { result, terminal } = startCommand(
    server,
    "lb",
    "watch",
    "-lb",
    join(directory, "lb.json"),
  );
  terminal.stderrColumns = 80;
  onTestFinished(async () => {
    terminal.interrupt();
    await result;
  });
  await eventually("two attempts", () => terminal.stdout.split("agent unreachable").length > 2);
  expect(terminal.stderr.split(hint)).toHaveLength(2);
});
