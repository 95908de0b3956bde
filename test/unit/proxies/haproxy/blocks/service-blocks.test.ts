import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { findManagedBlocks } from "../../../../../src/proxies/blocks/marker.ts";
import { openProxyDriver } from "../../../../../src/proxies/file-balancer.ts";
import { decodeLbConfig } from "../../../../../src/rotation/config/config-file.ts";
import type { DesiredState } from "../../../../../src/rotation/model/desired-state.ts";
import { createFailedObservation } from "../../../../../src/rotation/model/live-state.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

const block = (name: string, ...lines: string[]): string =>
  [`# gossipd begin ${name}`, ...lines, `# gossipd end ${name}`].join("\n");

const services = block("services");
const routes = block("routes");
const defaults = "defaults\nmode http";
const frontend = `frontend users\n${routes}`;

/** Returns a desired state in which each service has one member. */
function createDesired(...names: string[]): DesiredState {
  const server = { ip: "10.0.0.1", port: 80, weight: 100, tags: new Map() };
  const all = names.map((name) => ({ name, pool: `gossipd_${name}`, hosts: [`${name}.test`] }));
  const pools = all.map(({ name, pool }) => ({
    name: pool,
    servers: [{ ...server, node: `${name}1`, admission: "ready", cause: "alive" } as const],
  }));
  return { pools, services: all, version: "0", refused: [], holds: [], frozen: false };
}

async function openDriver(kind: string, overrides: object = {}) {
  const directory = tempDir();
  const balancer = {
    ...{ kind, config: join(directory, "proxy.conf") },
    ...(kind === "haproxy" && { mode: "slots", slots: 1 }),
    services: { members: "public=true", hosts: ["*.test"] },
    ...overrides,
  };
  const [config] = decodeLbConfig(
    { balancers: [balancer], state_dir: directory },
    "test",
  ).balancers;
  if (config === undefined) throw new Error("no balancer");
  const stateStore = { read: () => undefined, write: () => {} };
  const log = new RecordedLog();
  const driver = await openProxyDriver(config, { log, now: () => 0, stateStore });
  const render = (text: string, desired = createDesired("api")) =>
    driver.render(text, desired, createFailedObservation("not running"));
  return { driver, log, render };
}

const lines = (...parts: string[]): string => `${parts.join("\n")}\n`;

describe("HAProxy", () => {
  const config = lines(defaults, frontend, services);

  test.each([
    [lines(defaults, frontend), /no services block.*add the lines .* between two sections/],
    [lines(defaults, services), /no routes block.*add the lines .* in the HTTP frontend/],
    [lines(config, services), /line 9: duplicate "# gossipd begin services" \(first on line 6\)/],
    [lines(config, "bind :80"), /line 6: the services block is inside "frontend users"; move/],
    [lines(defaults, "frontend users", services, routes), /is inside "frontend users"/],
    [
      lines(defaults, frontend, "backend web", block("services", "server a 10.0.0.1:80")),
      /is inside "backend web"/,
    ],
    [lines(services, defaults, frontend), /precedes the first defaults.*move it below line 3/],
    [
      lines(defaults, frontend, block("services", "backend web")),
      /contains "backend web", which would be overwritten/,
    ],
    [lines(routes, config), /line 1: the routes block is before the first section/],
    [lines(config, "backend web", routes), /routes block is in "backend web"; put it in the HTTP/],
    [lines(config, "listen db", "mode tcp", routes), /"listen db".*add "mode http"/],
  ])("rejects a misplaced block (%#)", async (text, message) => {
    const { render } = await openDriver("haproxy");
    await expect(render(text, createDesired())).rejects.toThrow(message);
  });

  test("treats a hand-written backend with a service's prefix as the operator's", async () => {
    const { driver, render } = await openDriver("haproxy");
    const own = "backend gossipd_ui\nserver ui 10.0.0.9:80";
    const text = await render(lines(config, own));
    expect(text).toContain(own);
    expect([...(driver.listStaticServers?.(text).keys() ?? [])]).toEqual(["gossipd_api"]);
  });

  test("renders a new service for the defaults that precede the block", async () => {
    const { render } = await openDriver("haproxy");
    const sticky = "defaults\ncookie SRV insert\ndefault-server weight 10";
    const text = await render(lines(defaults, frontend, sticky, services, defaults));
    expect(text).toContain("server s01 10.0.0.1:80 weight 10 cookie s01 # api1\n");
    expect(await render(text)).toBe(text);
  });

  test("removes hand-written lines from a service's backend", async () => {
    const { driver, render } = await openDriver("haproxy");
    const text = await render(config);
    const added = "    cookie SRV insert\n    server own 10.0.0.9:80 weight 5 ssl\n";
    const edited = text.replace("    server s01", `${added}$&`).replace("# api1", "backup $&");
    expect([...(driver.listStaticServers?.(edited).values() ?? [])].flat()).toEqual([]);
    expect(await render(edited)).toBe(text);
  });

  test("drops server options that are no longer configured", async () => {
    const settings = { members: "public=true", hosts: ["*.test"], server_options: "send-proxy" };
    const text = await (await openDriver("haproxy", { services: settings })).render(config);
    expect(text).toContain("send-proxy");
    expect(await (await openDriver("haproxy")).render(text)).not.toContain("send-proxy");
  });

  test("rolls back the services and every routes block together", async () => {
    const { driver, render } = await openDriver("haproxy");
    const good = await render(lines(config, "frontend second", routes));
    const edit = "# added by the operator\n";
    const next = await render(good + edit, createDesired("api", "shop"));
    expect(driver.copyManagedBlocks?.(next, good)).toBe(good + edit);
    expect(driver.copyManagedBlocks?.(next, lines(defaults))).not.toContain("gossipd_");
  });

  test("rejects a second routes block if routes is the name of a pool", () => {
    expect(() => findManagedBlocks(lines(routes, routes), ["routes"])).toThrow(/duplicate/);
  });
});

