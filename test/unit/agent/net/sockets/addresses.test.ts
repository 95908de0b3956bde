import { networkInterfaces } from "node:os";
import { describe, expect, test } from "vitest";
import {
  getSelfJoinWarnings,
  parseJoinTarget,
  parseSeedIp,
  resolveJoinTargets,
} from "../../../../../src/agent/net/seeds/join-targets.ts";
import {
  resolveAdvertisedAddress,
  resolveAdvertiseFlag,
  resolveBindAddress,
  splitHostPort,
  toLocalDialAddress,
} from "../../../../../src/agent/net/sockets/addresses.ts";
import { chooseAdvertiseIp } from "../../../../../src/agent/net/sockets/interfaces.ts";
import { formatAddress, formatIp, parseIp } from "../../../../../src/base/cluster/address.ts";
import { isPublicIp } from "../../../../../src/base/cluster/ip-ranges.ts";
import type { Bytes } from "../../../../../src/base/units.ts";

function ip(text: string): Bytes {
  const bytes = parseIp(text);
  if (bytes === undefined) throw new Error(`no address: ${text}`);
  return bytes;
}

describe("splitHostPort", () => {
  test.for([
    { text: "a", host: "a", port: undefined },
    { text: "a:1", host: "a", port: 1 },
    { text: ":1", host: "", port: 1 },
    { text: "[::1]", host: "::1", port: undefined },
    { text: "[::1]:1", host: "::1", port: 1 },
    { text: "a:HTTP", host: "a", port: 80 },
    { text: "a:+7946", host: "a", port: 7_946 },
    { text: "a:", host: "a", port: 0 },
  ])("splits $text into host and port", ({ text, host, port }) => {
    expect(splitHostPort(text)).toEqual({ host, port });
  });

  test.for([
    { text: "::1", fault: "address ::1: too many colons in address" },
    { text: "a:x", fault: "address tcp/x: unknown port" },
    { text: "a:-1", fault: "address tcp/-1: unknown port" },
    { text: "a:99999", fault: "address 99999: invalid port" },
    { text: "[::1", fault: "address [::1: too many colons in address" },
    { text: "[a", fault: "mismatched brackets in address" },
  ])("rejects the address $text", ({ text, fault }) => {
    expect(() => splitHostPort(text)).toThrow(fault);
  });
});

describe("resolveBindAddress", () => {
  test.for([
    { bind: "127.0.0.5", bound: "127.0.0.5:7946" },
    { bind: "127.0.0.5:1", bound: "127.0.0.5:1" },
    { bind: "[::1]", bound: "[::1]:7946" },
    { bind: "[::1]:1", bound: "[::1]:1" },
    { bind: ":1", bound: "0.0.0.0:1" },
    { bind: "localhost:1", bound: "127.0.0.1:1" },
  ])("resolves the bind address $bind", async ({ bind, bound }) => {
    const { address, notice } = await resolveBindAddress({ bind, interface: "" });
    expect(formatAddress(address)).toBe(bound);
    expect(notice).toBeUndefined();
  });

  const loopback = Object.entries(networkInterfaces()).find(([, all]) =>
    all?.some(({ address }) => address === "127.0.0.1"),
  )?.[0] as string;

  test("uses the interface's address when bound to a wildcard address", async () => {
    const { address, notice } = await resolveBindAddress({
      bind: "0.0.0.0:1",
      interface: loopback,
    });
    expect(formatAddress(address)).toBe("127.0.0.1:1");
    expect(notice).toBe(`Using interface '${loopback}' address '127.0.0.1'`);
  });

  test("rejects a bind address that the interface does not have", async () => {
    const { address } = await resolveBindAddress({ bind: "127.0.0.1:1", interface: loopback });
    expect(formatAddress(address)).toBe("127.0.0.1:1");
    await expect(resolveBindAddress({ bind: "127.0.0.9:1", interface: loopback })).rejects.toThrow(
      `Interface '${loopback}' has no '127.0.0.9' address`,
    );
  });

  test.for([
    { bind: "127.0.0.1:abc", fault: "Invalid bind address: address tcp/abc: unknown port" },
    // The label is too long for DNS, so the lookup fails without a network query.
    { bind: `${"x".repeat(64)}.invalid`, fault: "Invalid bind address: lookup xxx" },
  ])("rejects the bind address $bind", async ({ bind, fault }) => {
    await expect(resolveBindAddress({ bind, interface: "" })).rejects.toThrow(fault);
  });
});

