import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";

/** Starts a server that closes every connection immediately, and returns its port. */
async function startNonAgentServer(): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

async function runDoctorAt(address: string): Promise<string> {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: address });
  await runCommandLine(["doctor"], terminal);
  return terminal.stdout;
}

test("doctor strips the quotes that a Docker env file leaves around SERF_RPC_ADDR", async () => {
  const address = `127.0.0.1:${await startNonAgentServer()}`;
  expect(await runDoctorAt(`"${address}"`)).toContain(`agent at ${address}: not running`);
});

test("doctor prints an IPv6 agent address in brackets", async () => {
  const address = `[::ffff:127.0.0.1]:${await startNonAgentServer()}`;
  expect(await runDoctorAt(address)).toContain(`agent at ${address}: not running`);
});

test.for([
  { flags: [], result: "fail", verdict: "faults", code: 1 },
  { flags: ["-service=/bin/sh"], result: "warn", verdict: "well", code: 0 },
])(
  'doctor reports an invalid SERF_RPC_ADDR with the result "$result" when run with the flags $flags',
  async (row) => {
    const terminal = new FakeTerminal({ SERF_RPC_ADDR: "127.0.0.1:99999" });
    expect(await runCommandLine(["doctor", "-format=json", ...row.flags], terminal)).toBe(row.code);
    const { findings, verdict } = JSON.parse(terminal.stdout);
    expect(verdict).toBe(row.verdict);
    expect(findings[0]).toMatchObject({
      about: "SERF_RPC_ADDR",
      result: row.result,
      found: "address 99999: invalid port",
    });
  },
);
