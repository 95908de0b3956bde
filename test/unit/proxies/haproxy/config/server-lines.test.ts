import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { getServerKey } from "../../../../../src/base/cluster/pool-handlers.ts";
import {
  buildNamedServerLines,
  generatedServerNamePattern,
  parseServerLine,
  parseServerLines,
  renderServerLine,
  type ServerLine,
  stripRuntimeSettingsFromServerLine,
} from "../../../../../src/proxies/haproxy/config/server-lines.ts";
import type { DesiredServer } from "../../../../../src/rotation/model/desired-state.ts";

const web1: ServerLine = {
  name: "s01",
  ip: "10.0.0.1",
  port: 80,
  id: undefined,
  weight: 100,
  options: "check inter 1s",
  disabled: false,
  node: "web1",
};

test.for<[string, Partial<ServerLine>, string]>([
  ["of an enabled server", {}, "server s01 10.0.0.1:80 weight 100 check inter 1s # web1"],
  [
    "of a disabled server",
    { disabled: true },
    "server s01 10.0.0.1:80 weight 100 check inter 1s disabled # web1",
  ],
  [
    "of a free slot",
    { ip: "127.0.0.1", port: 1, weight: undefined, node: undefined, disabled: true },
    "server s01 127.0.0.1:1 check inter 1s disabled",
  ],
  [
    "with an IPv6 address",
    { ip: "2001:db8::1", options: "" },
    "server s01 [2001:db8::1]:80 weight 100 # web1",
  ],
  [
    "with an ID for hashing",
    { id: 77, options: "" },
    "server s01 10.0.0.1:80 id 77 weight 100 # web1",
  ],
])("renders and parses the line %s", ([, changes, text]) => {
  const line = { ...web1, ...changes };
  expect(renderServerLine(line)).toBe(text);
  expect(parseServerLine(text)).toEqual(line);
});

test.for<[string, string, Partial<ServerLine> | undefined]>([
  ["with tabs and indentation", "\tserver  s01\t10.0.0.1:80   weight 5", { weight: 5 }],
  [
    "with extra text after the node name",
    "server s01 10.0.0.1:80 # web1 do not touch",
    { node: "web1" },
  ],
  ["with a hostile comment", "server s01 10.0.0.1:80 # ;reboot", { node: undefined }],
  ["with no space before the comment", "server s01 10.0.0.1:80 check#web1", { node: "web1" }],
  ["with an escaped #", "server s01 10.0.0.1:80 a\\#b # web1", { node: "web1" }],
  ["with a quoted #", 'server s01 10.0.0.1:80 a "#b" # web1', { node: "web1" }],
  ["with a non-canonical IPv6 address", "server s01 [2001:DB8:0::1]:80", { ip: "2001:db8::1" }],
  ["with IPv6 without brackets", "server s01 2001:db8::1:80", { ip: "2001:db8::1", port: 80 }],
  ["with an address family prefix", "server s01 ipv4@10.0.0.1:80", { ip: "10.0.0.1" }],
  ["with a weight out of range", "server s01 10.0.0.1:80 weight 900", { weight: undefined }],
  ["with enabled after disabled", "server s01 10.0.0.1:80 disabled enabled", { disabled: false }],
  ["without a port", "server s01 10.0.0.1", undefined],
  ["with a host name as its address", "server s01 web1.example:80", undefined],
  ["with a port out of range", "server s01 10.0.0.1:99999", undefined],
  ["that is a server-template", "server-template s 3 10.0.0.1:80", undefined],
  ["that is a comment", "# server s01 10.0.0.1:80", undefined],
  ["that is truncated", "server s01", undefined],
  ["that is empty", "", undefined],
])("parses a server line %s as HAProxy would", ([, text, expected]) => {
  if (expected === undefined) expect(parseServerLine(text)).toBeUndefined();
  else expect(parseServerLine(text)).toMatchObject(expected);
});

