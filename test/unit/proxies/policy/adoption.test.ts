import { describe, expect, test } from "vitest";
import {
  type AdoptionInput,
  adoptStaticServers,
  formatStaticServers,
} from "../../../../src/proxies/policy/adoption.ts";
import {
  adoptionRecordSchema,
  applyInheritedOptions,
  emptyAdoptionRecord,
  mergeInheritedOptions,
} from "../../../../src/proxies/policy/adoption-record.ts";
import type { DesiredServer, StaticServer } from "../../../../src/rotation/model/desired-state.ts";

/** Parses `web1 ready alive`. The member is at 10.0.0.1 port 80 unless an IP address follows. */
function server(text: string): DesiredServer {
  const [node = "", admission, cause, ip = `10.0.0.${node.slice(3)}`] = text.split(" ");
  return { node, ip, port: 80, weight: 100, tags: new Map(), admission, cause } as DesiredServer;
}

function line(host: string, changes: Partial<StaticServer> = {}): StaticServer {
  return { line: `server ${host}`, host, port: 80, options: `cookie ${host}`, ...changes };
}

const [one, two, three] = [line("10.0.0.1"), line("10.0.0.2"), line("10.0.0.3")];

function adopt(members: readonly string[], changes: Partial<AdoptionInput> = {}) {
  const adoption = adoptStaticServers({
    pool: { name: "web", servers: members.map(server) },
    holds: [],
    isExclusive: false,
    statics: [one, two, three],
    resolved: new Map(),
    record: emptyAdoptionRecord,
    isInBlock: () => false,
    ...changes,
  });
  const { servers, staticServers } = adoption.pool;
  const listed = servers.map(({ node, inheritedOptions }) => [node, inheritedOptions]);
  return { ...adoption, staying: staticServers, listed };
}

describe("a member with the address of a static server", () => {
  test.for(["ready alive", "drain draining", "drain maintenance", "drain left", "out failed"])(
    "replaces the static line and inherits its options when the member is %s",
    (state) => {
      const { staying, listed } = adopt([`web1 ${state}`]);
      expect(staying).toEqual([two, three]);
      expect(listed).toEqual([["web1", one.options]]);
    },
  );

  test.for(["drain pending", "drain starting"])(
    "keeps the static line while the member is %s, even if enough other members are ready",
    (state) => {
      const { staying, listed } = adopt([`web1 ${state}`, "web7 ready alive"], { statics: [one] });
      expect(staying).toEqual([one]);
      expect(listed).toEqual([["web7", undefined]]);
    },
  );

  test("does not empty the pool when the member has failed", () => {
    expect(adopt(["web1 out failed"], { statics: [one] }).staying).toEqual([one]);
  });

  test("does not claim a line with another port, but claims one without a port", () => {
    const statics = [line("10.0.0.1", { port: 81 }), line("10.0.0.2", { port: undefined }), three];
    const { staying } = adopt(["web1 ready alive", "web2 ready alive"], { statics });
    expect(staying).toEqual([statics[0], three]);
  });

  test("does not replace a line that serves several ports until the operator accepts it", () => {
    const statics = [line("10.0.0.1", { port: undefined, hasSeveralPorts: true })];
    expect(adopt(["web1 ready alive"], { statics })).toMatchObject({
      staying: statics,
      listed: [],
      holds: [{ reason: expect.stringContaining("several frontend ports") }],
    });
    expect(adopt(["web1 drain draining"], { statics }).undrainedNodes).toEqual(["web1"]);
    const record = { ...emptyAdoptionRecord, accepted: ["server 10.0.0.1"] };
    expect(adopt(["web1 ready alive"], { statics, record }).staying).toEqual([]);
  });

  test("inherits the options of the active line if a backup line has the same address", () => {
    const backup = line("10.0.0.1", { line: "server spare", options: "check backup" });
    expect(adopt(["web1 ready alive"], { statics: [backup, one] }).listed).toEqual([
      ["web1", one.options],
    ]);
  });

  test("claims a host name that also has an IPv6 address", () => {
    const resolved = new Map([["app", ["2001:db8::1", "10.0.0.1"]]]);
    const result = adopt(["web1 ready alive"], { statics: [line("app"), two], resolved });
    expect(result).toMatchObject({ staying: [two], listed: [["web1", "cookie app"]] });
  });

  test("replaces a host name with several addresses only when every address belongs to a member", () => {
    const input = {
      statics: [line("app")],
      resolved: new Map([["app", ["10.0.0.1", "10.0.0.2"]]]),
    };
    expect(adopt(["web1 ready alive"], input)).toMatchObject({
      staying: input.statics,
      listed: [],
    });
    expect(adopt(["web1 ready alive", "web2 ready alive"], input).staying).toEqual([]);
  });

  test("cannot be drained while a static line's host name resolves to it and to other hosts", () => {
    const input = {
      statics: [line("app")],
      resolved: new Map([["app", ["10.0.0.1", "10.0.0.2"]]]),
    };
    expect(adopt(["web1 drain draining"], input).undrainedNodes).toEqual(["web1"]);
    expect(adopt(["web1 ready alive"], input).undrainedNodes).toEqual([]);
    expect(adopt(["web1 drain draining", "web2 ready alive"], input).undrainedNodes).toEqual([]);
  });
});

