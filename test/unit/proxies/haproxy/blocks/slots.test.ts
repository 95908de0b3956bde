import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { getServerKey } from "../../../../../src/base/cluster/pool-handlers.ts";
import {
  assignSlots,
  findNodesWithoutSlot,
  type SlotAssignmentRequest,
} from "../../../../../src/proxies/haproxy/blocks/slots.ts";
import {
  parseServerLines,
  renderServerLine,
  type ServerLine,
} from "../../../../../src/proxies/haproxy/config/server-lines.ts";
import type { AdminState } from "../../../../../src/rotation/model/desired-state.ts";
import type { LiveServer } from "../../../../../src/rotation/model/live-state.ts";
import { parseDesiredServer } from "../../../../support/members.ts";

/** Parses a live server such as `s01 10.0.0.1 ready 3` (name, IP, state, in use). */
function liveServer(text: string): LiveServer {
  const [name = "", ip = "", state = "ready", inUse = "0"] = text.split(" ");
  const port = ip === "127.0.0.1" ? 1 : 80;
  const rest = { pool: "web", node: undefined, weight: 100, up: true, unchangedFor: 90_000 };
  return { name, ip, port, state: state as "ready", inUse: Number(inUse), ...rest };
}

function assign(
  members: readonly string[],
  lines: readonly string[],
  served: readonly string[] | undefined,
  overrides: Partial<SlotAssignmentRequest> = {},
): readonly ServerLine[] {
  return assignSlots({
    pool: { name: "web", servers: members.map(parseDesiredServer) },
    lines: parseServerLines(lines),
    served: served?.map(liveServer),
    slots: 2,
    options: "",
    canShrink: false,
    cooldown: 0,
    ...overrides,
  });
}

const renderLines = (lines: readonly ServerLine[]): readonly string[] =>
  lines.map(renderServerLine);

const freeSlot = (name: string): string => `server ${name} 127.0.0.1:1 disabled`;

