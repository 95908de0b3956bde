import { expect, test } from "vitest";
import { examineNames } from "../../src/doctor/names.js";
import type { Resolution } from "../../src/observe/resolution.js";
import { told, words } from "./files.js";

const name = "web1.node.my.cluster";
const resolution: Resolution = {
  name,
  result: "found",
  places: [{ ip: "10.0.0.1", port: null, weight: 100, target: name }],
  some: null,
  members: [],
  servers: ["0.0.0.0:8600"],
};

test("names that the system finds are well", async () => {
  const lookUp = async (): Promise<string[]> => ["10.0.0.1"];
  expect(told(await examineNames(resolution, lookUp))).toEqual([
    `ok: programs on this machine find ${name}`,
  ]);
});

test("a resolver that does not ask the agent is told what to write", async () => {
  const lookUp = () => Promise.reject(new Error("ENOTFOUND"));
  const found = words(await examineNames(resolution, lookUp));
  expect(found).toContain(`programs on this machine do not find ${name}`);
  expect(found).toContain("does not ask there for my.cluster");
  expect(found).toContain("DNS=127.0.0.1:8600, Domains=~my.cluster");
  expect(found).toContain("server=/my.cluster/127.0.0.1#8600");
});

test("an agent that answers no DNS, or has a name that is none, is passed over", async () => {
  const lookUp = () => expect.fail("it was looked up");
  const places = [{ ...resolution.places[0], target: "0a000001.addr.my.cluster" }];
  for (const one of [{ ...resolution, servers: [] }, { ...resolution, places }, undefined]) {
    expect(await examineNames(one as Resolution, lookUp)).toEqual([]);
  }
});
