import { describe, expect, test } from "vitest";
import { handleLbQuery, parseStatusResponses } from "../../../../src/rotation/cluster/queries.ts";
import { addHandlerPool } from "../../../../src/rotation/config/handler-pool-config.ts";
import { findCommonCause } from "../../../../src/rotation/model/service-health.ts";
import { ServiceTracker } from "../../../../src/rotation/reconciler/reporting/service-tracker.ts";
import {
  formatTrafficHeadline,
  listTrafficHeadlines,
} from "../../../../src/rotation/report/headlines.ts";
import { sampleBalancer } from "../../../support/lb/samples.ts";
import { createSyncedBalancer, VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

const unready = "application is not passing its readiness checks";

const probe = { path: "/", timeout: 200, tries: 2 };
const checkedPool = { pools: sampleBalancer().pools.map((pool) => ({ ...pool, probe })) };

const toTags = (tags: object) => new Map(Object.entries({ role: "web", ...tags }));

const readHeadlines = (status) =>
  listTrafficHeadlines(status).map((it) => `${it.tone}: ${formatTrafficHeadline(it)}`);

const readLog = ({ host }: VirtualBalancer) =>
  host.log.lines
    .filter(({ message }) => /^pool (has|is|may|no longer)/.test(message))
    .map(({ level, message }) => `${level}: ${message}`);

describe("a pool", () => {
  const starting = { state: "starting" };
  const slow = { ...starting, degraded: "slow" };
  const failing = { ...starting, degraded: "failing" };
  const again = "info: pool has a server in rotation again";
  const recovered = "info: pool no longer uses degraded servers";

  test.for([
    [[starting, {}, {}], "good: Pool web has 2 servers in rotation", []],
    [[failing, failing, {}], "good: Pool web has 1 server in rotation", []],
    [
      [{ state: "maint" }, starting, starting],
      `bad: Pool web has no server in rotation: ${unready} (web2, web3)`,
      ["warn: pool has no server in rotation", again],
    ],
    [
      [slow, slow, failing],
      "warn: Pool web is using 2 slow servers: application is slow (web1, web2)",
      ["warn: pool is keeping slow servers in rotation", recovered],
    ],
    [
      [failing, failing, starting],
      `bad: Pool web is using 2 failing servers: ${unready} (web1, web2)`,
      ["warn: pool is keeping failing servers in rotation as a last resort", recovered],
    ],
  ])("whose servers get the tags %j has the headline %s", async ([tags, headline, log]) => {
    const names = ["web1", "web2", "web3"];
    const harness = await createSyncedBalancer(names);
    const setTags = async (all) => {
      for (const [index, name] of names.entries())
        harness.members.set(name, { ...harness.members.get(name), tags: toTags(all[index]) });
      harness.pushView();
      await harness.host.advance(15_000);
    };
    await setTags(tags);
    expect(readHeadlines(harness.status)).toEqual([headline]);
    await setTags([{}, {}, {}]);
    expect(readHeadlines(harness.status)).toEqual(["good: Pool web has 3 servers in rotation"]);
    expect(readLog(harness)).toEqual(log);
  });

  test("whose failing server is drained does not recover while the removal is outstanding", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web1", { tags: toTags(failing) });
    await harness.host.advance(5_000);
    harness.balancer.execute({ kind: "pause" });
    harness.setMember("web1", { tags: toTags({ state: "draining" }) });
    await harness.host.advance(5_000);
    harness.balancer.execute({ kind: "resume" });
    await harness.host.advance(5_000);
    expect(readLog(harness).slice(1)).toEqual(["warn: pool has no server in rotation"]);
  });

  test.for([
    { name: "are disputed", time: 20_000, isolated: false },
    { name: "have outlasted their disputes", time: 400_000, isolated: false },
    { name: "are held in an isolation", time: 20_000, isolated: true },
  ])("whose working servers $name blames their agents", async ({ isolated, time }) => {
    const harness = await createSyncedBalancer(["web1", "web2"], checkedPool);
    harness.health = { ...harness.health, isolated };
    for (const name of ["web1", "web2"]) harness.setMember(name, { status: "failed" });
    await harness.host.advance(time);
    expect(readHeadlines(harness.status)).toEqual([
      "warn: Pool web has 2 servers in rotation: the agents are down or unreachable, but the service responds (web1, web2)",
    ]);
    const server = { verdict: "serving", reason: expect.stringContaining("its service responds") };
    expect(harness.status.pools[0].servers).toMatchObject([server, server]);
    expect(readLog(harness)).toEqual([]);
  });

  test("may be down if the servers that it holds in an isolation do not respond", async () => {
    const harness = await createSyncedBalancer(["web1"], checkedPool);
    harness.health = { ...harness.health, isolated: true };
    harness.unhealthyIps.add("10.0.0.1");
    harness.setMember("web1", { status: "failed" });
    await harness.host.advance(20_000);
    expect(readHeadlines(harness.status)[0]).toMatch(/^bad: Pool web may be down/);
  });

  test("warns once of each dispute, with the member and the limit", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"], checkedPool);
    for (const status of ["failed", "alive", "failed"]) {
      harness.setMember("web1", { status });
      await harness.host.advance(60_000);
    }
    const warning = { level: "warn", fields: { member: "web1", limit: "5m0s" } };
    const lines = harness.host.log.lines.filter(({ message }) => /service responds/.test(message));
    expect(lines).toMatchObject([warning, warning]);
    expect(readHeadlines(harness.status)).toEqual(["good: Pool web has 2 servers in rotation"]);
  });

  test("is down if the proxy has marked its only server down", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.observe = async () => {
      const observed = harness.proxy.observeNow();
      return { ...observed, servers: observed.servers.map((server) => ({ ...server, up: false })) };
    };
    await harness.host.advance(60_000);
    expect(harness.status.pools[0].services).toMatchObject([
      { state: "down", cause: expect.stringContaining("proxy's health check"), nodes: ["web1"] },
    ]);
  });

  test.for([
    [["ready"], undefined],
    [
      ["ready", "ready"],
      ["web1", "web2"],
    ],
    [["draining", "ready"], ["web2"]],
    [["ready", "draining"], undefined],
    [["draining", "draining"], undefined],
  ])("whose two servers leave in the states %j blames an outage on %j", async ([states, names]) => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    for (const [index, state] of states.entries()) {
      for (const status of ["alive", "leaving", "left"]) {
        harness.setMember(`web${index + 1}`, { status, tags: toTags({ state }) });
        await harness.host.advance(5_000);
      }
    }
    expect(harness.status.pools[0].services[0].undrained).toEqual(names);
    expect(/^bad.*without draining/.test(readHeadlines(harness.status)[0])).toBe(
      names !== undefined,
    );
    const logged = harness.host.log.lines.filter(({ message }) => /without draining/.test(message));
    expect(logged).toHaveLength(states.filter((state) => state === "ready").length);
  });

  describe("with a member that leaves while it is starting", () => {
    async function pass(harness: VirtualBalancer, name: string, ...steps: [string, object][]) {
      for (const [status, tags] of steps) {
        harness.setMember(name, { status, tags: toTags(tags) });
        await harness.host.advance(15_000);
      }
    }
    const runJob = (harness: VirtualBalancer) =>
      pass(harness, "web9", ["alive", starting], ["leaving", starting], ["left", starting]);
    const drain = (harness: VirtualBalancer) =>
      pass(harness, "web1", ["alive", { state: "draining" }], ["left", { state: "draining" }]);
    const readReports = ({ host, status }: VirtualBalancer) => ({
      state: status.pools[0].services[0].state,
      blamed: status.pools[0].services[0].undrained,
      unreported: status.unreportedDepartures,
      logged: host.log.lines.filter(({ message }) => /without draining/.test(message)).length,
    });

    test("does not report it beside a server, or blame it for a later drain", async () => {
      const harness = await createSyncedBalancer(["web1"]);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "healthy", unreported: ["web9"], logged: 0 });
      await drain(harness);
      expect(readReports(harness)).toEqual({ state: "down", logged: 0 });
    });

    test("does not report it before the first server", async () => {
      const harness = new VirtualBalancer();
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "unused", unreported: ["web9"], logged: 0 });
      await pass(harness, "web1", ["alive", {}]);
      expect(readReports(harness)).toEqual({ state: "healthy", unreported: ["web9"], logged: 0 });
      expect(readLog(harness)).toEqual([]);
    });

    test("reports it before the first server if it is restarted and leaves again", async () => {
      const harness = new VirtualBalancer();
      await runJob(harness);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "down", blamed: ["web9"], logged: 1 });
      await pass(harness, "web9", ["alive", starting]);
      expect(readReports(harness).state).toBe("down");
      await pass(harness, "web9", ["alive", {}]);
      expect(readReports(harness)).toEqual({ state: "healthy", logged: 1 });
    });

    test("reports it before the first server if another one leaves in the same way", async () => {
      const harness = new VirtualBalancer();
      await pass(harness, "web8", ["alive", starting], ["left", starting]);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "down", blamed: ["web8", "web9"], logged: 1 });
      await pass(harness, "web1", ["alive", {}]);
      expect(readReports(harness)).toMatchObject({
        state: "healthy",
        unreported: ["web8", "web9"],
      });
    });

    test("does not report it beside a server if it runs twice", async () => {
      const harness = await createSyncedBalancer(["web1"]);
      await runJob(harness);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "healthy", unreported: ["web9"], logged: 0 });
    });

    test("reports it after the last server has gone, until a server returns", async () => {
      const harness = await createSyncedBalancer(["web1"]);
      await drain(harness);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "down", blamed: ["web9"], logged: 1 });
      await pass(harness, "web1", ["alive", {}]);
      expect(readReports(harness)).toEqual({ state: "healthy", unreported: ["web9"], logged: 1 });
    });

    test.for([[{}], [slow], [failing]])("reports it if it once had the tags %j", async ([tags]) => {
      const harness = await createSyncedBalancer(["web1"]);
      await pass(harness, "web9", ["alive", starting], ["alive", tags]);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "healthy", logged: 1 });
    });

    test.for([false, true])(
      "reports it if it was a member at the agent's restart (gossip precedes the join: %s)",
      async (isGossipFirst) => {
        const harness = new VirtualBalancer();
        if (isGossipFirst) await pass(harness, "web9", ["alive", starting]);
        harness.hasRestarted = true;
        await runJob(harness);
        expect(readReports(harness)).toEqual({ state: "down", blamed: ["web9"], logged: 1 });
      },
    );

    test("does not report it if it joined after the agent's restart", async () => {
      const harness = new VirtualBalancer();
      harness.hasRestarted = true;
      await pass(harness, "web1", ["alive", {}]);
      await runJob(harness);
      expect(readReports(harness)).toEqual({ state: "healthy", unreported: ["web9"], logged: 0 });
    });

    test("reports it if it left before the balancer started", async () => {
      const harness = new VirtualBalancer();
      await pass(harness, "web9", ["left", starting]);
      expect(readReports(harness)).toEqual({ state: "down", blamed: ["web9"], logged: 1 });
    });
  });

  test("that has never had a server raises no alarm", async () => {
    const harness = new VirtualBalancer();
    harness.setMember("web1", { tags: toTags(starting) });
    await harness.host.advance(20_000);
    expect(readHeadlines(harness.status)).toEqual([
      `info: Pool web has no server in rotation yet: ${unready} (web1)`,
    ]);
    harness.setMember("web1", { tags: toTags({}) });
    await harness.host.advance(20_000);
    expect(readLog(harness)).toEqual([]);
  });

  test("whose proxy cannot be queried is unknown, which does not end or start an outage", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.isDown = true;
    await harness.host.advance(10_000);
    expect(readHeadlines(harness.status)).toEqual([
      `bad: Pool web is in an unknown state: ${harness.status.reason}`,
    ]);
    expect(readLog(harness)).toEqual([]);
  });

  test("keeps a failing server pending although it is in rotation, so that no client counts on it", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web1", { tags: toTags(failing) });
    await harness.host.advance(5_000);
    expect(harness.balancer.drainStatus("web1")).toMatchObject({
      state: "serving",
      verdict: "pending",
      missing: true,
      reason: `${unready}; in rotation only as a last resort`,
    });
    const [server] = harness.status.pools[0].servers;
    expect(server.isFailing).toBe(true);
    expect(server).not.toHaveProperty("isDegraded");
  });

  test("reports its state in the response to lb-status, and omits the text if there is no room", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const group = { status: () => ({ virtualIp: null, balancers: [harness.status] }) };
    const ask = (capacity) =>
      parseStatusResponses(
        Buffer.from(handleLbQuery(group, "lb-status", Buffer.of(), 0, capacity)),
      );
    expect(ask(1_000)).toMatchObject([
      { traffic: "healthy", headline: "Pool web has 1 server in rotation" },
    ]);
    expect(ask(140).map(({ headline, traffic }) => [traffic, headline])).toEqual([
      ["healthy", undefined],
    ]);
  });
});

