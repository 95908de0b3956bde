import { isIP } from "node:net";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  bytesEqual,
  formatAddress,
  formatIp,
  isSameAddress,
  parseIp,
  toIpv4MappedIp,
  unmapIpv4,
} from "../../../../src/base/cluster/address.ts";

const bytes = (hex: string): Uint8Array => Uint8Array.from(Buffer.from(hex, "hex"));

describe("formatIp and parseIp", () => {
  test.for([
    { ip: "7f000001", text: "127.0.0.1" },
    { ip: "00000000", text: "0.0.0.0" },
    { ip: "ffffffff", text: "255.255.255.255" },
    { ip: "00000000000000000000000000000000", text: "::" },
    { ip: "00000000000000000000000000000001", text: "::1" },
    { ip: "20010db8000000000000000000000001", text: "2001:db8::1" },
    { ip: "20010db8000000010000000000000001", text: "2001:db8:0:1::1" },
    { ip: "20010db8000000000001000000000001", text: "2001:db8::1:0:0:1" },
    { ip: "20010000000100020003000400050006", text: "2001:0:1:2:3:4:5:6" },
    { ip: "20010db8000100020003000400050000", text: "2001:db8:1:2:3:4:5:0" },
    { ip: "fe800000000000000000000000000000", text: "fe80::" },
    { ip: "0001000200030004000500060000abcd", text: "1:2:3:4:5:6:0:abcd" },
  ])("round-trips $ip as $text", ({ ip, text }) => {
    expect(formatIp(bytes(ip))).toBe(text);
    expect(parseIp(text)).toEqual(bytes(ip));
  });

  test.for([
    { ip: "00000000000000000000ffff7f000001", text: "127.0.0.1" },
    { ip: "", text: "<nil>" },
    { ip: "01", text: "?01" },
    { ip: "0102030405", text: "?0102030405" },
  ])("formats $ip as $text, like Go", ({ ip, text }) => {
    expect(formatIp(bytes(ip))).toBe(text);
  });

  test.for([
    { text: "::ffff:127.0.0.1", ip: "00000000000000000000ffff7f000001" },
    { text: "64:ff9b::192.0.2.33", ip: "0064ff9b0000000000000000c0000221" },
    { text: "1:2:3:4:5:6:1.2.3.4", ip: "00010002000300040005000601020304" },
    { text: "2001:DB8::A", ip: "20010db800000000000000000000000a" },
    { text: "1::", ip: "00010000000000000000000000000000" },
    { text: "1:2:3:4:5:6:7::", ip: "00010002000300040005000600070000" },
    { text: "::2:3:4:5:6:7:8", ip: "00000002000300040005000600070008" },
  ])("parses $text as $ip", ({ text, ip }) => {
    expect(parseIp(text)).toEqual(bytes(ip));
  });

  test.for([
    "",
    "localhost",
    "1.2.3",
    "1.2.3.",
    "1.2.3.4.",
    "1.2.3.4\n",
    "1.2.3.4.5",
    "1.2.3.256",
    "01.2.3.4",
    "1.2.3.-4",
    "1.2.3.4 ",
    "0x7f.0.0.1",
    ":",
    ":::",
    "1::2::3",
    "1:2:3:4:5:6:7",
    "1:2:3:4:5:6:7:8:9",
    "1:2:3:4:5:6:7:8::",
    "::12345",
    "::g",
    "1.2.3.4::",
    "::1.2.3.4:5",
    "::1.2.3",
    "1:2:3:4:5:6:7:1.2.3.4",
    "fe80::1%eth0",
    "[::1]",
  ])('rejects "%s" as an IP address', (text) => {
    expect(parseIp(text)).toBeUndefined();
  });

  test("round-trips any IP address through a string that net.isIP accepts", async () => {
    const ip = fc.oneof(
      fc.uint8Array({ minLength: 4, maxLength: 4 }),
      fc.array(fc.constantFrom(0, 0, 0, 1, 0xff), { minLength: 16, maxLength: 16 }),
      fc.uint8Array({ minLength: 16, maxLength: 16 }),
    );
    await fc.assert(
      fc.property(ip, (input) => {
        const ipBytes = Uint8Array.from(input);
        const text = formatIp(ipBytes);
        expect(isIP(text)).not.toBe(0);
        expect(parseIp(text)).toEqual(unmapIpv4(ipBytes));
      }),
      { numRuns: 500 },
    );
  });

  test("accepts exactly the strings that net.isIP accepts", async () => {
    const part = fc.constantFrom(
      "0",
      "1",
      "255",
      "256",
      "ffff",
      "10000",
      "",
      ":",
      "::",
      ".",
      "1.2.3.4",
    );
    const text = fc.array(part, { maxLength: 10 }).map((parts) => parts.join(""));
    const colons = fc.array(part, { maxLength: 10 }).map((parts) => parts.join(":"));
    await fc.assert(
      fc.property(fc.oneof(text, colons), (input) => {
        expect(parseIp(input)?.length).toBe({ 0: undefined, 4: 4, 6: 16 }[isIP(input)]);
      }),
      { numRuns: 2_000 },
    );
  });
});

describe("address formatting and comparison", () => {
  test.for([
    { ip: "7f000001", port: 7_946, text: "127.0.0.1:7946" },
    { ip: "00000000000000000000ffff7f000001", port: 1, text: "127.0.0.1:1" },
    { ip: "20010db8000000000000000000000001", port: 0, text: "[2001:db8::1]:0" },
  ])("formats an address as $text", ({ ip, port, text }) => {
    expect(formatAddress({ ip: bytes(ip), port })).toBe(text);
  });

  test("treats addresses as equal only if both IP and port match", () => {
    const address = { ip: bytes("7f000001"), port: 1 };
    expect(isSameAddress(address, { ip: bytes("7f000001"), port: 1 })).toBe(true);
    expect(isSameAddress(address, { ...address, port: 2 })).toBe(false);
    expect(isSameAddress(address, { ...address, ip: bytes("7f000002") })).toBe(false);
  });

  test.for([
    { left: "", right: "", same: true },
    { left: "01", right: "", same: false },
    { left: "0102", right: "0102", same: true },
    { left: "0102", right: "0103", same: false },
    { left: "0102", right: "010203", same: false },
  ])('bytesEqual("$left", "$right") returns $same', ({ left, right, same }) => {
    expect(bytesEqual(bytes(left), bytes(right))).toBe(same);
  });
});

test.for([
  ["10.0.0.1", "10.0.0.1", true],
  ["::ffff:10.0.0.1", "10.0.0.1", true],
  ["10.0.0.1", "::ffff:10.0.0.1", true],
  ["::ffff:10.0.0.1", "10.0.0.2", false],
  ["fd00::10.0.0.1", "10.0.0.1", false],
  ["fd00::1", "fd00::1", true],
] as const)("isSameAddress for %s and %s returns %s", ([a, b, same]) => {
  const address = { ip: parseIp(a) as Uint8Array, port: 7946 };
  const from = { ip: parseIp(b) as Uint8Array, port: 7946 };
  expect(isSameAddress(address, from)).toBe(same);
  expect(isSameAddress(address, { ...from, port: 7947 })).toBe(false);
});

test("converts IPv4 to and from the mapped form and leaves IPv6 unchanged", () => {
  const [short, long] = [bytes("0a000001"), bytes("00000000000000000000ffff0a000001")];
  const ipv6 = bytes("fd000000000000000000000000000001");
  expect([short, long, ipv6].map(toIpv4MappedIp)).toEqual([long, long, ipv6]);
  expect([short, long, ipv6].map(unmapIpv4)).toEqual([short, short, ipv6]);
});
