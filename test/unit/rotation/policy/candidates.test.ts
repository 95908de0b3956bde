import { describe, expect, test } from "vitest";
import type { PoolConfig } from "../../../../src/rotation/config/config.ts";
import type { MemberRejection } from "../../../../src/rotation/model/desired-state.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { indexMembersByName, PoolCandidates } from "../../../../src/rotation/policy/candidates.ts";
import { createView, member, webMembers, webPool } from "../../../support/lb/policy.ts";
import type { LbMemberOverrides } from "../../../support/members.ts";

function candidates(members: readonly LbMember[], pool: Partial<PoolConfig> = {}): PoolCandidates {
  return new PoolCandidates({ ...webPool, ...pool }, indexMembersByName(createView(members)));
}

const nodes = (found: PoolCandidates): string[] =>
  [...found.byKey.values()].map(({ node }) => node);
const formatRejections = (refused: readonly MemberRejection[]): string[] =>
  refused.map(({ node, reason }) => `${node}: ${reason}`);

const maliciousValues = [
  'a"b',
  "a'b",
  "a`b",
  "a\nserver evil 10.6.6.6:80",
  "a\r\nb",
  "a;b",
  "a b",
  "a\tb",
  "a\\b",
  "a/b",
  "../../etc/passwd",
  "#",
  "{{ x }}",
  "{% include 'x' %}",
  "$(reboot)",
  "`reboot`",
  "$" + "{x}",
  "\u0000",
  "\u202e",
  "\ud800",
  "ü",
  "-rf",
  "",
  " ",
  "x".repeat(10_000),
  "1".repeat(10_000),
  "\n".repeat(10_000),
];

describe("member validation", () => {
  test.for<[string, (value: string) => LbMember]>([
    ["name", (value) => ({ ...member("web2"), name: value })],
    ["address", (value) => ({ ...member("web2"), ip: value })],
    ["address tag", (value) => member("web2", { tags: { lb_addr: value } })],
    ["port tag", (value) => member("web2", { tags: { port: value } })],
    ["weight tag", (value) => member("web2", { tags: { weight: value } })],
  ])("rejects only the member that has a malicious %s", ([_, build]) => {
    for (const value of maliciousValues) {
      const found = candidates([member("web1"), build(value), member("web3")]);
      expect(nodes(found)).toEqual(["web1", "web3"]);
      expect(found.refused).toHaveLength(1);
      for (const { node, reason } of found.refused) {
        expect(reason).toMatch(/^[\P{C}]{10,303}$/u);
        expect(node).toMatch(/^[\P{C}]{0,67}$/u);
        expect(reason).not.toContain("\n");
      }
    }
  });

  test("removes unsafe tag names and values from a server without rejecting its member", () => {
    for (const value of maliciousValues) {
      const found = candidates([member("web1", { tags: { note: value, [value]: "x" } })]);
      const [server] = found.byKey.values();
      const allowed = [/^[A-Za-z_][A-Za-z0-9_.-]*$/, /^[^\p{C}\p{Z}"'`#;\\{}$]*$/u] as const;
      for (const [name, text] of server?.tags ?? []) {
        expect(name).toMatch(allowed[0]);
        expect(text).toMatch(allowed[1]);
      }
      expect(server?.tags.get("role")).toBe("web");
    }
  });

  test.for(["240.0.0.1", "254.255.0.1"])("accepts a member at %s", (ip) => {
    expect(formatRejections(candidates([member("web1", { ip })]).refused)).toEqual([]);
  });

  test.for<[LbMemberOverrides, string]>([
    [{ tags: { port: "0" } }, 'tag port: port "0" must be a number from 1 to 65535'],
    [{ tags: { port: "080" } }, 'tag port: port "080" must be a number from 1 to 65535'],
    [{ tags: { weight: "257" } }, 'tag weight: weight "257" must be a number from 0 to 256'],
    [{ tags: { lb_addr: "localhost" } }, 'tag lb_addr: "localhost" is not an IP address'],
    [{ ip: "0.0.0.0" }, "address 0.0.0.0 is not a unicast host address"],
    [{ ip: "239.255.0.1" }, "address 239.255.0.1 is not a unicast host address"],
    [{ ip: "255.255.255.0" }, "address 255.255.255.0 is not a unicast host address"],
    [
      { tags: { port: "x", weight: "y" } },
      'tag port: port "x" must be a number from 1 to 65535; tag weight: weight "y" must be a number from 0 to 256',
    ],
  ])("rejects a member with %j and lists every error", ([traits, reason]) => {
    expect(formatRejections(candidates([member("web1", traits)]).refused)).toEqual([
      `web1: ${reason}`,
    ]);
    expect(candidates([member("web1", { ...traits, status: "failed" })]).refused).toEqual([]);
  });

  test("rejects a member without a port tag when the pool has no default port", () => {
    const members = [member("web1"), member("web2", { tags: { port: "81" } })];
    const found = candidates(members, { port: undefined });
    expect(nodes(found)).toEqual(["web2"]);
    expect(formatRejections(found.refused)).toEqual([
      "web1: no service port; set the member's port tag or the pool's \"port\"",
    ]);
  });

  test("reports each of 1,000 rejected members, sorted by name", () => {
    const members = webMembers(1_000, { tags: { port: "x" } });
    const names = candidates(members).refused.map(({ node }) => node);
    expect(names).toEqual(members.map(({ name }) => name).sort());
  });
});

test("picks the same address in any order if a view lists a name twice", () => {
  const members = ["10.0.0.1", "10.0.0.2"].map((ip) => member("web1", { ip }));
  const picked = [members, members.toReversed()].map(
    (list) => indexMembersByName(createView(list)).get("web1")?.member.ip,
  );
  expect(picked).toEqual(["10.0.0.1", "10.0.0.1"]);
});
