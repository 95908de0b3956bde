import { expect, test, vi } from "vitest";
import { checkServers } from "../../../../src/doctor/balancer/server-reachability.ts";
import { ApplicationProblemCache } from "../../../../src/doctor/peer-client.ts";
import { createMember } from "../../../support/members.ts";
import { formatProblems } from "../helpers.ts";

// A remote host that refuses connections cannot be set up without privileges.
vi.mock("../../../../src/system/network/probe.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  probeSocket: () => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" })),
}));

const [ipv4, ipv6] = ["203.0.113.77", "2001:db8::77"];

test.for([
  [ipv6, { listens: "yes", family: "IPv4" }, /on IPv4 only.*to :: /s, /firewall|0\.0\.0\.0/],
  [ipv6, { listens: "loopback" }, /bind the service to :: or/, /0\.0\.0\.0/],
  [ipv6, { listens: "yes", family: "IPv6" }, /a firewall is rejecting/, /IPv4/],
  [ipv4, { listens: "yes", family: "IPv6" }, /does not accept IPv4, a firewall/, /to ::/],
  [ipv4, { listens: "yes" }, /a firewall is rejecting/, /IPv/],
] as const)(
  "explains a refusal at %s by the member's port state %j",
  async ([ip, state, expected, unexpected]) => {
    const server = { name: "web1", location: "x.cfg", isManaged: true, host: ip, port: 8_080 };
    const [findings = []] = await checkServers([server], {
      members: [createMember("web1", { ip })],
      peers: { queryPortState: async () => ({ port: 8_080, others: [], ...state }) },
      applications: new ApplicationProblemCache(undefined),
      reservedPorts: new Set(),
    });
    expect(formatProblems(findings)).toMatch(expected);
    expect(formatProblems(findings)).not.toMatch(unexpected);
  },
);