describe("nginx", () => {
  const http = (...parts: string[]): string => lines("events {}", "http {", ...parts, "}");

  test.each([
    [http(), /no services block.*add the lines .* directly inside the http block/],
    [http(services, services), /line 5: duplicate "# gossipd begin services"/],
    [lines(http(), services), /line 5: the services block is at the top level; put it/],
    [http("server {", services, "}"), /line 4: the services block is inside "server"; put it/],
    [lines("stream {", services, "}"), /is inside "stream"/],
    [http(block("services", "server {"), "}"), /ends in another block/],
    [http(block("services", "upstream web {}")), /contains "upstream web", which would be/],
  ])("rejects a misplaced block (%#)", async (text, message) => {
    const { render } = await openDriver("nginx");
    await expect(render(text, createDesired())).rejects.toThrow(message);
  });

  test("changes the generation when only a host changes", async () => {
    const { render } = await openDriver("nginx");
    const config = lines(services, "server {", block("generation"), "}");
    const desired = createDesired("api");
    const moved = { ...desired, services: [{ name: "api", pool: "gossipd_api", hosts: ["b"] }] };
    const getGeneration = async (state: DesiredState) =>
      /return .*/.exec(await render(config, state));
    expect((await getGeneration(moved))?.[0]).not.toBe((await getGeneration(desired))?.[0]);
  });

  test.each([
    ["", 1],
    ["if ($gossipd_upstream = gossipd_no_servers) { return 503; }", 0],
  ])("given the rule '%s', warns %i times that empty services answer 502", async (rule, count) => {
    const { log, render } = await openDriver("nginx");
    const server = `server { location / { ${rule} proxy_pass http://$gossipd_upstream; } }`;
    await render(await render(http(services, server)));
    expect(log.lines.filter((line) => JSON.stringify(line).includes("502"))).toHaveLength(count);
  });

  test("rolls back the services block", async () => {
    const { driver, render } = await openDriver("nginx");
    const good = await render(http(services));
    const next = await render(`${good}# added\n`, createDesired("api", "shop"));
    expect(driver.copyManagedBlocks?.(next, good)).toBe(`${good}# added\n`);
  });

  test("checks a service with the transport of the location that uses the map", async () => {
    const { driver, render } = await openDriver("nginx", { pools: [{ members: "role=web" }] });
    const upstream = `upstream web {\n${block("")}\n}`;
    const server = `server {
      location /a { proxy_pass http://$own; }
      location /b { proxy_pass https://$gossipd_upstream; }
    }`;
    await render(http(upstream, services, server));
    expect(driver.checkTransport?.("gossipd_api").tls).toBeDefined();
    expect(driver.checkTransport?.("web")).toEqual({ tls: undefined, proxyHeader: undefined });
  });
});

test.each([
  ["haproxy", "backend {{ s.name }}", /no backend for service api.*"backend {{ service.pool }}"/],
  ["nginx", "upstream {{ s.name }} {}", /no upstream for service api/],
])("rejects a %s template whose output lacks a service's pool", async (kind, line, message) => {
  const template = join(tempDir(), "template");
  writeFileSync(template, `{% for s in services %}${line}\n{% endfor %}`, { mode: 0o644 });
  const { render } = await openDriver(kind, { template });
  await expect(render("")).rejects.toThrow(message);
});
