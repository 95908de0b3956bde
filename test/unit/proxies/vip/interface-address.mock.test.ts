import { expect, test, vi } from "vitest";
import { InterfaceAddressManager } from "../../../../src/proxies/vip/interface-address.ts";
import type { VirtualIpConfig } from "../../../../src/rotation/config/config.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

/** Mocks an `ip` command that succeeds without changing anything. */
vi.mock("../../../../src/rotation/run-program.ts", () => ({
  runProgram: async (_argv: string[], { onStdout }: { onStdout?: (chunk: Buffer) => void }) => {
    onStdout?.(Buffer.from("2: nowhere0: <UP> mtu 1500\n    inet 192.0.2.1/24 scope global\n"));
    return { code: 0, output: "" };
  },
}));

vi.mock("node:os", () => ({
  networkInterfaces: () => ({ nowhere0: [{ address: "192.0.2.1", cidr: "192.0.2.1/24" }] }),
}));

test.for([
  { address: "192.0.2.2/24", step: "add", error: "192.0.2.2 could not be added" },
  { address: "192.0.2.1/24", step: "remove", error: "192.0.2.1 could not be removed" },
] as const)(
  'rejects with "$error" when the ip command has no effect',
  async ({ address, step, error }) => {
    const interfaceAddress = new InterfaceAddressManager(
      { address } as VirtualIpConfig,
      new RecordedLog(),
    );
    await expect(interfaceAddress[step]()).rejects.toThrow(
      `${error}: the ip command succeeded, but the interface's addresses did not change`,
    );
  },
);
