import { join } from "node:path";
import { expect, test } from "vitest";
import { formatMarkers } from "../../../../src/proxies/blocks/marker.ts";
import { findProxyFileProblem } from "../../../../src/proxies/proxy-file-problem.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import { findPoolConfig } from "../../../../src/rotation/config/service-pools.ts";
import { servicesBalancer } from "../../../support/lb/services.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test("applies the defaults and gives each service's pool the shared settings", () => {
  const config = servicesBalancer({ port: 8080, probe: { type: "tcp" } });
  expect(config).toMatchObject({ pools: [], services: { nameTag: "role", maxServices: 64 } });
  expect(findPoolConfig(config, "gossipd_api")).toMatchObject({
    name: "gossipd_api",
    select: { text: "public=true,role=api" },
    port: 8080,
    probe: { path: undefined, tries: 2 },
  });
  expect(findPoolConfig(config, "api")).toBeUndefined();
});

test.for([
  [{ hosts: null }, "services.hosts: required key is missing"],
  [{ hosts: [] }, "services.hosts: expected 1 to 64 items"],
  [{ hosts: "*.apps.test" }, "services.hosts: expected a list"],
  [{ hosts: ["*"] }, 'services.hosts[0]: "*" is not a valid host name'],
  [{ hosts: ["a.*.test"] }, '"*" must be the whole first label'],
  [{ hosts: ["https://a.test"] }, "without a scheme, port or path"],
  [{ members: null }, "services.members: required key is missing"],
  [{ max_services: 0 }, "services.max_services: expected an integer from 1 to 256"],
  [{ name: "api" }, "services.name: unknown key"],
  [{ host: ["a.test"] }, 'services.host: unknown key, did you mean "hosts"?'],
] as const)("rejects services with %j", ([services, message]) => {
  expect(() => servicesBalancer(services)).toThrow(message);
});

test.for(["services", "routes", "gossipd_api"])(
  "reserves the pool name %s only if services is set",
  (name) => {
    const pools = [{ name, members: "role=web" }];
    expect(() => servicesBalancer({}, { pools })).toThrow(`pools[0].name: "${name}" is reserved`);
    const json = { balancers: [{ config: "/haproxy.cfg", pools }] };
    expect(findPoolConfig(decodeLbConfig(json, "lb.json").balancers[0], name)?.name).toBe(name);
  },
);

test.for([undefined, []])("requires services if pools is %j", (pools) => {
  const json = { balancers: [{ config: "/haproxy.cfg", pools }] };
  expect(() => decodeLbConfig(json, "lb.json")).toThrow(/pools: .*unless "services" is set/);
});

test("requires a template for the services of a command balancer", () => {
  const keys = { kind: "command", reload: ["true"] };
  expect(() => servicesBalancer({}, keys)).toThrow(
    'services: requires "template" for kind command',
  );
  expect(servicesBalancer({}, { ...keys, template: "/proxy.liquid" }).services).toBeDefined();
});

test("warns about a name_tag that is written as a selector", () => {
  const services = { members: "public=true", hosts: ["*.example.com"], name_tag: "role=api" };
  const balancers = [{ config: "missing-haproxy.cfg", services }];
  const warnings: string[] = [];
  decodeLbConfig({ balancers }, "lb.json", tempDir(), (line) => warnings.push(line));
  expect(warnings).toEqual([expect.stringContaining('balancers[0].services.name_tag: "role=api"')]);
});

test.for([
  ["haproxy", [], "has no services block"],
  ["haproxy", ["services"], "has no routes block"],
  ["haproxy", ["routes", "services"], undefined],
  ["nginx", [], "has no services block"],
  ["nginx", ["services"], undefined],
] as const)("checks a file for %s with the blocks %j: %s", ([kind, blocks, problem]) => {
  const text = blocks.flatMap(formatMarkers).join("\n");
  const config = join(tempDir({ "proxy.cfg": text }), "proxy.cfg");
  expect(findProxyFileProblem(servicesBalancer({}, { kind, config }))).toEqual(
    problem && expect.stringContaining(problem),
  );
});

test("warns about services that remain in the file after the key was removed", () => {
  const [begin, end] = formatMarkers("services");
  const check = (lines: readonly string[]) => {
    const file = join(tempDir({ "proxy.cfg": [begin, ...lines, end].join("\n") }), "proxy.cfg");
    return findProxyFileProblem({ ...servicesBalancer(), file, services: undefined });
  };
  expect(check(["backend gossipd_api"])).toContain(
    "line 1: the services block is no longer updated",
  );
  expect(check([])).toBeUndefined();
});
