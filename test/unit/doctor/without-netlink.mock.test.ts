import { expect, test, vi } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { checkServers } from "../../../src/doctor/balancer/server-reachability.ts";
import { checkSeeds } from "../../../src/doctor/cluster/seeds.ts";
import { ApplicationProblemCache } from "../../../src/doctor/peer-client.ts";
import { createMember } from "../../support/members.ts";
import { formatProblems } from "./helpers.ts";

vi.mock("../../../src/system/network/network-interfaces.ts", () => ({
  readInterfaces() {
    throw new OperatorError("AF_NETLINK sockets are not permitted");
  },
}));

// A remote host that refuses connections cannot be set up without privileges.
vi.mock("../../../src/system/network/probe.ts", () => ({
  probeSocket: () => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" })),
}));

const ip = "203.0.113.77";

test("accepts a remote seed although the interfaces cannot be listed", () => {
  const reach = { address: `${ip}:7946`, tcp: "answers", udp: "answers" };
  const probe = { seed: ip, error: null, targets: [{ ip, port: 7_946, reach }] };
  const agent = { encrypted: false, bound: "203.0.113.78:7946" };
  expect(checkSeeds([probe], agent)).toMatchObject([{ result: "ok" }]);
});

test("explains a refused connection although the interfaces cannot be listed", async () => {
  const server = { name: "web1", location: "x.cfg", isManaged: true, host: ip, port: 8_080 };
  const [findings] = await checkServers([server], {
    members: [createMember("web1", { ip })],
    peers: { queryPortState: async (_node, port) => ({ port, others: [], listens: "loopback" }) },
    applications: new ApplicationProblemCache(undefined),
    reservedPorts: new Set(),
  });
  expect(formatProblems(findings)).toContain("on web1 listens on port 8080 on loopback only");
});