describe("static servers that no member claims", () => {
  test("are kept until the number of ready members reaches the block's original size", () => {
    const { record, holds } = adopt(["web1 ready alive"]);
    expect(holds).toMatchObject([
      {
        kind: "takeover",
        reason: expect.stringMatching(/1 of 3 .*10\.0\.0\.2:80, 10\.0\.0\.3:80/),
      },
    ]);
    const later = { record, statics: [two, three] };
    const members = ["web1 ready alive", "web7 ready alive"];
    expect(adopt([...members, "web8 ready held"], later).staying).toEqual([two, three]);
    expect(adopt([...members, "web8 ready alive"], later)).toMatchObject({
      staying: [],
      holds: [],
    });
  });

  test("count the members that are already in the block if the stored state is lost", () => {
    const isInBlock = ({ node }: DesiredServer) => node === "web1";
    const members = ["web1 ready alive", "web2 ready alive"];
    expect(adopt(members, { statics: [two, three], isInBlock }).staying).toEqual([three]);
  });

  test("pass their options to a member that gets their address after they are removed", () => {
    const { record } = adopt(["web7 ready alive"], { statics: [one] });
    expect(adopt(["web1 ready alive"], { statics: [], record }).listed).toEqual([
      ["web1", one.options],
    ]);
  });

  test("count every server of a template towards the block's size", () => {
    const statics = [line("template", { host: undefined, count: 2 })];
    expect(adopt(["web1 ready alive"], { statics }).staying).toEqual(statics);
    expect(adopt(["web1 ready alive", "web2 ready alive"], { statics }).staying).toEqual([]);
  });

  test("are removed when an exclusive pool has a primary", () => {
    expect(adopt(["web2 ready alive"], { isExclusive: true }).staying).toEqual([]);
  });

  test("receive traffic instead of members that have not passed a health check", () => {
    const pool = { name: "web", servers: [server("web7 ready alive")], isUnverified: true };
    expect(adopt([], { pool, statics: [one] })).toMatchObject({ staying: [one], listed: [] });
  });

  test("receive traffic instead of the pool's last server after its member has left", () => {
    const hold = {
      pool: "web",
      kind: "last server",
      nodes: ["web7"],
      reason: "",
      until: undefined,
    } as const;
    const result = adopt(["web7 ready held"], { holds: [hold] });
    expect(result).toMatchObject({ listed: [], holds: [{ kind: "takeover" }] });
  });
});

