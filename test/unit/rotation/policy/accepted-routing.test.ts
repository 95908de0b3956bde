import { describe, expect, test } from "vitest";
import { maxPools } from "../../../../src/rotation/config/config-keys.ts";
import type { DesiredService } from "../../../../src/rotation/model/desired-state.ts";
import {
  inferRouting,
  parseRouting,
  serializeRouting,
} from "../../../../src/rotation/policy/state-changes.ts";
import { sampleDesiredState } from "../../../support/lb/samples.ts";

const desired = sampleDesiredState({ web1: "ready", web2: "drain", web3: "out" });

function service(name: string, ...hosts: string[]): DesiredService {
  return { name, pool: `gossipd_${name}`, hosts };
}

describe("the saved record of what the proxy accepted", () => {
  const routing = { pools: desired.pools, services: [service("api", "api.test")] };
  const saved: unknown = JSON.parse(JSON.stringify(serializeRouting(routing)));

  test("restores every server and service", () => {
    expect(parseRouting(saved, true)).toEqual(routing);
  });

  test("omits the services if the balancer no longer has any", () => {
    expect(parseRouting(saved, false)).toEqual({ ...routing, services: [] });
  });

  test.for([true, false])("is absent if nothing was saved (services: %s)", (hasServices) => {
    expect(parseRouting(undefined, hasServices)).toBeUndefined();
  });

  test("skips invalid servers, services and hosts", () => {
    const pools = [{ name: "web", servers: [{ node: "web1" }] }, 7];
    const services = [{ name: "a b" }, { name: "api", hosts: ["a b", "a.test"] }, { name: "db" }];
    expect(parseRouting({ pools, services }, true)).toEqual({
      pools: [{ name: "web", servers: [] }],
      services: [service("api", "a.test"), service("db")],
    });
  });

  test("holds as many pools and services as a balancer can have, and no more", () => {
    const items = Array.from({ length: 600 }, (_, index) => ({ name: `p${index}`, servers: [] }));
    const restored = parseRouting({ pools: items, services: items }, true);
    expect([restored?.pools.length, restored?.services?.length]).toEqual([2 * maxPools, maxPools]);
  });
});

describe("without a saved record", () => {
  test.for([
    { text: "", nodes: [] },
    { text: "server web2 other:81", nodes: ["web2"] },
    { text: "server 10.0.0.3:80;", nodes: ["web3"] },
    { text: "server 10.0.0.3:8080;", nodes: [] },
    { text: "server web10 10.0.0.10:80", nodes: [] },
  ])("the config '$text' counts as accepting $nodes", ({ nodes, text }) => {
    const { pools, services } = inferRouting(desired, text);
    expect(pools[0]?.servers.map(({ node }) => node)).toEqual(nodes);
    expect(services).toBeUndefined();
  });

  test("a service counts as accepted if the config has one of its servers, or if it is retired", () => {
    const servers = desired.pools[0]?.servers ?? [];
    const pools = [
      { name: "gossipd_api", servers: servers.slice(0, 1) },
      { name: "gossipd_new", servers: servers.slice(1) },
    ];
    const services = [service("api", "api.test"), service("new")];
    const text = "gossipd_api web1 gossipd_new gossipd_old gossipd_not_valid unrelated";
    expect(inferRouting({ ...desired, pools, services }, text).services).toEqual([
      service("api", "api.test"),
      service("old"),
    ]);
  });
});
