import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { runProgram } from "../../src/cli/main.js";
import { FakeTerminal } from "./fake-terminal.js";

/** The port of a server that hangs up at once, as no agent does. */
async function portOfNoAgent(): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

async function diagnosisWith(address: string): Promise<string> {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: address });
  await runProgram(["doctor"], terminal);
  return terminal.stdout;
}

test("SERF_RPC_ADDR may stand in quotes, as an env file of Docker leaves it", async () => {
  const address = `127.0.0.1:${await portOfNoAgent()}`;
  expect(await diagnosisWith(`"${address}"`)).toContain(`agent at ${address}: it is not running`);
});

test("an IPv6 address of the agent keeps its brackets", async () => {
  const address = `[::ffff:127.0.0.1]:${await portOfNoAgent()}`;
  expect(await diagnosisWith(address)).toContain(`agent at ${address}: it is not running`);
});

test("an SERF_RPC_ADDR that is no address is refused in one line", async () => {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: "127.0.0.1:99999" });
  expect(await runProgram(["doctor"], terminal)).not.toBe(0);
  expect(terminal.stdout + terminal.stderr).toContain("address 99999: invalid port");
});
