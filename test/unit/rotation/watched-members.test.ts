import { expect, test } from "vitest";
import { decodeLbConfig } from "../../../src/rotation/config/config-file.ts";
import type { LbMember } from "../../../src/rotation/model/membership-view.ts";
import { selectWatchedMembers } from "../../../src/rotation/watched-members.ts";
import { createLbMember } from "../../support/members.ts";

const member = (name: string, role: string, status: LbMember["status"] = "alive"): LbMember =>
  createLbMember(name, { status, tags: { role } });

test("watches the alive members of the pools that can act on a local suspicion", () => {
  const pools = [
    { name: "web", members: "role=web", port: 80 },
    { name: "unchecked", members: "role=cache", port: 80, probe: false },
    { name: "patient", members: "role=db", port: 80, on_suspect: "none" },
  ];
  const balancer = { name: "edge", kind: "command", config: "/proxy.cfg", reload: ["true"], pools };
  const config = decodeLbConfig({ state_dir: "/state", balancers: [balancer] }, "test");
  const members = [
    member("web1", "web"),
    member("web2", "web", "failed"),
    member("cache1", "cache"),
    member("db1", "db"),
    member("job1", "job"),
  ];
  expect(selectWatchedMembers(config, members)).toEqual(["web1"]);
});
