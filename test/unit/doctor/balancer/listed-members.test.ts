import { expect, test } from "vitest";
import { checkListedMembers } from "../../../../src/doctor/balancer/listed-members.ts";
import { address } from "../../../support/cluster/swim-host.ts";
import { createMember } from "../../../support/members.ts";

function memberAt(ip: string, name: string, role: string, status: string) {
  return { ...createMember(name, { status, tags: { role } }), address: address(`${ip}:7946`) };
}

async function check(...departed) {
  const members = [memberAt("10.0.0.1", "web1", "web", "alive"), ...departed];
  const context = { connection: { self: "lb", members }, handlerEnv: {} };
  const listed = new Set(["10.0.0.1", "10.0.0.2"]);
  return JSON.stringify(await checkListedMembers("haproxy.cfg", listed, context));
}

test("ignores departed members whose address an alive member has taken over", async () => {
  const tasks = ["failed", "left"].map((status) => memberAt("10.0.0.1", status, "task", status));
  expect(await check(...tasks)).toBe(await check());
});

test("warns about a failed member whose own line is still in the file", async () => {
  expect(await check(memberAt("10.0.0.2", "web2", "web", "failed"))).toContain("web2 (failed)");
});
