import { expect, test } from "vitest";
import { member, runDnsQuery } from "../../support/dns/query-helpers.ts";

const members = [
  member("web1", 1, { role: "web", port: "80", version: "1.2.3", "app.tier": "front" }),
  member("shop.example", 2, { role: "shop.api", port: "80", version: "1.2.4", zone: "a" }),
  member("pay", 3, { role: "pay.db" }),
  member("db", 4, { role: "db", app: "pay" }),
  member("Ärger\\1", 5, { role: "k" }),
];

test.for([
  ["web.service.dc1", 1],
  ["web.service.DC1.dc", 1],
  ["1.2.3.web.service.dc1", 1],
  ["_web._tcp.dc1", 1],
  ["_web._tcp.service.dc1.dc", 1],
  ["_web._front.service.dc1", 1],
  ["one.web.service.dc1", 1],
  ["shop.example.node.dc1", 2],
  ["0a000001.addr.dc1", 1],
  ["shop.api", 2],
  ["shop.api.service", 2],
  ["_shop.api._tcp", 2],
  ["_shop.api._a.service", 2],
  ["1.2.4.shop.api.service", 2],
  ["1.2.3.version.tag", 1],
  ["front.app.tier.tag", 1],
  ["pay.db", 3],
  ["pay.db.service", 4],
  ["ÄRGER\\1.node", 5],
] as const)("resolves %s to member %i", ([name, lastOctet]) => {
  expect(runDnsQuery(`A ${name}.gossipd`, { members }).answers).toEqual([`10.0.0.${lastOctet}`]);
  // Resolvers that minimize query names stop at the first parent that does not exist.
  const labels = name.split(".");
  for (let start = 1; start < labels.length; start += 1) {
    const parent = `${labels.slice(start).join(".")}.gossipd`;
    expect(runDnsQuery(`A ${parent}`, { members }).rcode, parent).toBe("NOERROR");
  }
});

test.for([
  "web.service.dc2",
  "web.service.dc2.dc",
  "web.service.dc1.dc1",
  "web.service.default.ns",
  "web.query",
  "web.connect",
  "shop",
  "1.2.version.tag",
  "1.2.4.web.service",
  "ärger\\1.node",
  // Unicode folds the Kelvin sign to "k", but DNS does not.
  "\u212a",
])("returns NXDOMAIN for %s", (name) => {
  expect(runDnsQuery(`A ${name}.gossipd`, { members }).rcode).toBe("NXDOMAIN");
});

test("resolves a role that is named like the datacenter", () => {
  const options = { members: [member("a", 1, { role: "dc1" })] };
  for (const name of ["dc1", "dc1.service", "dc1.service.dc1"]) {
    expect(runDnsQuery(`A ${name}.gossipd`, options).answers).toEqual(["10.0.0.1"]);
  }
});