test.for([
  { members: ["web1 out failed", "web1 ready alive 10.0.1.1"], inheritors: ["web1 10.0.1.1"] },
  { members: ["web9 ready alive 10.0.0.1"], inheritors: ["web9 10.0.0.1"] },
  {
    members: ["web1 ready alive 10.0.1.1", "web9 ready alive 10.0.0.1"],
    inheritors: ["web1 10.0.1.1"],
  },
])(
  "applies inherited options to $inheritors when the members are $members",
  ({ members, inheritors }) => {
    const { inheritances } = adopt(["web1 ready alive"]).record;
    const servers = applyInheritedOptions(members.map(server), inheritances);
    const inheriting = servers.filter(({ inheritedOptions }) => inheritedOptions !== undefined);
    expect(inheriting.map(({ node, ip }) => `${node} ${ip}`)).toEqual(inheritors);
  },
);

test("skips the invalid parts of a stored record", () => {
  const valid = { node: "web1", ip: "10.0.0.1", port: 80, line: "server a", options: "check" };
  const inheritances = [null, { ...valid, options: "check\nbind :1" }, valid];
  expect(adoptionRecordSchema.parse({ replaced: 3, accepted: [1], inheritances })).toEqual({
    ...emptyAdoptionRecord,
    inheritances: [valid],
  });
});

describe("static server details", () => {
  const inheritance = { node: "web1", ip: "10.0.0.1", port: 80, line: "server a", options: "x" };

  test.for([{ ip: 1 }, { port: "80" }, { line: 1 }, { options: 1 }])(
    "ignores a saved inheritance with %j",
    (changes) => {
      const saved = {
        accepted: ["a"],
        inheritances: [inheritance, { ...inheritance, ...changes }],
      };
      expect(adoptionRecordSchema.parse(saved)).toEqual({
        replaced: undefined,
        accepted: ["a"],
        inheritances: [inheritance],
      });
    },
  );

  test("replaces the inheritances of the same member or address", () => {
    const known = [
      inheritance,
      { ...inheritance, node: "web2", ip: "10.0.0.2" },
      { ...inheritance, node: undefined, ip: "10.0.0.3" },
    ];
    const added = [
      { ...inheritance, ip: "10.0.0.9" },
      { ...inheritance, node: undefined, ip: "10.0.0.2" },
    ];
    expect(mergeInheritedOptions(known, added)).toEqual([known[2], ...added]);
  });

  test("drops the oldest inheritance when there are more than 10,000", () => {
    const known = Array.from({ length: 10_000 }, (_, index) => ({
      ...inheritance,
      node: `old${index}`,
      port: 1_000 + index,
    }));
    const merged = mergeInheritedOptions(known, [inheritance]);
    expect(merged.length).toBe(10_000);
    expect([merged[0], merged.at(-1)]).toEqual([known[1], inheritance]);
  });

  test("abbreviates a long list of static servers", () => {
    expect(formatStaticServers([one, line("b", { port: undefined })])).toBe("10.0.0.1:80, b");
    const text = formatStaticServers(new Array(30).fill(one));
    expect(text).toMatch(new RegExp(` and ${30 - text.split(",").length} more$`));
  });

  test.for([
    { members: ["web9 ready alive"], isExclusive: true, staying: 0 },
    { members: ["web9 ready held"], isExclusive: true, staying: 0 },
    { members: [], isExclusive: true, staying: 3 },
    { members: ["web9 ready alive"], isExclusive: false, staying: 3 },
  ])(
    "keeps $staying static servers for $members (exclusive: $isExclusive)",
    ({ isExclusive, members, staying }) => {
      expect(adopt(members, { isExclusive }).staying).toHaveLength(staying);
    },
  );

  test("names the members that the static servers wait for", () => {
    expect(adopt(["web1 drain pending", "web9 ready alive"]).holds).toMatchObject([
      { nodes: ["web1"], reason: expect.stringMatching(/^1 of 3 members ready;.*accept"$/) },
    ]);
    expect(adopt([]).holds[0]?.reason).toMatch(/^no members match/);
  });
});