describe("advertise address", () => {
  const bound = { ip: ip("127.0.0.5"), port: 1_234 };

  test.for([
    { text: "", advertised: "127.0.0.5:1234" },
    { text: "10.0.0.1", advertised: "10.0.0.1:1234" },
    { text: "10.0.0.1:5", advertised: "10.0.0.1:5" },
    { text: "[fd00::1]:5", advertised: "[fd00::1]:5" },
    { text: "10.0.0.1:0", advertised: "10.0.0.1:1234" },
    { text: ":5", advertised: "127.0.0.5:5" },
    { text: "0.0.0.0", advertised: "127.0.0.5:1234" },
    { text: "[::]:5", advertised: "127.0.0.5:5" },
  ])(
    "fills in the missing parts of the advertise address '$text' from the bind address",
    async ({ text, advertised }) => {
      const choice = await resolveAdvertiseFlag(text);
      expect(formatAddress(resolveAdvertisedAddress(choice, bound))).toBe(advertised);
    },
  );

  test("keeps an explicit IPv4 advertise address in its 4-byte form", async () => {
    const choice = await resolveAdvertiseFlag("10.0.0.1");
    expect(resolveAdvertisedAddress(choice, bound).ip).toEqual(ip("10.0.0.1"));
    expect(resolveAdvertisedAddress(await resolveAdvertiseFlag(""), bound).ip).toEqual(
      ip("127.0.0.5"),
    );
  });

  test("includes the option name in the error for an invalid advertise address", async () => {
    await expect(resolveAdvertiseFlag("127.0.0.1:abc")).rejects.toThrow(
      "Invalid advertise address: address tcp/abc: unknown port",
    );
  });

  test.for([
    {
      hosts: ["127.0.0.1", "8.8.8.8", "fd00::1", "192.168.1.2", "10.0.0.1"],
      chosen: "192.168.1.2",
    },
    { hosts: ["127.0.0.1", "8.8.8.8", "fe80::1", "fd00::1"], chosen: "fd00::1" },
    { hosts: ["::1", "2a00::1", "169.254.1.1", "8.8.8.8"], chosen: "8.8.8.8" },
    { hosts: ["::1", "fe80::1", "2a00::1"], chosen: "2a00::1" },
    { hosts: ["::1", "127.0.0.1", "fe80::1"], chosen: undefined },
  ])(
    "given the host addresses $hosts and a wildcard bind address, advertises $chosen",
    ({ hosts, chosen }) => {
      const found = chooseAdvertiseIp(hosts.map(ip));
      expect(found === undefined ? undefined : formatIp(found)).toBe(chosen);
    },
  );
});

test.for([
  { text: "8.8.8.8", isIt: true },
  { text: "::ffff:8.8.8.8", isIt: true },
  { text: "2a00::1", isIt: true },
  { text: "172.32.0.1", isIt: true },
  { text: "172.31.0.1", isIt: false },
  { text: "10.255.0.1", isIt: false },
  { text: "::ffff:192.168.0.1", isIt: false },
  { text: "100.64.0.1", isIt: false },
  { text: "127.9.9.9", isIt: false },
  { text: "192.0.2.7", isIt: false },
  { text: "fd12::1", isIt: false },
  { text: "fe80::1", isIt: false },
  { text: "::1", isIt: false },
])("isPublicIp($text) returns $isIt", ({ text, isIt }) => {
  expect(isPublicIp(ip(text))).toBe(isIt);
});

