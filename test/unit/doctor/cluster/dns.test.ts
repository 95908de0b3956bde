import { expect, test } from "vitest";
import { checkDnsResolution } from "../../../../src/doctor/cluster/dns.ts";
import type { Resolution } from "../../../../src/observe/resolution.ts";
import { formatProblems, summarizeFindings } from "../helpers.ts";

const name = "web1.node.my.cluster";
const resolution: Resolution = {
  name,
  result: "found",
  places: [{ ip: "10.0.0.1", port: null, weight: 100, target: name }],
  some: null,
  members: [],
  servers: ["0.0.0.0:8600"],
};

test("passes when the system resolver returns the member's address", async () => {
  const lookup = async (): Promise<string[]> => ["10.0.0.1"];
  expect(summarizeFindings(await checkDnsResolution(resolution, lookup))).toEqual([
    `ok: the system resolver can resolve ${name}`,
  ]);
});

test("suggests resolver configuration when the lookup fails", async () => {
  const lookup = () => Promise.reject(new Error("ENOTFOUND"));
  const report = formatProblems(await checkDnsResolution(resolution, lookup));
  expect(report).toContain(`the system resolver cannot resolve ${name}`);
  expect(report).toContain("does not forward queries for my.cluster");
  expect(report).toContain("DNS=127.0.0.1:8600, Domains=~my.cluster");
  expect(report).toContain("server=/my.cluster/127.0.0.1#8600");
});

test("skips the DNS check when there is no DNS server or no valid host name", async () => {
  const lookup = () => expect.fail("it was looked up");
  const places = [{ ...resolution.places[0], target: "0a000001.addr.my.cluster" }];
  for (const input of [{ ...resolution, servers: [] }, { ...resolution, places }, undefined]) {
    expect(await checkDnsResolution(input as Resolution, lookup)).toEqual([]);
  }
});
