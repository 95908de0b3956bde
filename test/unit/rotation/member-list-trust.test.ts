import { expect, test } from "vitest";
import { decodeLbConfig } from "../../../src/rotation/config/config-file.ts";
import { findMemberListProblem } from "../../../src/rotation/member-list-trust.ts";
import type { LbMember } from "../../../src/rotation/model/membership-view.ts";
import { createLbMember } from "../../support/members.ts";

interface Case {
  readonly title: string;
  readonly peers?: readonly LbMember["status"][];
  readonly joined?: boolean;
  /** The local member's role. If set, the pool of `role=web` has `include_self`. */
  readonly role?: string;
  readonly wasTrusted?: boolean;
  readonly problem?: string;
}

function member(name: string, status: LbMember["status"], role = "web"): LbMember {
  return createLbMember(name, { status, tags: { role }, ip: "10.0.0.1", gossipPort: 7946 });
}

test.for<Case>([
  { title: "trusts an agent with an alive peer", peers: ["failed", "alive"] },
  { title: "trusts an agent whose peers have all left", peers: ["left", "left"] },
  { title: "trusts a lone agent that is its own server", role: "web" },
  {
    title: "trusts an isolated agent if the servers are known",
    peers: ["failed"],
    wasTrusted: true,
  },
  { title: "rejects a lone agent", joined: true, wasTrusted: true, problem: "no-peers" },
  {
    title: "rejects a lone agent that its own pool does not select",
    role: "lb",
    problem: "no-peers",
  },
  {
    title: "rejects an agent that waits for a seed, even if it is its own server",
    role: "web",
    joined: false,
    problem: "not-joined",
  },
  {
    title: "rejects an isolated agent if the servers are unknown",
    peers: ["left", "failed"],
    problem: "peers-unreachable",
  },
])("$title", ({ joined, peers = [], problem, role, wasTrusted = false }) => {
  const pools = [{ members: "role=web", port: 80, include_self: role !== undefined }];
  const balancer = { config: "/proxy.conf", kind: "command", reload: ["true"], pools };
  const { balancers } = decodeLbConfig({ balancers: [balancer] }, "test");
  const members = [
    member("lb", "alive", role),
    ...peers.map((status, index) => member(`web${index}`, status)),
  ];
  const report = { self: "lb", members, joined };
  expect(findMemberListProblem(report, balancers, wasTrusted)).toBe(problem);
});
