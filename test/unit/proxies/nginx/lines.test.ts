import { expect, test } from "vitest";
import {
  computeConfigGeneration,
  NginxManagedBlocks,
} from "../../../../src/proxies/nginx/managed-blocks.ts";
import { renderUpstreamLines } from "../../../../src/proxies/nginx/pool-lines.ts";
import {
  parseServerLines,
  parseUpstreamServers,
} from "../../../../src/proxies/nginx/server-lines.ts";
import type { DesiredServer } from "../../../../src/rotation/model/desired-state.ts";
import { createMemoryStore, sampleBalancer } from "../../../support/lb/samples.ts";

function server(node: string, overrides: Partial<DesiredServer> = {}): DesiredServer {
  const defaults = {
    ip: "10.0.0.1",
    port: 80,
    weight: 1,
    admission: "ready",
    cause: "alive",
  } as const;
  return { node, tags: new Map(), ...defaults, ...overrides };
}

const pool = (...servers: DesiredServer[]) => ({ name: "web", servers });

test("renders a server line with weight, options and owner", () => {
  const servers = pool(
    server("web1"),
    server("web2", { ip: "2001:db8::1", port: 8080, weight: 3 }),
  );
  expect(renderUpstreamLines(servers, "")).toEqual([
    "server 10.0.0.1:80; # web1 (gossipd)",
    "server [2001:db8::1]:8080 weight=3; # web2 (gossipd)",
  ]);
  expect(renderUpstreamLines(servers, "max_conns=5")).toContain(
    "server 10.0.0.1:80 max_conns=5; # web1 (gossipd)",
  );
});

test("omits servers that are draining, out or at weight 0, and renders a placeholder if none remain", () => {
  const inactivePool = pool(
    server("web1", { admission: "drain" }),
    server("web2", { admission: "out" }),
    server("web3", { weight: 0 }),
  );
  expect(renderUpstreamLines(inactivePool, "")).toEqual(["server 127.0.0.1:1 down;"]);
  expect(parseUpstreamServers("web", renderUpstreamLines(inactivePool, ""))).toEqual([]);
});

test("parses rendered lines back into the same servers", () => {
  const servers = [server("web1"), server("web2", { ip: "2001:db8::1", weight: 256 })];
  expect(parseUpstreamServers("web", renderUpstreamLines(pool(...servers), ""))).toEqual(
    servers.map(({ node, ip, port, weight }) => ({
      pool: "web",
      name: ip.includes(":") ? `[${ip}]:${port}` : `${ip}:${port}`,
      node,
      ip,
      port,
      weight,
      state: "ready",
      up: true,
      inUse: 0,
    })),
  );
});

test.for([
  ["    server 10.0.0.1:80;", { node: undefined, weight: 1 }],
  ["server 10.0.0.1:80 backup; # two words", { node: undefined }],
  ["server backup.example.com:80;", undefined],
  ["server unix:/run/app.sock;", undefined],
  ["server 10.0.0.1:80 down;", undefined],
  ["server 10.0.0.1:80 weight=x;", undefined],
  ["# server 10.0.0.1:80;", undefined],
  ["keepalive 32;", undefined],
] as const)("parses or skips the upstream line %s", ([line, expected]) => {
  const [found] = parseUpstreamServers("web", [line]);
  if (expected === undefined) expect(found).toBeUndefined();
  else expect(found).toMatchObject(expected);
});

test("parses servers that share a line or span several lines", () => {
  const lines = [
    "server a; server 'unix:/run/b' backup;",
    "server [::0:1]:81 # first",
    "  weight=2; # c",
  ];
  expect(parseServerLines(lines)).toMatchObject([
    { line: "server a;", host: "a", port: 80 },
    { line: "server 'unix:/run/b' backup;", host: undefined, options: ["backup"] },
    { line: "server [::0:1]:81 weight=2; # c", host: "::1", port: 81, options: ["weight=2"] },
  ]);
});

/** Returns the static server for a hand-written line. */
function toStatic(text: string) {
  const [{ line, host, port, options }] = parseServerLines([text]);
  return { line, host, port, options: options.join(" ") };
}

/** Returns a member that has replaced a hand-written line. */
function inheritor(node: string, ip: string, text: string): DesiredServer {
  return server(node, { ip, inheritedLine: text, inheritedOptions: toStatic(text).options });
}

test("keeps the order, address and options of hand-written lines as members replace them", () => {
  const current = [
    "server app3:80 resolve max_conns=5 backup;",
    "server 10.0.0.2:80 max_conns=5; # rack1",
    "server 10.0.0.1 max_fails=3 max_conns=5;",
    "keepalive 8;",
  ];
  const desired = {
    ...pool(
      server("a", { ip: "10.0.0.9" }),
      inheritor("b", "10.0.0.1", current[2]),
      inheritor("c", "10.0.0.3", current[0]),
    ),
    staticServers: [toStatic(current[1])],
  };
  const rendered = renderUpstreamLines(desired, "", current);
  expect(rendered).toEqual([
    "server 10.0.0.3:80 max_conns=5 backup; # c (gossipd)",
    "server 10.0.0.2:80 max_conns=5; # rack1",
    "server 10.0.0.1 max_fails=3 max_conns=5; # b (gossipd)",
    "keepalive 8;",
    "server 10.0.0.9:80 max_conns=5; # a (gossipd)",
  ]);
  expect(renderUpstreamLines(desired, "", rendered)).toEqual(rendered);
});