describe("the roles of a handler pool", () => {
  const stateTags = {
    crashed: { state: "ready" },
    starting: { state: "starting" },
    exited: { state: "starting" },
  };

  /** Returns a function that judges the pool, given each member as `alive`, `starting`, `left`, `crashed` or `exited` (while starting). A member's role is its name without digits. */
  function createPool(selector: string) {
    const [config] = addHandlerPool(undefined, selector, "").balancers;
    const tracker = new ServiceTracker(config);
    const [{ name: pool }] = config.pools;
    return (causes: Record<string, string>) => {
      const all = Object.entries(causes).map(([node, cause], index) => ({
        ...{ node, ip: `10.0.0.${index}`, port: 80, weight: 1 },
        cause: cause === "crashed" || cause === "exited" ? "left" : cause,
        tags: toTags({ role: node.replace(/\d/, ""), tier: "app", ...stateTags[cause] }),
        admission: cause === "alive" ? "ready" : "drain",
      }));
      const live = all.filter(({ cause }) => cause === "alive");
      const view = {
        members: all.map(({ cause, node, tags }) => ({
          name: node,
          status: cause === "starting" ? "alive" : cause,
          tags,
        })),
      };
      tracker.observe(view);
      const services = tracker.judge({
        desired: { pools: [{ name: pool, servers: all.filter(({ cause }) => cause !== "left") }] },
        proxy: { servers: live.map((server) => ({ ...server, pool, state: "ready", up: true })) },
        view,
      });
      return services.map(({ label = "pool", state }) => `${label} ${state}`);
    };
  }

  test.for([
    ["role in (web|api)", { api: "starting", web: "alive" }, ["role=api down", "role=web healthy"]],
    ["role in (web|api)", { api: "left", web: "alive" }, ["role=api down", "role=web healthy"]],
    ["tier=app", { api: "starting", web: "alive" }, ["role=api down", "role=web healthy"]],
    ["tier=app", { api: "left", web: "alive" }, ["pool healthy"]],
    ["tier=app", { api: "crashed", web: "alive" }, ["role=api down", "role=web healthy"]],
    ["tier=app", { blog: "crashed", web: "alive" }, ["role=blog down", "role=web healthy"]],
    ["tier=app", { api: "left", web: "left" }, ["role=api down", "role=web down"]],
    [
      "tier=app",
      { api: "alive", blog: "starting", web: "alive" },
      ["role=api healthy", "role=blog unused", "role=web healthy"],
    ],
  ])("with the selector %s, the members %j give %j", ([selector, causes, expected]) => {
    const judge = createPool(selector);
    judge({ api: "alive", web: "alive" });
    expect(judge(causes)).toEqual(expected);
    expect(judge(causes)).toEqual(expected);
  });

  test.for([
    ["role in (web|api)", ["api1"], ["pool healthy", "role=api unused"]],
    ["role in (web|api)", ["api1", "api2"], ["role=api down", "role=web healthy"]],
    ["role", ["api1", "api2"], ["pool healthy"]],
  ])("with the selector %s, failed first starts of %j give %j", ([selector, names, expected]) => {
    const judge = createPool(selector);
    const toMembers = (cause) => Object.fromEntries(names.map((name) => [name, cause]));
    judge({ web: "alive" });
    judge({ web: "alive", ...toMembers("starting") });
    expect(judge({ web: "alive", ...toMembers("exited") })).toEqual(expected);
  });

  test("a role that the selector names is unused if it has no member after a restart", () => {
    const judge = createPool("role in (web|api)");
    expect(judge({})).toEqual(["pool unused"]);
    expect(judge({ web: "alive" })).toEqual(["pool healthy", "role=api unused"]);
  });

  test("a job with a role of its own leaves no service behind", () => {
    const judge = createPool("role");
    judge({ jobs: "starting", web: "alive" });
    expect(judge({ jobs: "exited", web: "alive" })).toEqual(["pool healthy"]);
  });

  test("a retired role is down if its next server exits before it is ready", () => {
    const judge = createPool("role");
    judge({ api1: "alive", web: "alive" });
    expect(judge({ api1: "left", web: "alive" })).toEqual(["pool healthy"]);
    judge({ api1: "left", api2: "starting", web: "alive" });
    expect(judge({ api1: "left", api2: "exited", web: "alive" })).toEqual([
      "role=api down",
      "role=web healthy",
    ]);
  });

  test("a crashed role is retired once its member is pruned", () => {
    const judge = createPool("role");
    judge({ api: "crashed", web: "alive" });
    expect(judge({ web: "alive" })).toEqual(["pool healthy"]);
  });
});

test("members whose reasons differ only in the address have a common cause", () => {
  const members = [
    { node: "a", reason: "member has failed" },
    { node: "b", reason: "no response from 10.0.0.2:80" },
    { node: "c", reason: "no response from [fd00::3]:80" },
    { node: "d", reason: null },
  ];
  expect(findCommonCause(members)).toEqual({ cause: members[1].reason, nodes: ["b", "c"] });
});