describe("assignSlots", () => {
  test("creates the initial slots with spares", () => {
    expect(renderLines(assign([], [], undefined))).toEqual(
      ["s01", "s02", "s03", "s04"].map(freeSlot),
    );
    expect(renderLines(assign(["web1 10.0.0.1"], [], undefined, { slots: 3 }))).toEqual([
      "server s01 10.0.0.1:80 weight 100 # web1",
      ...["s02", "s03", "s04", "s05"].map(freeSlot),
    ]);
  });

  test("gives a returning member its previous slot in a sticky backend, even at a new address", () => {
    const sticky = { options: "check", sticky: true };
    const before = ["web1 10.0.0.1", "web2 10.0.0.2"];
    const first = renderLines(assign(before, [], undefined, sticky));
    expect(first.slice(0, 2)).toEqual([
      "server s01 10.0.0.1:80 weight 100 check cookie s01 # web1",
      "server s02 10.0.0.2:80 weight 100 check cookie s02 # web2",
    ]);
    const idle = ["s01 10.0.0.1 maint", "s02 10.0.0.2 maint", "s03 127.0.0.1 maint"];
    const emptied = renderLines(assign([], first, idle, sticky));
    expect(emptied[1]).toBe("server s02 127.0.0.1:1 check cookie s02 disabled # (web2)");
    const returning = ["web0 10.0.0.7", "web2 10.0.0.9"];
    const freed = ["s01 127.0.0.1 maint", "s02 127.0.0.1 maint", "s03 127.0.0.1 maint"];
    const nodes = assign(returning, emptied, freed, sticky).map(({ node }) => node);
    expect(nodes.slice(0, 2)).toEqual([undefined, "web2"]);
    expect(nodes).toContain("web0");
  });

  test("keeps a server's slot when a member that sorts before it joins", () => {
    const lines = ["server s01 10.0.0.2:80 weight 100 # web2", freeSlot("s02"), freeSlot("s03")];
    const served = ["s01 10.0.0.2", "s02 127.0.0.1 maint", "s03 127.0.0.1 maint"];
    expect(renderLines(assign(["web1 10.0.0.1", "web2 10.0.0.2"], lines, served))).toEqual([
      "server s01 10.0.0.2:80 weight 100 # web2",
      "server s02 10.0.0.1:80 weight 100 # web1",
      freeSlot("s03"),
    ]);
  });

  test("disables the slots of servers that are draining or out", () => {
    const lines = ["server s01 10.0.0.1:80 weight 100 # web1", freeSlot("s02")];
    for (const admission of ["drain", "out"]) {
      expect(renderLines(assign([`web1 10.0.0.1 ${admission}`], lines, ["s01 10.0.0.1"]))[0]).toBe(
        "server s01 10.0.0.1:80 weight 100 disabled # web1",
      );
    }
  });

  test("assigns a new slot when a member's address changes", () => {
    const lines = ["server s01 10.0.0.1:80 weight 100 # web1", freeSlot("s02")];
    const served = ["s01 10.0.0.1 ready 3", "s02 127.0.0.1 maint"];
    expect(renderLines(assign(["web1 10.0.0.9"], lines, served))).toEqual([
      "server s01 10.0.0.1:80 weight 100 disabled # web1",
      "server s02 10.0.0.9:80 weight 100 # web1",
    ]);
  });

  test.for([
    [
      "frees the slot of a removed server that is idle and in maintenance",
      "s01 10.0.0.1 maint 0",
      freeSlot("s01"),
    ],
    [
      "keeps the slot of a removed server while it drains",
      "s01 10.0.0.1 drain 0",
      "server s01 10.0.0.1:80 weight 100 disabled # web1",
    ],
    [
      "keeps the slot of a removed server while requests are in flight",
      "s01 10.0.0.1 maint 1",
      "server s01 10.0.0.1:80 weight 100 disabled # web1",
    ],
  ])("%s", ([, state = "", line]) => {
    const lines = ["server s01 10.0.0.1:80 weight 100 disabled # web1"];
    expect(renderLines(assign([], lines, [state]))[0]).toBe(line);
  });

  test("re-enables the same slot when a member returns while its server is draining", () => {
    const lines = ["server s01 10.0.0.1:80 weight 100 disabled # web1", freeSlot("s02")];
    expect(renderLines(assign(["web1 10.0.0.1"], lines, ["s01 10.0.0.1 drain 2"]))[0]).toBe(
      "server s01 10.0.0.1:80 weight 100 # web1",
    );
  });

  test("reuses the slot that has been unused longest", () => {
    const lines = [freeSlot("s01"), freeSlot("s02"), freeSlot("s03")];
    const served = ["s01", "s02", "s03"].map((name, index) => ({
      ...liveServer(`${name} 127.0.0.1 maint`),
      unchangedFor: [1_000, 90_000, 5_000][index] ?? 0,
    }));
    const request = {
      pool: { name: "web", servers: [parseDesiredServer("web1 10.0.0.1")] },
      ...{ lines: parseServerLines(lines), served, slots: 2, options: "", canShrink: false },
    };
    const [, second] = assignSlots({ ...request, cooldown: 0 });
    expect(second?.node).toBe("web1");
    // With a two-minute cooldown no slot is available, so new slots are added.
    const grown = assignSlots({ ...request, cooldown: 120_000 });
    expect(grown.find(({ node }) => node === "web1")?.name).toBe("s04");
  });

  test.for([
    [4, 8],
    [8, 12],
    [20, 30],
  ])(
    "grows the pool from %i to %i slots when no free slot is left",
    ([slotCount = 0, expected]) => {
      const members = Array.from(
        { length: slotCount + 1 },
        (_, index) => `w${index} 10.0.1.${index}`,
      );
      const lines = Array.from({ length: slotCount }, (_, index) =>
        freeSlot(`s${String(index + 1).padStart(2, "0")}`),
      );
      expect(assign(members, lines, undefined)).toHaveLength(expected ?? 0);
    },
  );

  test("removes slots only when a reload is pending, and never slots in use", () => {
    const lines = assign([], [], undefined, { slots: 40 }).map(renderServerLine);
    expect(assign(["web1 10.0.0.1"], lines, [])).toHaveLength(40);
    expect(assign(["web1 10.0.0.1"], lines, [], { canShrink: true })).toHaveLength(5);
    const busy = ["s30 10.0.0.7 drain 1"];
    expect(assign(["web1 10.0.0.1"], lines, busy, { canShrink: true })).toHaveLength(30);
  });

  test("reuses the slots of removed servers before adding slots when HAProxy is unreachable", () => {
    const lines = ["server s01 10.0.0.1:80 weight 100 disabled # web1", freeSlot("s02")];
    const assigned = assign(["web2 10.0.0.2", "web3 10.0.0.3"], lines, undefined);
    expect(assigned.map(({ node }) => node)).toEqual(["web3", "web2"]);
  });

  test("repairs server lines that were edited by hand in the managed block", () => {
    const lines = [
      "server s01 10.0.0.1:80 weight 7 # web1",
      "server s01 10.0.0.3:80 # web3",
      "server mine 10.0.0.4:80 check",
      "server s2 10.0.0.5:80",
      "server s03 10.0.0.1:80 # web1",
      "balance roundrobin",
    ];
    const served = ["s01 10.0.0.1", "s02 10.0.0.2 ready 1", "s03 10.0.0.1"];
    expect(renderLines(assign(["web1 10.0.0.1", "web2 10.0.0.2"], lines, served))).toEqual([
      "server s01 10.0.0.1:80 weight 100 # web1",
      // This line was missing from the file and is recovered from the running process.
      "server s02 10.0.0.2:80 weight 100 # web2",
      "server s03 10.0.0.1:80 disabled # web1",
    ]);
  });

  test("recovers slot assignments from the running HAProxy when the managed block has been emptied", () => {
    const served = ["s01 10.0.0.2 ready 1", "s02 10.0.0.1", "s03 127.0.0.1 maint"];
    expect(
      assign(["web1 10.0.0.1", "web2 10.0.0.2"], [], served)
        .slice(0, 2)
        .map(({ node }) => node),
    ).toEqual(["web2", "web1"]);
  });

  test("caps the slots at 5,000 and reports the members without one", () => {
    const members = Array.from({ length: 5_001 }, (_, index) =>
      parseDesiredServer(`w${index} 10.0.${index >> 8}.${index & 255}`),
    );
    const pool = { name: "web", servers: members };
    const lines = assignSlots({
      ...{
        pool,
        lines: [],
        served: undefined,
        slots: 8,
        options: "",
        canShrink: false,
        cooldown: 0,
      },
    });
    expect(lines).toHaveLength(5_000);
    expect(findNodesWithoutSlot(pool, lines)).toEqual(["w5000"]);
  });
});

