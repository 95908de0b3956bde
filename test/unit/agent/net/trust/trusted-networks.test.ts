import { expect, test } from "vitest";
import {
  checkConfiguredAddresses,
  createGossipTrustMatcher,
  createTrustMatcher,
} from "../../../../../src/agent/net/trust/trusted-networks.ts";
import { parseIp } from "../../../../../src/base/cluster/address.ts";

const keyless = {
  encryptKey: "",
  keyringFile: "",
  encryptVerifyIncoming: true,
  trustedNetworks: [],
};

test.for([
  "127.0.0.1",
  "10.1.2.3",
  "172.17.0.2",
  "::ffff:192.168.1.1",
  "100.101.0.1",
  "169.254.1.1",
  "198.18.0.1",
  "240.0.0.1",
  "::1",
  "fd7a:115c:a1e0::1",
  "fe80::1",
  "fec0::1",
])("trusts %s without a setting", (ip) => {
  expect(createTrustMatcher([])(parseIp(ip))).toBe(true);
});

test.for([
  { networks: [], ip: "203.0.113.7", isTrusted: false },
  { networks: [], ip: "::ffff:203.0.113.7", isTrusted: false },
  { networks: [], ip: "2001:db8::7", isTrusted: false },
  { networks: ["203.0.113.0/29"], ip: "203.0.113.7", isTrusted: true },
  { networks: ["203.0.113.0/29"], ip: "::ffff:203.0.113.7", isTrusted: true },
  { networks: ["203.0.113.0/29"], ip: "203.0.113.8", isTrusted: false },
  { networks: ["::ffff:203.0.113.7"], ip: "203.0.113.7", isTrusted: true },
  { networks: ["::ffff:203.0.113.0/125"], ip: "::ffff:203.0.113.7", isTrusted: true },
  { networks: ["::ffff:203.0.113.0/125"], ip: "203.0.113.8", isTrusted: false },
  { networks: ["203.0.113.0/29"], ip: "10.0.0.1", isTrusted: true },
  { networks: ["198.51.100.1", "2001:db8::/64"], ip: "2001:db8::7", isTrusted: true },
  { networks: ["0.0.0.0/0"], ip: "2001:db8::7", isTrusted: false },
])("trusts $ip with trusted_networks $networks: $isTrusted", ({ ip, isTrusted, networks }) => {
  expect(createTrustMatcher(networks)(parseIp(ip))).toBe(isTrusted);
});

test("names the setting in the error for an invalid range, even if a key is set", () => {
  const settings = { ...keyless, encryptKey: "key", trustedNetworks: ["203.0.113.0/33"] };
  expect(() => createGossipTrustMatcher(settings)).toThrow(
    'trusted_networks: invalid IP address or CIDR range "203.0.113.0/33"',
  );
});

test.for([
  { changes: {}, isTrusted: false },
  { changes: { encryptKey: "key" }, isTrusted: true },
  { changes: { keyringFile: "keys.json" }, isTrusted: true },
  { changes: { encryptKey: "key", encryptVerifyIncoming: false }, isTrusted: false },
])("gossips with a public address under $changes: $isTrusted", ({ changes, isTrusted }) => {
  const matches = createGossipTrustMatcher({ ...keyless, ...changes });
  expect(matches(parseIp("203.0.113.7"))).toBe(isTrusted);
});

test.for([
  { bind: "203.0.113.7", advertise: "" },
  { bind: "0.0.0.0", advertise: "203.0.113.7" },
  { bind: "203.0.113.7", advertise: "10.0.0.1" },
])("refuses -bind $bind with -advertise $advertise", ({ advertise, bind }) => {
  expect(() => checkConfiguredAddresses(keyless, parseIp(bind), parseIp(advertise))).toThrow(
    /public address 203\.0\.113\.7 without an encryption key.*trusted_networks/,
  );
});

test.for(["0.0.0.0", "::", "10.0.0.1"])("accepts -bind %s", (bind) => {
  expect(() => checkConfiguredAddresses(keyless, parseIp(bind), undefined)).not.toThrow();
});

test("does not ask for a key if the agent has one that is not enforced", () => {
  const settings = { ...keyless, encryptKey: "key", encryptVerifyIncoming: false };
  expect(() => checkConfiguredAddresses(settings, parseIp("203.0.113.7"), undefined)).toThrow(
    "while encrypt_verify_incoming is false",
  );
});

test("rejects an IPv4-mapped range whose prefix counts only the bits of the IPv4 address", () => {
  expect(() => createTrustMatcher(["::ffff:203.0.113.0/24"])).toThrow(
    'trusted_networks: invalid IP address or CIDR range "::ffff:203.0.113.0/24"',
  );
});