test("keeps the first of two lines with the same name", () => {
  const lines = parseServerLines(["server s01 10.0.0.1:80", "junk", "server s01 10.0.0.2:80"]);
  expect(lines.map(({ ip }) => ip)).toEqual(["10.0.0.1"]);
});

test("parseServerLine never throws on arbitrary input", async () => {
  const word = fc.oneof(
    fc.constantFrom("weight", "id", "disabled", "check", "5", "0", "999", "#", "(web1)", '"', "\\"),
    fc.string(),
  );
  const address = fc.oneof(fc.constantFrom("10.0.0.1:80", "[fd00::1]:80"), fc.string());
  const line = fc
    .tuple(address, fc.array(word))
    .map(([target, words]) => ["server s01", target, ...words].join(" "));
  let parsed = 0;
  await fc.assert(
    fc.property(fc.oneof(fc.string(), line), (text) => {
      if (parseServerLine(text) !== undefined) parsed += 1;
    }),
    { numRuns: 500 },
  );
  expect(parsed).toBeGreaterThan(50);
});

test("stripRuntimeSettingsFromServerLine changes with a server's options but not with its address, weight, state or member", () => {
  const changed = { ...web1, ip: "10.0.0.2", port: 81, weight: 3, disabled: true, node: "web2" };
  expect(stripRuntimeSettingsFromServerLine(changed)).toBe(
    stripRuntimeSettingsFromServerLine(web1),
  );
  expect(stripRuntimeSettingsFromServerLine({ ...web1, options: "check" })).not.toBe(
    stripRuntimeSettingsFromServerLine(web1),
  );
});

describe("buildNamedServerLines", () => {
  const server = (node: string, ip: string): DesiredServer => {
    return { node, ip, port: 80, weight: 1, admission: "ready", cause: "alive", tags: new Map() };
  };

  test("names a server after its node and gives each address its own name and ID", () => {
    const [first, second] = buildNamedServerLines(
      [server("web1", "10.0.0.1"), server("web1", "10.0.0.2")],
      { withIds: true },
    );
    expect(first?.name).toMatch(/^web1-[0-9a-f]{4}$/);
    expect(second?.name).not.toBe(first?.name);
    expect(second?.id).not.toBe(first?.id);
  });

  test("derives the same names and IDs on every balancer", () => {
    const servers = ["web1", "web2", "web3"].map((node, index) => server(node, `10.0.0.${index}`));
    expect(buildNamedServerLines(servers, { withIds: true })).toEqual(
      buildNamedServerLines(servers, { options: "check", withIds: true }).map((line) => ({
        ...line,
        options: "",
      })),
    );
    const [alone] = buildNamedServerLines(servers.slice(1, 2), { withIds: true });
    expect(buildNamedServerLines(servers, { withIds: true })[1]).toEqual(alone);
  });

  test("never duplicates a name or ID, or reuses the ID of an existing server", async () => {
    const nodes = fc.constantFrom("a", "b", "a-0", "B");
    const servers = fc.uniqueArray(
      fc
        .tuple(nodes, fc.integer({ min: 1, max: 9 }))
        .map(([node, last]) => server(node, `10.0.0.${last}`)),
      { selector: getServerKey, maxLength: 20 },
    );
    await fc.assert(
      fc.property(servers, servers, (before, after) => {
        const taken = buildNamedServerLines(before, { withIds: true });
        const lines = buildNamedServerLines(after, { withIds: true, existing: taken });
        const used = new Map(taken.map((line) => [line.id, getServerKey(line)]));
        expect(new Set(lines.map(({ name }) => name)).size).toBe(after.length);
        expect(new Set(lines.map(({ id }) => id)).size).toBe(after.length);
        for (const line of lines) {
          expect(line.name).toMatch(generatedServerNamePattern);
          expect(used.get(line.id) ?? getServerKey(line)).toBe(getServerKey(line));
        }
      }),
    );
  });
});
