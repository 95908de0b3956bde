import { describe, expect, test } from "vitest";
import type { PoolConfig } from "../../src/lb/config/config.js";
import type { LbMember, MemberRejection } from "../../src/lb/model/state.js";
import { indexMembersByName, PoolCandidates } from "../../src/lb/policy/candidates.js";
import { createView, type MemberOverrides, member, webMembers, webPool } from "./support/policy.js";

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

  test.for<[MemberOverrides, string]>([
    [{ tags: { port: "0" } }, 'tag port: port "0" must be a number from 1 to 65535'],
    [{ tags: { port: "080" } }, 'tag port: port "080" must be a number from 1 to 65535'],
    [{ tags: { weight: "257" } }, 'tag weight: weight "257" must be a number from 0 to 256'],
    [{ tags: { lb_addr: "localhost" } }, 'tag lb_addr: "localhost" is not an IP address'],
    [{ ip: "0.0.0.0" }, "address 0.0.0.0 is not a unicast host address"],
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

  test("reports the first 100 rejections individually and summarises the rest", () => {
    const found = candidates(webMembers(1_000, { tags: { port: "x" } }));
    expect(found.refused).toHaveLength(101);
    expect(found.refused.at(-1)?.reason).toBe(
      "900 more members rejected; only the first 100 are listed",
    );
  });
});

describe("address conflicts", () => {
  const same = { ip: "10.0.0.1" };

  test("assigns an address claimed by several members to the alive member whose name sorts first", () => {
    const found = candidates([member("web3", same), member("web2", same), member("web4")]);
    expect(nodes(found)).toEqual(["web2", "web4"]);
    expect(formatRejections(found.refused)).toEqual([
      "web3: 10.0.0.1 port 80 is already used by web2; give each member a unique address or port",
    ]);
  });

  test("accepts members that share an IP address on different ports", () => {
    const found = candidates([
      member("web1", same),
      member("web2", { ...same, tags: { port: "81" } }),
    ]);
    expect(nodes(found)).toEqual(["web1", "web2"]);
  });

  test("prefers a ready member over a starting member at the same address", () => {
    const starting = member("web1", { ...same, tags: { state: "starting" } });
    expect(nodes(candidates([starting, member("web2", same)]))).toEqual(["web2"]);
  });

  test("prefers the member whose own IP matches an address over a member that claims it through a tag", () => {
    const thief = member("aaa", { ip: "10.6.6.6", tags: { lb_addr: "10.0.0.1" } });
    const found = candidates([thief, member("web1")]);
    expect(nodes(found)).toEqual(["web1"]);
    expect(found.refused).toMatchObject([{ node: "aaa" }]);
  });

  test.for(["failed", "leaving", "left"] as const)(
    "lets another member use the address of a member that is %s",
    (status) => {
      const found = candidates([member("web1", { ...same, status }), member("web2", same)]);
      expect(nodes(found)).toEqual(["web2"]);
      expect(found.refused).toEqual([]);
    },
  );

  test("compares addresses in canonical form", () => {
    const found = candidates([
      member("web1", { ip: "::ffff:10.0.0.1" }),
      member("web2", { ip: "10.0.0.1" }),
      member("web3", { ip: "2001:DB8:0::1" }),
      member("web4", { ip: "2001:db8::1" }),
    ]);
    expect(nodes(found)).toEqual(["web1", "web3"]);
  });
});

describe("PoolCandidates", () => {
  test("enforces max_servers without counting failed members", () => {
    const members = [...webMembers(2, { status: "failed" }), ...webMembers(7).slice(2)];
    const found = candidates(members, { maxServers: 3 });
    expect(nodes(found)).toEqual(["web1", "web2", "web3", "web4", "web5"]);
    expect(formatRejections(found.refused)).toEqual([
      "web6: the pool is full (max_servers is 3; members are admitted in name order)",
      "web7: the pool is full (max_servers is 3; members are admitted in name order)",
    ]);
  });

  test("absenceReason explains why a member has no server in the pool", () => {
    const found = candidates([
      member("web1"),
      member("web2", { status: "left" }),
      member("web3", { tags: { role: "db" } }),
      member("web4", { tags: { port: "x" } }),
      member("web5", { ip: "10.0.0.1" }),
      member("web6", { tags: { port: "x" }, status: "failed" }),
    ]);
    const names = ["web1", "web2", "web3", "web4", "web5", "web6", "web7"];
    expect(names.map((name) => found.absenceReason(name))).toEqual([
      "moved",
      "left",
      "unmatched",
      "refused",
      "replaced",
      "failed",
      "vanished",
    ]);
  });

  test("keeps a single candidate when two members have the same name", () => {
    expect(nodes(candidates([member("web1"), member("web1", { status: "failed" })]))).toEqual([
      "web1",
    ]);
  });
});
