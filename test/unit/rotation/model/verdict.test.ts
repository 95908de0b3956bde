import { describe, expect, test } from "vitest";
import { seconds } from "../../../../src/base/units.ts";
import type { PoolConfig } from "../../../../src/rotation/config/config.ts";
import type { LiveServer } from "../../../../src/rotation/model/live-state.ts";
import {
  formatVerdict,
  judgeServer,
  type ServerFacts,
} from "../../../../src/rotation/model/verdict.ts";
import { BalancerCommands } from "../../../support/lb/balancer-commands.ts";
import { sampleBalancer } from "../../../support/lb/samples.ts";
import { serviceMember, servicesBalancer } from "../../../support/lb/services.ts";
import { createSyncedBalancer, VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

describe("judgeServer", () => {
  const server = { node: "web1", ip: "10.0.0.1", port: 80, weight: 100 };
  const wanted = { ...server, admission: "ready", cause: "alive" } as const;
  const removed = (cause: string) => ({ ...server, admission: "drain", cause }) as const;
  const ready = { state: "ready", weight: 100, up: true, inUse: 0 } as const;
  const disabled = { ...ready, state: "maint", up: false } as const;
  const drained = removed("draining");

  test.for<[string, Partial<ServerFacts>]>([
    ["serving", {}],
    ["serving", { live: [{ ...ready, weight: 99 }], isApplied: true }],
    ["serving (static server)", { live: [{ ...ready, isStatic: true }], mayBeRemoved: true }],
    ["unknown (cannot query the proxy)", { live: undefined }],
    ["rejected (no port)", { rejection: "no port" }],
    [
      "down (the proxy's health check for 10.0.0.1:80 is failing)",
      { live: [{ ...ready, up: false }] },
    ],
    ["pending (not in rotation yet)", { live: [disabled] }],
    ["pending (an earlier removal is still in progress)", { mayBeRemoved: true }],
    ["pending (weight 100 is not applied yet)", { live: [{ ...ready, weight: 5 }] }],
    [
      "pending (its weight in the proxy is 0)",
      { live: [{ ...ready, weight: 0 }], isApplied: true },
    ],
    [
      "pending (old workers without it still accept requests)",
      { live: [{ ...ready, isMissingInOldWorkers: true }] },
    ],
    ["pending (no response from 10.0.0.1:80 yet)", { isUnverified: true }],
    ["pending (no response from 10.0.0.1:80)", { desired: removed("pending"), live: [] }],
    ["pending (member is flapping)", { desired: removed("damped"), live: [] }],
    ["pending (still receives new requests)", { desired: drained }],
    ["draining (drain requested)", { desired: drained, live: [{ ...disabled, inUse: 1 }] }],
    [
      "draining (removed)",
      { desired: undefined, live: [{ ...disabled, hasUncountedConnections: true }] },
    ],
    [
      "draining (an earlier change can still add it)",
      { desired: drained, live: [], mayBeAdded: true },
    ],
    ["out (drain requested)", { desired: drained, live: [disabled] }],
    ["out (maintenance)", { desired: removed("maintenance"), live: [] }],
    ["standby (not the primary)", { desired: removed("rival"), live: [], isStandby: true }],
  ])("returns %s for %j", ([expected, facts]) => {
    expect(formatVerdict(judgeServer({ desired: wanted, live: [ready], ...facts }))).toBe(expected);
  });
});

const webPool = sampleBalancer().pools[0] as PoolConfig;
const probe = { path: undefined, timeout: seconds(20), tries: 1 };
const withPools = (...pools: Partial<PoolConfig>[]) => ({
  pools: pools.map((pool) => ({ ...webPool, ...pool })),
});

/** Lets the balancer converge, and returns a member's verdict and the commands that would succeed. */
async function outcome(harness: VirtualBalancer, node: string): Promise<string> {
  await harness.host.advance(seconds(5));
  const commands = new BalancerCommands(harness);
  const results = {
    wait: (await commands.wait(node)).isMet,
    ready: await commands.confirms(node, "serving"),
    drain: await commands.confirms(node, "out"),
  };
  const succeeded = Object.entries(results).flatMap(([name, isMet]) => (isMet ? name : []));
  return `${harness.balancer.drainStatus(node).verdict}: ${succeeded.join(" ")}`.trim();
}

/** Changes what the proxy reports about its servers. */
function editObservations(
  { proxy }: VirtualBalancer,
  edit: (servers: readonly LiveServer[]) => LiveServer[],
) {
  proxy.observe = async () => ({
    ...proxy.observeNow(),
    servers: edit(proxy.observeNow().servers),
  });
}

describe("wait, ready and drain", () => {
  test("do not count a rejected member as applied, and do not wait for it on behalf of others", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web2", { tag: ["port", "none"] });
    expect(await outcome(harness, "web2")).toBe("rejected: drain");
    expect(await outcome(harness, "web1")).toBe("serving: wait ready");
    expect((await new BalancerCommands(harness).wait()).description).toMatch(
      /^edge on lb1: web2 is rejected \(tag port: /,
    );
  });

  test.for([
    ["service name", { role: "Not A Label" }, "rejected: drain"],
    ["host", { host: "www.elsewhere.test" }, "rejected:"],
  ] as const)("treat a member whose %s was refused as rejected", async ([, tags, expected]) => {
    const harness = await createSyncedBalancer(["web9"], { services: servicesBalancer().services });
    harness.setMember("api1", serviceMember("api1", tags));
    expect(await outcome(harness, "api1")).toBe(expected);
  });

  test.for([undefined, { epochTag: "role_epoch", noPrimary: "hold" } as const])(
    "drain the last server of a pool although its member is rejected (exclusive: %j)",
    async (exclusive) => {
      const harness = await createSyncedBalancer(["web1"], withPools({ exclusive }));
      const setTags = (tags: Record<string, string>) =>
        harness.setMember("web1", { tags: new Map(Object.entries({ role: "web", ...tags })) });
      setTags({ port: "none" });
      expect([await outcome(harness, "web1"), harness.proxy.ready]).toEqual([
        "rejected:",
        ["web1"],
      ]);
      setTags({ port: "none", state: "draining" });
      expect([await outcome(harness, "web1"), harness.proxy.ready]).toEqual([
        "rejected: wait drain",
        [],
      ]);
    },
  );

  test("treat each of 150 members with a refused host as rejected", async () => {
    const harness = await createSyncedBalancer(["web9"], { services: servicesBalancer().services });
    for (let index = 100; index < 250; index += 1)
      harness.setMember(
        `api${index}`,
        serviceMember(`api${index}`, { host: "www.elsewhere.test" }),
      );
    expect(await outcome(harness, "api249")).toBe("rejected:");
  });

  test("require a member to be serving in every pool that selects it", async () => {
    const pools = withPools({}, { name: "admin", port: 81, probe });
    const harness = await createSyncedBalancer(["web1"], pools);
    harness.unhealthyIps.add("10.0.0.2");
    harness.setMember("web2");
    expect(await outcome(harness, "web2")).toBe("pending:");
    harness.unhealthyIps.clear();
    expect(await outcome(harness, "web2")).toBe("serving: wait ready");
  });

  test("wait for the probe of a member that was admitted only to avoid an empty pool", async () => {
    const harness = new VirtualBalancer(withPools({ probe }));
    harness.unhealthyIps.add("10.0.0.1");
    harness.setMember("web1");
    expect([await outcome(harness, "web1"), harness.proxy.ready]).toEqual(["pending:", ["web1"]]);
  });

  test.for([1, 150])("see %i members whose first probe is in flight", async (count) => {
    const names = Array.from({ length: 20 }, (_, index) => `web${index + 1}`);
    const harness = await createSyncedBalancer(names, withPools({ probe }));
    harness.checkDuration = seconds(60);
    for (let index = 0; index < count; index += 1) harness.setMember(`web${100 + index}`);
    expect(await outcome(harness, `web${99 + count}`)).toBe("pending: drain");
    expect(await outcome(harness, "web1")).toBe("serving: wait ready");
    expect((await new BalancerCommands(harness).wait()).isMet).toBe(false);
  });

  test("accept the standby of an exclusive pool, but wait does not while both claim to be the primary", async () => {
    const exclusive = { epochTag: "role_epoch", noPrimary: "refuse" } as const;
    const harness = await createSyncedBalancer(["web1"], withPools({ exclusive }));
    harness.setMember("web2");
    expect(await outcome(harness, "web2")).toBe("standby: ready drain");
    harness.setMember("web1", { tag: ["role_epoch", "2"] });
    harness.setMember("web2", { tag: ["role_epoch", "1"] });
    expect(await outcome(harness, "web2")).toBe("standby: wait ready drain");
  });

  test("wait for an overridden member only if it is asked for", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    harness.balancer.execute({ kind: "override", node: "web2", admission: "out" });
    expect(await outcome(harness, "web2")).toBe("out: drain");
    expect((await new BalancerCommands(harness).wait()).isMet).toBe(true);
  });

  test("have nothing to wait for if no pool selects the member", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("db2", { tag: ["role", "db"] });
    expect(await outcome(harness, "db2")).toBe("out: wait drain");
  });

  test("never succeed while the proxy is unreachable", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.isDown = true;
    expect(await outcome(harness, "web1")).toBe("unknown:");
  });

  test("count a static server at the member's address as the member's server", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    harness.balancer.execute({ kind: "pause" });
    editObservations(harness, (servers) =>
      servers.map((server) => ({ ...server, node: undefined })),
    );
    harness.setMember("web2", { tag: ["state", "draining"] });
    expect(await outcome(harness, "web2")).toBe("pending:");
  });

  test.for([
    { isAdopted: true, passedTogether: false, expected: "standby: wait ready" },
    { isAdopted: true, passedTogether: true, expected: "down:" },
    { isAdopted: false, passedTogether: false, expected: "down:" },
  ])(
    "report $expected if the proxy's check fails (adopted: $isAdopted, passed beside another: $passedTogether)",
    async ({ isAdopted, passedTogether, expected }) => {
      const harness = new VirtualBalancer();
      const line = { line: "static", host: "10.0.0.2", port: 80, options: "check" };
      const listStaticServers = (text: string) =>
        new Map([["web", isAdopted && !text.includes("web2") ? [line] : []]]);
      Object.assign(harness.proxy, { listStaticServers });
      const pass = (...nodes: readonly unknown[]) =>
        editObservations(harness, (servers) =>
          servers.map((server) => {
            const up = nodes.includes(server.node);
            return { ...server, up, passesCheck: up };
          }),
        );
      pass("web1", passedTogether && "web2");
      for (const name of ["web1", "web2"]) harness.setMember(name);
      await harness.host.advance(seconds(5));
      pass("web1");
      expect(await outcome(harness, "web2")).toBe(expected);
      pass();
      expect(await outcome(harness, "web2")).toBe("down:");
    },
  );

  test("need every balancer of a member, except one in dry-run mode", async () => {
    const edge = await createSyncedBalancer(["web1"]);
    const inner = await createSyncedBalancer(["web1"], { name: "inner" });
    const trial = new VirtualBalancer({ name: "trial", dryRun: true });
    const commands = new BalancerCommands(edge, inner, trial);
    const results = async () => {
      for (const { host } of [edge, inner, trial]) await host.advance(seconds(5));
      return [(await commands.wait("web2")).isMet, await commands.confirms("web2", "serving")];
    };
    inner.balancer.execute({ kind: "pause" });
    for (const harness of [edge, inner, trial]) harness.setMember("web2");
    expect(await results()).toEqual([false, false]);
    inner.balancer.execute({ kind: "resume" });
    expect(await results()).toEqual([true, true]);
  });

  test("wait accepts a truncated response only if the omitted balancers have nothing to report", async () => {
    const harnesses: VirtualBalancer[] = [];
    for (let index = 0; index < 12; index += 1)
      harnesses.push(await createSyncedBalancer(["web1"], { name: `balancer-${index}` }));
    const commands = new BalancerCommands(...harnesses);
    expect(await commands.wait()).toEqual({
      isMet: true,
      description: "12 load balancers in sync",
    });
    expect(commands.queries).not.toContain("lb-drained");
    for (const harness of harnesses) {
      harness.setMember(harness === harnesses.at(-1) ? "web1" : "web2", { tag: ["port", "none"] });
      await harness.host.advance(seconds(5));
    }
    expect((await commands.wait("web1")).isMet).toBe(false);
  });
});

test("does not count a static server as a free slot", async () => {
  const harness = await createSyncedBalancer(["web1"]);
  const slot = {
    pool: "web",
    node: undefined,
    port: 1,
    weight: 1,
    state: "maint",
    up: true,
    inUse: 0,
  } as const;
  harness.balancer.execute({ kind: "pause" });
  editObservations(harness, () => [
    { ...slot, name: "s01", ip: "127.0.0.1" },
    { ...slot, name: "legacy", ip: "10.0.0.9", isStatic: true },
  ]);
  await harness.host.advance(seconds(5));
  expect(harness.status.pools).toMatchObject([{ free: 1 }]);
});