describe("join targets", () => {
  test.for([
    { text: "10.0.0.1", expected: "10.0.0.1" },
    { text: "web1/10.0.0.1:7947", expected: "10.0.0.1" },
    { text: "[fd00::1]:7946", expected: "fd00::1" },
    { text: "balancer:7946", expected: undefined },
    { text: "exec=echo 10.0.0.1", expected: undefined },
  ])("parseSeedIp($text) returns $expected", ({ expected, text }) => {
    expect(parseSeedIp(text)).toEqual(expected && ip(expected));
  });

  test.for([
    { text: "a", target: { host: "a", port: 7 } },
    { text: "a:1", target: { host: "a", port: 1 } },
    { text: "n/a", target: { host: "a", port: 7 } },
    { text: "n/a:1", target: { host: "a", port: 1 } },
    { text: "n/[::1]:1", target: { host: "::1", port: 1 } },
    { text: "[::1]", target: { host: "::1", port: 7 } },
    { text: "::1", target: { host: "::1", port: 7 } },
    { text: "n/fd00::1", target: { host: "fd00::1", port: 7 } },
  ])("parses the join target $text", ({ text, target }) => {
    expect(parseJoinTarget(text, 7)).toEqual(target);
  });

  test.for([
    { bind: "0.0.0.0", seeds: ["127.0.0.1"], listener: "0.0.0.0", advice: ["127.0.0.1:7946"] },
    { bind: "127.0.0.1", seeds: ["n/localhost"], listener: "::", advice: ["localhost:7946"] },
    { bind: "10.0.0.1", seeds: ["10.0.0.1"], listener: "10.0.0.1", advice: ["10.0.0.1:7946"] },
    { bind: "10.0.0.1", seeds: ["10.0.0.1"], listener: "unknown", advice: ["10.0.0.1:7946"] },
    { bind: "10.0.0.1", seeds: ["10.0.0.1"], listener: "10.0.0.9", advice: [] },
    { bind: "10.0.0.1", seeds: ["10.0.0.1", "10.0.0.2"], listener: "::", advice: [] },
    { bind: "10.0.0.1", seeds: ["10.0.0.1:7946"], listener: "::", advice: [] },
    { bind: "127.0.0.2", seeds: ["127.0.0.1"], listener: "::", advice: [] },
  ])(
    "suggests $advice for the seeds $seeds on $bind, port 8000, if $listener has port 7946",
    async ({ advice, bind, listener, seeds }) => {
      const listeners =
        listener === "unknown" ? undefined : [{ ip: listener, port: 7946, inode: "1" }];
      const warn = (port: number) =>
        getSelfJoinWarnings(seeds, { ip: ip(bind), port }, async () => listeners);
      expect((await warn(8000)).map((line) => /mean (\S+)\?/.exec(line)?.[1])).toEqual(advice);
      expect(await warn(7946)).toEqual([]);
    },
  );

  test("deduplicates join targets and uses the bind port for targets without a port", async () => {
    const { targets, failures } = await resolveJoinTargets(
      ["127.0.0.1", "n/127.0.0.2:5", "127.0.0.1:7", "localhost"],
      7,
    );
    expect(failures).toEqual([]);
    expect(targets.map(formatAddress)).toEqual(
      expect.arrayContaining(["127.0.0.1:7", "127.0.0.2:5"]),
    );
    expect(new Set(targets.map(formatAddress)).size).toBe(targets.length);
  });

  test("resolves the remaining targets when some are invalid", async () => {
    const { targets, failures } = await resolveJoinTargets(["/x", "127.0.0.1", "a:b:c"], 7);
    expect(targets).toEqual([{ ip: ip("127.0.0.1"), port: 7 }]);
    expect(failures).toEqual([
      "Failed to resolve /x: empty node name provided",
      "Failed to resolve a:b:c: address a:b:c: too many colons in address",
    ]);
  });
});

test.for([
  { host: "", address: "127.0.0.1:7373" },
  { host: "0.0.0.0", address: "127.0.0.1:7373" },
  { host: "::", address: "[::1]:7373" },
  { host: "::ffff:0.0.0.0", address: "127.0.0.1:7373" },
  { host: "10.1.2.3", address: "10.1.2.3:7373" },
  { host: "2001:db8::5", address: "[2001:db8::5]:7373" },
  { host: "localhost", address: "localhost:7373" },
])("maps the listen host '$host' to the client address $address", ({ host, address }) => {
  expect(toLocalDialAddress(host, 7373)).toBe(address);
});

test.for(["32001", "32001:7946", "0x7d01"])(
  "rejects the number in %j as a bind address, an advertised address and a seed",
  async (text) => {
    await expect(resolveAdvertiseFlag(text)).rejects.toThrow(
      /^Invalid advertise address: lookup \w+: no such host/,
    );
    await expect(resolveBindAddress({ bind: text, interface: "" })).rejects.toThrow(
      /^Invalid bind address: lookup \w+: no such host/,
    );
    expect(await resolveJoinTargets([text], 7_946)).toEqual({
      targets: [],
      failures: [expect.stringContaining("no such host")],
    });
  },
);

test.for([
  ["0:7946", "0.0.0.0:7946"],
  ["127.1", "127.0.0.1:7946"],
  ["2130706433", "127.0.0.1:7946"],
] as const)("still binds the abbreviated address %j to %s", async ([bind, expected]) => {
  const { address } = await resolveBindAddress({ bind, interface: "" });
  expect(formatAddress(address)).toBe(expected);
});