test("gives every server exactly one stable slot and never reassigns a busy one under random changes", async () => {
  const pools = fc.array(
    fc.uniqueArray(
      fc.record({
        node: fc.constantFrom("a", "b", "c", "d", "e"),
        last: fc.integer({ min: 1, max: 4 }),
        admission: fc.constantFrom<AdminState>("ready", "drain", "out"),
      }),
      { selector: ({ node, last }) => `${node} ${last}` },
    ),
    { maxLength: 8 },
  );
  await fc.assert(
    fc.property(
      pools,
      fc.array(fc.nat(3), { minLength: 40, maxLength: 40 }),
      (generations, uses) => {
        let lines: readonly ServerLine[] = [];
        let use = 0;
        for (const generation of generations) {
          const servers = generation.map(({ node, last, admission }) =>
            parseDesiredServer(`${node} 10.0.${node.charCodeAt(0)}.${last} ${admission}`),
          );
          // Give the existing slots a random number of in-flight requests.
          const served = lines.map(({ name, ip, port, disabled }): LiveServer => {
            const inUse = uses[use++ % uses.length] ?? 0;
            const state = disabled ? "maint" : "ready";
            return { ...liveServer(`${name} ${ip}`), port, state, inUse };
          });
          const before = new Map(lines.map((line) => [line.name, line]));
          const busy = new Set(
            served
              .filter(({ state, inUse }) => state !== "maint" || inUse > 0)
              .map(({ name }) => name),
          );
          const pool = { name: "web", servers };
          lines = assignSlots({
            ...{ pool, lines, served, slots: 2, options: "", canShrink: false, cooldown: 0 },
          });
          const owned = lines.filter(({ node, disabled }) => node !== undefined && !disabled);
          expect(findNodesWithoutSlot(pool, lines)).toEqual([]);
          expect(new Set(owned.map(getServerKey)).size).toBe(owned.length);
          expect(owned.map(getServerKey).sort()).toEqual(
            servers
              .filter(({ admission }) => admission === "ready")
              .map(getServerKey)
              .sort(),
          );
          const wanted = new Set(servers.map(getServerKey));
          for (const line of lines) {
            const previous = before.get(line.name);
            if (previous?.node !== undefined && wanted.has(getServerKey(previous))) {
              expect(getServerKey(line)).toBe(getServerKey(previous));
            }
            if (previous !== undefined && busy.has(line.name)) {
              expect([line.ip, line.port]).toEqual([previous.ip, previous.port]);
            }
          }
        }
      },
    ),
  );
});
