import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { randomIntBelow, SeededRandom } from "../../../../src/base/random.ts";
import { minutes } from "../../../../src/base/units.ts";
import { ConfigRejectedError } from "../../../../src/proxies/proxy-driver.ts";
import type { BalancerConfig } from "../../../../src/rotation/config/config.ts";
import type { DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import { sampleBalancer } from "../../../support/lb/samples.ts";
import { serviceMember, servicesBalancer } from "../../../support/lb/services.ts";
import { VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";
import { seeds } from "../../../support/seeds.ts";

type Stage = "render" | "check" | "reload";

/**
 * A balancer with the pool `web` and services, whose proxy rejects a config at one stage. The
 * operator's line `deny REGEX` rejects any config with a matching generated line, and `need REGEX`
 * any config without one.
 */
class StrictBalancer extends VirtualBalancer {
  /** Rules that are outside the file, as if they were in an included file. */
  includedRules: string[] = [];

  constructor(stage: Stage, runtime: boolean, changes: Partial<BalancerConfig> = {}) {
    super({ services: servicesBalancer().services, ...changes }, runtime);
    const { proxy } = this;
    const reload = proxy.reloadNow.bind(proxy);
    const verify = (at: Stage, text: string): string => {
      const error = at === stage ? findViolation(text, this.includedRules) : undefined;
      if (error === undefined) return text;
      throw at === "reload" ? new ConfigRejectedError(error) : new OperatorError(error);
    };
    proxy.renderNow = (current, desired) => verify("render", render(current ?? "", desired));
    proxy.checkNow = (text) => void verify("check", text);
    proxy.reloadNow = (text) => reload(verify("reload", text));
    proxy.shape = (text) => text;
    proxy.copyManagedBlocks = (text, source) =>
      [...listLines(text, false), ...listLines(source, true), ""].join("\n");
  }

  announce(name: string, tags: Record<string, string> = {}): void {
    this.setMember(name, serviceMember(name, tags));
  }

  setRules(...rules: string[]): void {
    this.file.text = ["global one", ...rules, ...listLines(this.file.text ?? "", true), ""].join(
      "\n",
    );
  }

  get rejected(): readonly string[] {
    return this.status.refused.map(({ pool, node }) => `${pool}/${node}`).sort();
  }

  count(method: "check" | "reload"): number {
    return this.proxy.calls.filter((call) => call === method).length;
  }

  /** Waits until everything but `rejected` is applied, and checks that only `ready` are served. */
  async settle(ready: readonly string[], rejected: readonly string[] = [], limit = 55_000) {
    const describeState = () => {
      const { ok, applied, version } = this.status;
      return {
        ok,
        isApplied: applied === version,
        ready: this.proxy.ready,
        rejected: this.rejected,
      };
    };
    const expected = { ok: true, isApplied: true, ready, rejected };
    const end = this.host.now() + limit;
    do await this.host.advance(500);
    while (JSON.stringify(describeState()) !== JSON.stringify(expected) && this.host.now() < end);
    expect(describeState()).toEqual(expected);
  }
}

function listLines(text: string, isGenerated: boolean): readonly string[] {
  const lines = text.split("\n").filter((line) => line !== "");
  return lines.filter((line) => /^(server|service|route|zone) /.test(line) === isGenerated);
}

function render(current: string, { pools, services = [] }: DesiredState): string {
  const routes = services.flatMap(({ pool, hosts }) => [
    `service ${pool}`,
    ...hosts.map((host) => `route ${host} ${pool}`),
  ]);
  const servers = pools.flatMap(({ name, servers }) =>
    servers.flatMap(({ node, ip, port, weight, admission, tags }) => [
      ["server", name, node, ip, port, weight, admission].join(" "),
      ...(tags.has("zone") ? [`zone ${node} ${tags.get("zone")}`] : []),
    ]),
  );
  return [...listLines(current, false), ...routes, ...servers, ""].join("\n");
}

function findViolation(text: string, includedRules: readonly string[]): string | undefined {
  const generated = listLines(text, true);
  return [...listLines(text, false), ...includedRules].find((rule) => {
    const [, verb, pattern = ""] = /^(deny|need) (.*)/.exec(rule) ?? [];
    return verb && generated.some((line) => new RegExp(pattern).test(line)) === (verb === "deny");
  });
}

const serving = ["api2", "shop3", "web1"];

async function createBalancer(stage: Stage, runtime: boolean, ...rules: string[]) {
  const harness = new StrictBalancer(stage, runtime);
  harness.setMember("web1");
  harness.announce("api2");
  harness.announce("shop3");
  await harness.settle(serving);
  harness.setRules(...rules);
  await harness.host.advance(20_000);
  harness.proxy.calls.length = 0;
  return harness;
}

describe.for([
  { stage: "render", runtime: false },
  { stage: "check", runtime: false },
  { stage: "check", runtime: true },
  { stage: "reload", runtime: false },
  { stage: "reload", runtime: true },
] as const)("a config that is rejected by $stage (runtime API: $runtime)", ({ stage, runtime }) => {
  test("keeps a retired service that a rule needs until the rule is removed", async () => {
    const harness = await createBalancer(stage, runtime, "need ^service gossipd_api");
    harness.setMember("api2", { status: "left" });
    await harness.host.advance(1_000);
    harness.balancer.execute({ kind: "accept", pool: "gossipd_api" });
    harness.announce("shop4");
    harness.setMember("shop3", { status: "left" });
    await harness.settle(["shop4", "web1"], ["gossipd_api/"]);
    expect(harness.status.refused[0]?.reason).toBe(
      "service api cannot be removed from the config: need ^service gossipd_api",
    );
    expect(harness.file.text).not.toContain("api.apps.test");
    harness.setRules();
    await harness.settle(["shop4", "web1"], [], 15_000);
    expect(harness.file.text).not.toContain("gossipd_api");
  });

  test("adds the good services that arrive with and after a rejected one", async () => {
    const harness = await createBalancer(stage, runtime, "deny ^service gossipd_blog");
    for (const name of ["auth4", "blog5", "blog6", "wiki7"]) harness.announce(name);
    const ready = ["api2", "auth4", "shop3", "web1", "wiki7"];
    const rejected = ["services/blog5", "services/blog6"];
    await harness.settle(ready, rejected);
    harness.announce("zoo8");
    await harness.settle([...ready, "zoo8"], rejected, 5_000);
    harness.setRules();
    await harness.settle([...ready, "blog5", "blog6", "zoo8"].sort(), [], 15_000);
  });

  test("leaves out one host, and rejects only the member that claims it", async () => {
    const harness = await createBalancer(stage, runtime, "deny ^route old.apps.test");
    harness.announce("api4", { host: "old.apps.test" });
    harness.announce("api5", { host: "new.apps.test" });
    await harness.settle(["api2", "api4", "api5", "shop3", "web1"], ["services/api4"]);
    expect(harness.file.text).toContain("route new.apps.test gossipd_api");
  });

  test("leaves out one member of a new service until its tag is corrected", async () => {
    const harness = await createBalancer(stage, runtime, "deny ^zone .* mars");
    harness.announce("blog4", { zone: "mars" });
    harness.announce("blog5", { zone: "eu" });
    await harness.settle(["api2", "blog5", "shop3", "web1"], ["gossipd_blog/blog4"]);
    harness.announce("blog4", { zone: "us" });
    await harness.settle(["api2", "blog4", "blog5", "shop3", "web1"], [], 5_000);
  });

  test("keeps the previous line of a member whose new tag is rejected, and still drains it", async () => {
    const harness = await createBalancer(stage, runtime, "deny ^zone .* mars");
    harness.setMember("web1", { tag: ["zone", "mars"] });
    await harness.settle(serving, ["web/web1"]);
    harness.setMember("web1", { tag: ["state", "draining"] });
    await harness.settle(["api2", "shop3"], ["web/web1"]);
  });

  test("takes a departed server out of rotation although a rule needs its line", async () => {
    const harness = await createBalancer(stage, false, "need ^server web web1");
    harness.setMember("web4");
    harness.setMember("web1", { status: "left" });
    await harness.settle(["api2", "shop3", "web4"], ["web/web1"]);
  });

  test("applies changes after a restart without touching the servers that it had", async () => {
    const harness = await createBalancer(stage, runtime, "deny ^service gossipd_blog");
    harness.announce("blog4");
    await harness.settle(serving, ["services/blog4"]);
    await harness.crashAndRestart();
    harness.proxy.onChange = () =>
      expect(harness.proxy.ready).toEqual(expect.arrayContaining(serving));
    harness.announce("wiki5");
    await harness.settle([...serving, "wiki5"], ["services/blog4"], 6_000);
  });

  test("finishes a one-shot sync only when every good change is applied", async () => {
    const harness = await createBalancer(stage, runtime, "deny ^service gossipd_blog");
    await harness.crashAndRestart();
    const members = [
      ...harness.members.values(),
      ...["blog4", "wiki5"].map((n) => serviceMember(n)),
    ];
    const view = { self: "lb1", members, health: { isolated: false, awareness: 0 }, joined: true };
    const result = harness.balancer
      .reconcileOnce(view, harness.host.now() + 30_000)
      .then(() => [harness.proxy.ready, harness.rejected]);
    await harness.host.advance(30_000);
    expect(await result).toEqual([[...serving, "wiki5"], ["services/blog4"]]);
  });

  test("retries a rejected change, whose cause may be outside the file", async () => {
    const harness = await createBalancer(stage, runtime);
    harness.includedRules = ["deny ^service gossipd_blog"];
    harness.announce("blog4");
    await harness.settle(serving, ["services/blog4"]);
    harness.includedRules = [];
    await harness.settle(["api2", "blog4", "shop3", "web1"], [], 70_000);
  });

  test("fails and blames no member if the operator's own line is rejected", async () => {
    const harness = await createBalancer(stage, runtime);
    harness.setRules("need ^nothing");
    harness.setMember("web4");
    harness.onChange = () => expect(harness.rejected).toEqual([]);
    await harness.host.advance(50_000);
    expect(harness.status).toMatchObject({ ok: false, reason: "need ^nothing" });
    // The runtime API adds the server before the reload fails, and that must not be undone.
    const added = runtime && stage === "reload" ? ["web4"] : [];
    expect(harness.proxy.ready).toEqual([...serving, ...added].sort());
    expect(harness.count("reload")).toBeLessThanOrEqual(2);
    harness.setRules();
    await harness.settle([...serving, "web4"], [], 15_000);
  });

  test.for(seeds(3))(
    "serves exactly the good members after random changes (SEED=%i)",
    async (seed) => {
      const harness = await createBalancer(stage, runtime, "deny ^zone .* mars");
      const random = new SeededRandom(seed);
      const alive = new Map<string, boolean>();
      for (let step = 0; step < 25; step += 1) {
        const role = ["api", "blog", "wiki"][randomIntBelow(random, 3)];
        const [leaving] = randomIntBelow(random, 4) === 0 ? alive.keys() : [];
        const isGood = randomIntBelow(random, 4) > 0;
        if (leaving !== undefined && alive.delete(leaving))
          harness.setMember(leaving, { status: "left" });
        alive.set(`${role}${10 + step}`, isGood);
        harness.announce(`${role}${10 + step}`, { zone: isGood ? "eu" : "mars" });
        await harness.host.advance([0, 0, 100, 3_000][randomIntBelow(random, 4)] ?? 0);
      }
      const list = (isGood: boolean) => [...alive.keys()].filter((n) => alive.get(n) === isGood);
      const rejected = list(false).map((name) => `gossipd_${name.replace(/\d+/, "")}/${name}`);
      await harness.settle([...serving, ...list(true)].sort(), rejected.sort(), 300_000);
    },
  );
});

describe("the cost of a rejected change", () => {
  const names = Array.from({ length: 64 }, (_, index) => `web${100 + index}`);

  test("is logarithmic for the search, and nothing for later changes", async () => {
    const harness = await createBalancer("check", true, "deny web137");
    for (const name of names) harness.members.set(name, serviceMember(name, { public: "false" }));
    harness.pushView();
    await harness.host.advance(500);
    expect(harness.rejected).toEqual(["web/web137"]);
    expect(harness.proxy.ready).toHaveLength(serving.length + 63);
    expect(harness.count("check")).toBeLessThanOrEqual(2 * Math.log2(64) + 2);
    harness.proxy.calls.length = 0;
    harness.setMember("web4");
    await harness.host.advance(100);
    expect(harness.proxy.ready).toContain("web4");
    expect(harness.count("check")).toBe(1);
  });

  test("is one trial every ten minutes in the end if only a reload rejects it", async () => {
    const harness = await createBalancer("reload", false, "deny web137");
    harness.setMember("web137");
    await harness.host.advance(minutes(16));
    const before = harness.status.counters.reloadFailures;
    await harness.host.advance(minutes(20));
    expect(harness.status.counters.reloadFailures - before).toBe(2);
  });

  test("does not delay a good change while many changes are rejected", async () => {
    const harness = await createBalancer("check", true, "deny web1\\d\\d");
    harness.proxy.delays.set("check", 100);
    for (const name of names) harness.setMember(name);
    await harness.host.advance(500);
    harness.setMember("web4");
    await harness.host.advance(4_000);
    expect(harness.proxy.ready).toContain("web4");
    expect(harness.status.applied).not.toBe(harness.status.version);
    await harness.host.advance(300_000);
    harness.proxy.calls.length = 0;
    await harness.host.advance(60_000);
    expect(harness.count("check")).toBeLessThanOrEqual(40);
  });
});

test("gives every member whose host is left out the verdict rejected, however many there are", async () => {
  const harness = await createBalancer("check", false, "deny ^route blog.apps.test");
  const names = Array.from({ length: 120 }, (_, index) => `blog${100 + index}`);
  for (const name of names) harness.announce(name);
  await harness.host.advance(20_000);
  const verdicts = names.map((name) => harness.balancer.drainStatus(name).verdict);
  expect(new Set(verdicts)).toEqual(new Set(["rejected"]));
});

describe("a removal that the proxy rejects", () => {
  const rule = "need ^server web .* ready";

  test("blocks no other pool, is not reported as drained, and follows a new member", async () => {
    const harness = await createBalancer("check", false, rule);
    harness.setMember("web1", { tag: ["state", "draining"] });
    harness.announce("api4");
    await harness.settle(["api2", "api4", "shop3", "web1"], ["web/web1"]);
    expect(harness.balancer.drainStatus("web1").state).toBe("serving");
    await harness.host.advance(100_000);
    harness.setMember("web5");
    await harness.settle(["api2", "api4", "shop3", "web5"], [], 1_000);
  });

  test("is still made through the runtime API", async () => {
    const harness = await createBalancer("check", true, rule);
    harness.setMember("web1", { tag: ["state", "draining"] });
    harness.announce("api4");
    await harness.settle(["api2", "api4", "shop3"], ["web/web1"]);
  });

  test("is not tried separately if the runtime API has made it and the operator's line is at fault", async () => {
    const harness = await createBalancer("reload", true);
    harness.setRules("need ^nothing");
    harness.setMember("web1", { tag: ["state", "draining"] });
    await harness.host.advance(20_000);
    expect(harness.proxy.ready).toEqual(["api2", "shop3"]);
    expect(harness.status).toMatchObject({ ok: false, reason: "need ^nothing", refused: [] });
    expect(harness.count("reload")).toBe(1);
  });

  test("never leaves an exclusive pool with two primaries", async () => {
    const exclusive = { epochTag: "epoch" };
    const pools = sampleBalancer().pools.map((pool) => ({ ...pool, exclusive }));
    const harness = new StrictBalancer("check", false, { pools });
    harness.setMember("web1", { tag: ["epoch", "1"] });
    await harness.settle(["web1"]);
    harness.setRules("need ^server web web1 .* ready");
    harness.proxy.onChange = () => expect(harness.proxy.ready).not.toContain("web2");
    harness.setMember("web2", { tag: ["epoch", "2"] });
    harness.announce("api3");
    await harness.host.advance(60_000);
    expect(harness.proxy.ready).toEqual(["api3", "web1"]);
    expect(harness.count("check")).toBeLessThan(60);
  });
});

describe("without a record of what the proxy has accepted", () => {
  test.for(["check", "reload"] as const)(
    "the first sync leaves out a member that %s rejects",
    async (stage) => {
      const harness = new StrictBalancer(stage, false);
      harness.includedRules = ["deny web2"];
      for (const name of ["web1", "web2", "web3"]) harness.setMember(name);
      await harness.settle(["web1", "web3"], ["web/web2"]);
    },
  );

  test("a server that is in the file is never left out", async () => {
    const harness = new StrictBalancer("check", false);
    harness.file.text = "deny ^server\nserver web web1 10.0.0.1 80 100 ready\n";
    for (const name of ["web1", "web2"]) harness.setMember(name);
    await harness.host.advance(10_000);
    expect(harness.status).toMatchObject({ ok: false, reason: "deny ^server" });
    expect(harness.file.history).toEqual([]);
  });

  test("a retired service that the file has is kept if a rule needs it", async () => {
    const harness = new StrictBalancer("check", false);
    harness.file.text = "need ^service .*_api\nservice gossipd_api\n";
    harness.announce("shop1");
    await harness.settle(["shop1"], ["gossipd_api/"]);
  });
});

describe("a server that only a reload rejects", () => {
  async function rejectServer(changes: Partial<BalancerConfig> = {}) {
    const harness = new VirtualBalancer(changes, false);
    harness.setMember("web1");
    await harness.host.advance(4_000);
    harness.setMember("trap2");
    await harness.host.advance(5_000);
    expect(harness.status.refused).toMatchObject([{ pool: "web", node: "trap2" }]);
    return harness;
  }

  test("keeps its backoff across a restart", async () => {
    const harness = await rejectServer();
    await harness.crashAndRestart();
    harness.pushView();
    await harness.host.advance(50_000);
    expect(harness.status.counters.reloadFailures).toBe(0);
    await harness.host.advance(10_000);
    expect(harness.status.counters.reloadFailures).toBe(1);
  });

  test("is tried again at once after the proxy restarts", async () => {
    const harness = await rejectServer();
    harness.proxy.restart(harness.file.text ?? "");
    await harness.host.advance(5_000);
    expect(harness.status.counters.reloadFailures).toBe(2);
  });

  test("is tried again when the template changes, but not by a sync alone", async () => {
    const harness = await rejectServer({ template: "/etc/proxy.liquid" });
    const { host, proxy } = harness;
    const sync = async (): Promise<number> => {
      harness.balancer.execute({ kind: "resume" });
      await host.advance(10_000);
      return harness.status.counters.reloadFailures;
    };
    expect(await sync()).toBe(1);
    const renderNow = proxy.renderNow.bind(proxy);
    proxy.renderNow = (_current, desired) => renderNow("global two", desired);
    expect(await sync()).toBe(2);
  });

  test("is no longer reported once its member has left", async () => {
    const harness = await rejectServer();
    harness.setMember("trap2", { status: "left" });
    await harness.host.advance(1_000);
    expect(harness.status).toMatchObject({ condition: "in step", refused: [] });
  });
});

describe.for(["check", "reload"] as const)("a move that the %s rejects", (stage) => {
  test.for([
    ["the only server", ["web1"], {}],
    [
      "one of two probed servers",
      ["web1", "web2"],
      { probe: { path: undefined, timeout: 900, tries: 1 } },
    ],
    ["a primary", ["web1"], { exclusive: { epochTag: "role_epoch", noPrimary: "hold" } }],
  ] as const)("keeps the old line of %s, which can still be drained", async ([, nodes, keys]) => {
    const pools = sampleBalancer().pools.map((pool) => ({ ...pool, ...keys }));
    const harness = new StrictBalancer(stage, false, { pools });
    harness.checkDuration = 500;
    harness.setRules("deny 8081");
    for (const node of nodes) harness.setMember(node);
    await harness.settle(nodes);
    await harness.host.advance(minutes(1));
    harness.setMember("web1", { tag: ["port", "8081"] });
    await harness.settle(nodes, ["web/web1"]);
    expect(harness.proxy.server("web1").port).toBe(80);
    harness.setMember("web1", { tag: ["state", "draining"] });
    await harness.host.advance(minutes(1));
    expect(harness.proxy.ready).toEqual(nodes.slice(1));
    harness.setRules();
    harness.setMember("web1", { tag: ["state", "ready"] });
    await harness.settle(nodes);
    expect(harness.proxy.servers.find(({ state }) => state === "ready")?.port).toBe(8081);
  });
});