test("keeps comments, other directives and servers marked down in position", () => {
  const current = [
    "ip_hash; # sticky",
    "server 127.0.0.1:1 down;",
    "server 10.0.0.1:80;",
    "# Retired in May.",
    "server 10.0.0.2:80 down; # web2",
    "server 10.0.0.3:80; # c (gossipd)",
    "balancer_by_lua_block {",
    "pick()",
    "}",
  ];
  const desired = pool(inheritor("a", "10.0.0.1", current[2]), server("c", { ip: "10.0.0.3" }));
  const rendered = renderUpstreamLines(desired, "", current);
  expect(rendered).toEqual([current[0], "server 10.0.0.1:80; # a (gossipd)", ...current.slice(3)]);
  expect(renderUpstreamLines(desired, "", rendered)).toEqual(rendered);
  const emptied = renderUpstreamLines(pool(), "", rendered);
  expect(emptied).toEqual(current.filter((_, index) => index !== 2 && index !== 5));
  expect(renderUpstreamLines(pool(), "", emptied)).toEqual(emptied);
});

test("writes the new port of a member that has replaced a hand-written line", () => {
  const moved = { ...inheritor("a", "10.0.0.1", "server 10.0.0.1 max_fails=3;"), port: 81 };
  expect(renderUpstreamLines(pool(moved), "")).toEqual([
    "server 10.0.0.1:81 max_fails=3; # a (gossipd)",
  ]);
});

test("returns an adopted member to its position after a drain", () => {
  const current = ["server 10.0.0.1:80;", "server 10.0.0.2:80;", "server 10.0.0.3:80;"];
  const [a, b, c] = current.map((line, index) =>
    inheritor(`w${index}`, `10.0.0.${index + 1}`, line),
  );
  const adopted = renderUpstreamLines(pool(a, b, c), "", current);
  const drained = renderUpstreamLines(pool(a, { ...b, admission: "drain" }, c), "", adopted);
  expect(parseServerLines(drained).map(({ host }) => host)).toEqual(["10.0.0.1", "10.0.0.3"]);
  expect(renderUpstreamLines(pool(a, { ...b, admission: "out" }, c), "", drained)).toEqual(drained);
  expect(renderUpstreamLines(pool(a, c), "", drained)).toEqual(drained);
  expect(renderUpstreamLines(pool(a, b, c), "", drained)).toEqual(adopted);
});

test("prefers inherited options to the pool's options of the same name", () => {
  const servers = pool(inheritor("a", "10.0.0.1", "server 10.0.0.1:80 max_fails=3;"));
  expect(renderUpstreamLines(servers, "max_fails=1 fail_timeout=2s")).toEqual([
    "server 10.0.0.1:80 max_fails=3 fail_timeout=2s; # a (gossipd)",
  ]);
});

test("adds the placeholder if only backup servers remain, and does not make a new member a backup", () => {
  const backup = inheritor("a", "10.0.0.1", "server 10.0.0.1:80 backup;");
  const lines = renderUpstreamLines(pool(backup), "");
  expect(lines).toEqual(["server 127.0.0.1:1 down;", "server 10.0.0.1:80 backup; # a (gossipd)"]);
  expect(renderUpstreamLines(pool(backup, server("b", { ip: "10.0.0.2" })), "", lines)).toEqual([
    "server 10.0.0.1:80 backup; # a (gossipd)",
    "server 10.0.0.2:80; # b (gossipd)",
  ]);
});

test("the config generation depends only on the server lines, not on the order of the pools", () => {
  const lines = new Map([
    ["web", ["a"]],
    ["api", ["b"]],
  ]);
  const reordered = new Map([...lines].reverse());
  expect(computeConfigGeneration(lines)).toMatch(/^[0-9a-f]{12}$/);
  expect(computeConfigGeneration(reordered)).toBe(computeConfigGeneration(lines));
  expect(computeConfigGeneration(new Map([["web", ["a", "b"]]]))).not.toBe(
    computeConfigGeneration(lines),
  );
});

test("finds the servers in a template's output in which only one of two pools has markers", () => {
  const pools = sampleBalancer().pools.flatMap((web) => [web, { ...web, name: "api" }]);
  const config = sampleBalancer({ pools, template: "nginx.liquid" });
  const text = `upstream web {
    # gossipd begin web
    server 10.0.0.1:80; # web1 (gossipd)
    # gossipd end web
    server 10.0.0.9:80;
  }
  upstream api {
    server 10.0.0.2:80; # api1
  }`;
  const blocks = new NginxManagedBlocks(config, undefined, createMemoryStore());
  expect(blocks.parseServers(text)).toMatchObject([
    { pool: "web", node: "web1", ip: "10.0.0.1" },
    { pool: "api", node: "api1", ip: "10.0.0.2" },
  ]);
});
