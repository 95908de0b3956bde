import { expect, test, vi } from "vitest";
import { mayBeForwarded } from "../../../../src/system/network/local-client.ts";

vi.mock("../../../../src/system/processes/user-namespace.ts", () => ({
  isInRootlessPodman: () => true,
}));

test.for([
  { address: "10.89.0.2", expected: true },
  { address: "127.0.0.1", expected: false },
  { address: "::1", expected: false },
])(
  "in rootless Podman, a client of a listener on $address may be forwarded: $expected",
  ({ address, expected }) => {
    expect(mayBeForwarded({ localAddress: address, remoteAddress: address }, false)).toBe(expected);
  },
);
