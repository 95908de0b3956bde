import { expect, test } from "vitest";
import type { DesiredServer } from "../../src/lb/model.js";
import {
  computeConfigGeneration,
  parseUpstreamServers,
  renderUpstreamLines,
} from "../../src/lb/nginx/upstreams.js";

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
    "server 10.0.0.1:80 max_fails=1 fail_timeout=2s; # web1",
    "server [2001:db8::1]:8080 weight=3 max_fails=1 fail_timeout=2s; # web2",
  ]);
  expect(renderUpstreamLines(servers, "max_conns=5")).toContain(
    "server 10.0.0.1:80 max_conns=5; # web1",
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
  ["server 10.0.0.1:80 backup; # two words", undefined],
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
