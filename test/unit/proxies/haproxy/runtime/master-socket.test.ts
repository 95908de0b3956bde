import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { MasterSocket, parseShowProc } from "../../../../../src/proxies/haproxy/runtime/sockets.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

/** Output of `show proc` captured from HAProxy 2.6.12, with its original whitespace. */
const showProcOutput = `#<PID>          <type>          <reloads>       <uptime>        <version>      
17336           master          5 [failed: 1]   0d00h18m21s     2.6.12-1+deb12u4
# workers
30132           worker          1               0d00h00m01s     2.6.12-1+deb12u4
# old workers
22436           worker          2               0d00h07m34s     2.6.12-1+deb12u4
22296           worker          3               0d00h08m34s     2.6.12-1+deb12u4
# programs
`;

test("parses the workers and reload counts from show proc", () => {
  expect(parseShowProc(showProcOutput)).toEqual({
    master: 17336,
    reloads: 5,
    failed: 1,
    worker: 30132,
    oldWorkers: [22436, 22296],
  });
});

test("parses pre-2.5 output that has no worker and no failure count", () => {
  expect(
    parseShowProc(
      "#<PID> <type> <relative PID> <reloads> <uptime> <version>\n7 master 0 3 0d00h00m08s 2.4.0\n# workers\n# programs",
    ),
  ).toMatchObject({ master: 7, reloads: 3, failed: 0, worker: undefined });
});

test.for(["", "Unknown command: 'show proc'", "# workers\n17 worker 0 0d00h00m01s 2.6"])(
  "returns undefined for output without a master: %j",
  (text) => {
    expect(parseShowProc(text)).toBeUndefined();
  },
);

async function startFakeMaster(serve: (socket: Socket) => void): Promise<string> {
  const path = join(tempDir(), "master.sock");
  const server = createServer({ allowHalfOpen: true }, serve);
  await new Promise<void>((resolve) => server.listen(path, resolve));
  onTestFinished(() => void server.close());
  return path;
}

test("half-closes the connection so that the master responds", async () => {
  const path = await startFakeMaster((socket) => {
    let received = "";
    socket.setEncoding("utf8").on("data", (chunk: string) => {
      received += chunk;
    });
    socket.once("end", () => socket.end(received === "show proc\n" ? showProcOutput : "what?"));
  });
  expect(await new MasterSocket(path, 5_000).state()).toMatchObject({ worker: 30132 });
});

test("reports a missing, wrong or unresponsive master socket with a hint", async () => {
  const socket = (path: string, timeout = 5_000): Promise<unknown> =>
    new MasterSocket(path, timeout).state();
  await expect(socket("/no/such.sock")).rejects.toThrow(
    "master socket /no/such.sock: not found; start HAProxy with -W and pass this path to -S",
  );
  const wrongSocket = await startFakeMaster((client) => client.end("Unknown command\n"));
  await expect(socket(wrongSocket)).rejects.toThrow(/unexpected response to "show proc"/);
  const stuckSocket = await startFakeMaster(
    (client) => void onTestFinished(() => void client.destroy()),
  );
  await expect(socket(stuckSocket, 50)).rejects.toThrow(
    "no response within 50ms; HAProxy may be hung",
  );
});
