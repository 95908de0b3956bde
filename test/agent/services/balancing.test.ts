import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import type { Config } from "../../../src/agent/config/config.js";
import { configFromValues } from "../../../src/agent/config/config.js";
import { loadLbConfig } from "../../../src/agent/config/lb-config.js";
import { LbComponent } from "../../../src/agent/services/balancing.js";
import { OperatorError } from "../../../src/base/errors.js";
import type { Member } from "../../../src/base/member.js";
import { seconds } from "../../../src/base/units.js";
import type { LbConfig } from "../../../src/lb/config/config.js";
import { decodeLbConfig } from "../../../src/lb/config/config-file.js";
import type { DesiredState, ProxyObservation, ProxyPlan } from "../../../src/lb/model.js";
import type * as lb from "../../../src/lb/proxy.js";
import { keptLog, member } from "../../handlers/handler-events.js";
import { VirtualHost } from "../../lb/support/virtual-host.js";
import { tempDir } from "../temp-dir.js";

const encoder = new TextEncoder();

/** An in-memory proxy that records each desired state and serves the one it last reloaded. */
class NotedProxy implements lb.ProxyDriver {
  readonly wanted: DesiredState[] = [];
  #served: DesiredState | undefined;

  async observe(): Promise<ProxyObservation> {
    const servers = (this.#served?.pools ?? []).flatMap((pool) =>
      pool.servers.map(({ admission, ip, node, port, weight }) => {
        const state = admission === "ready" ? ("ready" as const) : ("maint" as const);
        return { pool: pool.name, name: node, node, ip, port, weight, state, up: true, inUse: 0 };
      }),
    );
    return { error: undefined, process: "1", servers, oldWorkers: 0 };
  }

  async render(_current: string | undefined, desired: DesiredState): Promise<string> {
    this.wanted.push(desired);
    return `${JSON.stringify(desired.pools, (_, value) => (value instanceof Map ? [...value] : value))}\n`;
  }

  populatedPools(): ReadonlySet<string> {
    return new Set();
  }

  copyManagedBlocks(_text: string, other: string): string {
    return other;
  }

  shape(): string {
    return "";
  }

  async check(): Promise<void> {}

  plan(_now: number, desired: DesiredState): ProxyPlan {
    const reload = this.#served?.version === desired.version ? undefined : "other servers";
    return { steps: [], reload, waits: [], recheckAfter: undefined };
  }

  async reload(desired: DesiredState): Promise<void> {
    this.#served = desired;
  }
}

const web = (name: string, tags: Readonly<Record<string, string>> = {}) =>
  member(name, { ip: [10, 0, 0, Number(name.slice(1))], tags: { role: "web", ...tags } });

/** Creates an `LbComponent` with a fake proxy and virtual time. */
async function balancing() {
  const folder = tempDir({ "proxy.cfg": "", "other.cfg": "" });
  const log = keptLog();
  const host = new VirtualHost();
  const tags: Record<string, string>[] = [];
  const proxies = new Map<string, NotedProxy>();
  let members: readonly Member[] = [member("lb")];
  let joined = true;
  let health = { isolated: false, awareness: 0 };
  const suspects = new Set<string>();
  const config = (changes: object = {}, over: object = {}): LbConfig =>
    decodeLbConfig(
      {
        state_dir: join(folder, "state"),
        settle_time: "10ms",
        settle_limit: "20ms",
        balancers: [
          {
            name: "edge",
            kind: "command",
            config: join(folder, "proxy.cfg"),
            reload: ["true"],
            governor: { quiet: "1ms", reload_gap: "0s" },
            pools: [{ name: "web", members: "role=web", port: 80, probe: false }],
            ...changes,
          },
        ],
        ...over,
      },
      "test",
    );
  const part = new LbComponent({
    log,
    now: () => host.now(),
    schedule: (delay, run) => host.after(delay, run),
    serf: {
      local: members[0] as Member,
      members: () => [...members],
      isSuspected: (name: string) => suspects.has(name),
      health: () => health,
    },
    isJoined: () => joined,
    tags: {
      setTransient: async (set) => {
        tags.push(Object.fromEntries(set));
      },
    },
    proxies: ({ name }) => {
      const proxy = proxies.get(name) ?? new NotedProxy();
      proxies.set(name, proxy);
      return proxy;
    },
  });
  onTestFinished(() => part.stop());
  const ask = (name: string, payload = ""): unknown => {
    const answer = part.handleQuery(name, encoder.encode(payload));
    return answer === undefined ? undefined : JSON.parse(answer);
  };
  return {
    part,
    folder,
    host,
    log,
    tags,
    config,
    ask,
    set: (...state: Member[]) => {
      members = [member("lb"), ...state];
      part.onMembersChanged();
    },
    join: () => {
      joined = true;
      part.onMembersChanged();
    },
    unjoin: () => {
      joined = false;
    },
    suspect: (name: string) => {
      suspects.add(name);
      part.onMembersChanged();
    },
    feel: (now: typeof health) => {
      health = now;
    },
    /** Returns the desired servers as `NODE ADMIN_STATE (CAUSE)`. */
    wanted: (name = "edge"): string[] =>
      (proxies.get(name)?.wanted.at(-1)?.pools ?? []).flatMap(({ servers }) =>
        servers.map(({ admission, cause, node }) => `${node} ${admission} (${cause})`),
      ),
  };
}

interface Status {
  readonly applied: string | null;
}

type Bench = Awaited<ReturnType<typeof balancing>>;

async function wants({ host, wanted }: Bench, ...servers: string[]): Promise<void> {
  await host.until(
    `the proxy is to serve ${servers.join(", ")}`,
    () => JSON.stringify(wanted()) === JSON.stringify(servers),
  );
}

describe("LbComponent", () => {
  test("passes members and their tag changes to the load balancer", async () => {
    const bench = await balancing();
    await bench.part.open(bench.config());
    bench.part.start();
    bench.set(web("w1"), web("w2"), member("db"));
    await wants(bench, "w1 ready (alive)", "w2 ready (alive)");
    bench.set(web("w1", { state: "draining" }), web("w2"), member("db"));
    await wants(bench, "w1 drain (draining)", "w2 ready (alive)");
    expect(readFileSync(join(bench.folder, "proxy.cfg"), "utf8")).toContain('"w2"');
  });

  test.for(["the address", "the whole section"])(
    "clears the vip tag only when a reload removes %s",
    async (dropped) => {
      const { config, host, part, set, tags } = await balancing();
      // The host already has this address and no other member claims it, so no command is run.
      const shared = { virtual_ip: { address: "127.0.0.1/8", port: 80 } };
      const claims = () => tags.flatMap(({ vip }) => vip ?? []);
      await part.open(config({}, shared));
      part.start();
      set();
      await host.until("the address is claimed", () => claims().length > 0);
      await part.reload(async () => config({ name: "other" }, shared));
      expect(claims()).not.toContain("");
      await part.reload(async () => (dropped === "the address" ? config() : undefined));
      expect(claims().at(-1)).toBe("");
    },
  );

  test("drains a suspected member", async () => {
    const bench = await balancing();
    const pool = { name: "web", members: "role=web", port: 80, max_suspects: 1, probe: false };
    await bench.part.open(bench.config({ pools: [pool] }));
    bench.part.start();
    bench.set(web("w1"), web("w2"));
    await wants(bench, "w1 ready (alive)", "w2 ready (alive)");
    bench.suspect("w1");
    await wants(bench, "w1 drain (suspected)", "w2 ready (alive)");
  });

  test("writes nothing until the agent has joined", async () => {
    const bench = await balancing();
    await bench.part.open(bench.config());
    bench.unjoin();
    bench.set(web("w1"));
    bench.part.start();
    bench.set(web("w1"));
    await bench.host.advance(seconds(30));
    expect(bench.wanted()).toEqual([]);
    bench.join();
    await wants(bench, "w1 ready (alive)");
  });

  test("leaves the config unchanged on a lone member unless a pool includes the member itself", async () => {
    const bench = await balancing();
    writeFileSync(join(bench.folder, "proxy.cfg"), "as it was\n");
    await bench.part.open(bench.config());
    bench.part.start();
    bench.set();
    await bench.host.advance(seconds(30));
    expect(bench.wanted()).toEqual([]);
    expect(readFileSync(join(bench.folder, "proxy.cfg"), "utf8")).toBe("as it was\n");
    const pools = [{ name: "all", members: "!none", port: 80, include_self: true }];
    await bench.part.reload(async () => bench.config({ pools }));
    await wants(bench, "lb ready (alive)");
  });

  test("holds failed servers while isolated and releases them when local health recovers", async () => {
    const bench = await balancing();
    await bench.part.open(bench.config({ guard: { keep_share: 0.5, min_servers: 1 } }));
    bench.part.start();
    bench.set(web("w1"), web("w2"), web("w3"));
    await wants(bench, "w1 ready (alive)", "w2 ready (alive)", "w3 ready (alive)");
    bench.feel({ isolated: true, awareness: 8 });
    await bench.host.advance(seconds(1));
    bench.set({ ...web("w1"), status: "failed" }, web("w2"), web("w3"));
    await bench.host.advance(seconds(30));
    expect(bench.wanted()[0]).toBe("w1 ready (held)");
    bench.feel({ isolated: false, awareness: 0 });
    await bench.host.until("it is out", () => bench.wanted()[0] !== "w1 ready (held)");
  });

  test("answers load balancing queries only while running and ignores other queries", async () => {
    const bench = await balancing();
    expect(bench.ask("lb-drained", "w1")).toBeUndefined();
    await bench.part.open(bench.config());
    bench.part.start();
    bench.set(web("w1"));
    await wants(bench, "w1 ready (alive)");
    await bench.host.until(
      "it is served",
      () => (bench.ask("lb-status") as Status).applied !== null,
    );
    expect(bench.ask("lb-drained", "w1")).toEqual({
      balancer: "edge",
      node: "w1",
      state: "serving",
      inUse: 0,
    });
    expect(bench.ask("load")).toBeUndefined();
    await bench.part.stop();
    expect(bench.ask("lb-drained", "w1")).toBeUndefined();
  });

  test("advertises its balancers in a tag and exposes the status file path", async () => {
    const bench = await balancing();
    expect(bench.part.statusFile).toBeUndefined();
    const other = { config: join(bench.folder, "other.cfg"), kind: "command", reload: ["true"] };
    const pools = [{ members: "role=web", port: 80 }];
    const [edge] = [{ ...other, name: "edge", pools }];
    const dry = {
      ...other,
      name: "dry",
      config: join(bench.folder, "proxy.cfg"),
      pools,
      dry_run: true,
    };
    await bench.part.open(bench.config({}, { balancers: [edge, dry] }));
    expect(bench.tags).toEqual([]);
    bench.part.start();
    // The dry-run balancer is not advertised, so draining members do not wait for it.
    expect(bench.tags).toEqual([{ balancer: "edge" }]);
    expect(bench.part.statusFile).toBe(join(bench.folder, "state", "status.json"));
    await bench.host.until("it is there", () => existsSync(bench.part.statusFile ?? ""));
  });
});

describe("LbComponent reload", () => {
  test("does nothing when the reloaded configuration is unchanged", async () => {
    const bench = await balancing();
    await bench.part.open(bench.config());
    bench.part.start();
    await bench.part.reload(async () => bench.config());
    expect(bench.log.lines.filter((line) => line.includes("taken over"))).toEqual([]);
    expect(bench.tags).toHaveLength(1);
  });

  test("applies a changed configuration on reload", async () => {
    const bench = await balancing();
    await bench.part.open(bench.config());
    bench.part.start();
    bench.set(web("w1"), member("db", { ip: [10, 0, 0, 50], tags: { role: "db" } }));
    await wants(bench, "w1 ready (alive)");
    const pools = [{ name: "db", members: "role=db", port: 5432 }];
    await bench.part.reload(async () => bench.config({ name: "inner", pools }));
    await bench.host.until(
      "the new one works",
      () => bench.wanted("inner")[0] === "db ready (alive)",
    );
    expect(bench.tags.at(-1)).toEqual({ balancer: "inner" });
  });

  test("enables and disables load balancing through reloads", async () => {
    const bench = await balancing();
    bench.part.start();
    bench.set(web("w1"));
    await bench.part.reload(async () => bench.config());
    await wants(bench, "w1 ready (alive)");
    await bench.part.reload(async () => undefined);
    expect(bench.tags).toEqual([{ balancer: "" }, { balancer: "edge" }, { balancer: "" }]);
    expect(bench.ask("lb-status")).toBeUndefined();
  });

  test.for([
    {
      what: "cannot be read",
      read: () => {
        throw new OperatorError("line one\nline two");
      },
      reasons: ["line one", "line two"],
    },
    {
      what: "cannot be opened",
      read: ({ config, folder }: Bench) =>
        config({}, { state_dir: join(folder, "proxy.cfg", "state") }),
      reasons: [expect.stringContaining("proxy.cfg")],
    },
  ])(
    "logs the errors and keeps the old configuration if the new one $what",
    async ({ read, reasons }) => {
      const bench = await balancing();
      await bench.part.open(bench.config());
      bench.part.start();
      await bench.part.reload(async () => read(bench));
      const errors = bench.log.lines.filter((line) => line.startsWith("ERR"));
      expect(errors.map((line) => JSON.parse(line.slice(line.indexOf("{"))).reason)).toEqual(
        reasons,
      );
      bench.set(web("w1"));
      await wants(bench, "w1 ready (alive)");
      expect(bench.ask("lb-status")).toMatchObject({ balancer: "edge" });
    },
  );
});

test("logs an error when neither configuration can be opened and recovers on the next reload", async () => {
  const bench = await balancing();
  await bench.part.open(bench.config());
  bench.part.start();
  const state = join(bench.folder, "state");
  await bench.part.reload(async () => {
    rmSync(state, { recursive: true });
    writeFileSync(state, "");
    return bench.config({ name: "inner" });
  });
  const errors = bench.log.lines.filter((line) => line.startsWith("ERR"));
  expect(errors).toEqual([
    expect.stringContaining("load balancer cannot go on, the proxies stay as they are"),
    expect.stringMatching(/load balancer configuration refused(?!, the old one stays)/),
  ]);
  expect(bench.part.names).toEqual([]);
  rmSync(state);
  await bench.part.reload(async () => bench.config());
  expect(bench.part.names).toEqual(["edge"]);
});

test("waits for a pending reload on stop and releases the state lock", async () => {
  const bench = await balancing();
  await bench.part.open(bench.config());
  bench.part.start();
  const changed = bench.part.reload(async () => bench.config({ name: "inner" }));
  // Wait until the old load balancer has been closed.
  await bench.host.until("it changes", () => bench.part.names.length === 0);
  await bench.part.stop();
  const lock = readdirSync(join(bench.folder, "state")).find((name) => name.startsWith("lock-"));
  expect(readFileSync(join(bench.folder, "state", lock ?? ""), "utf8")).toBe("{}");
  await changed;
});

test("leaves the proxy config unchanged after stop", async () => {
  const bench = await balancing();
  await bench.part.open(bench.config());
  bench.part.start();
  bench.set(web("w1"));
  await wants(bench, "w1 ready (alive)");
  await bench.part.stop();
  const file = readFileSync(join(bench.folder, "proxy.cfg"), "utf8");
  bench.set();
  await bench.host.advance(seconds(30));
  expect(bench.wanted()).toEqual(["w1 ready (alive)"]);
  expect(readFileSync(join(bench.folder, "proxy.cfg"), "utf8")).toBe(file);
});

describe("loadLbConfig", () => {
  const section = {
    balancers: [{ config: "/etc/nginx/up.conf", kind: "nginx", pools: [{ members: "role=web" }] }],
  };
  const from = (config: Config, name: string): Config => ({
    ...config,
    origins: { ...config.origins, loadBalancer: { kind: "file", name } },
  });

  test("loads the same configuration from a section or a file, and none if both are absent", async () => {
    expect(await loadLbConfig(configFromValues({}))).toBeUndefined();
    const folder = tempDir({ "lb.json": JSON.stringify(section) });
    const inFile = await loadLbConfig(configFromValues({ lbFile: join(folder, "lb.json") }));
    const inSection = await loadLbConfig(
      from(configFromValues({ loadBalancer: section }), "/etc/a.json"),
    );
    expect(inFile?.balancers[0]?.file).toBe("/etc/nginx/up.conf");
    expect(JSON.stringify(inSection)).toBe(JSON.stringify(inFile));
  });

  test("rejects lb_file and load_balancer together", async () => {
    await expect(
      loadLbConfig(configFromValues({ lbFile: "x", loadBalancer: section })),
    ).rejects.toThrow("-lb (lb_file) and load_balancer say the same thing");
  });

  test("includes the file name in configuration errors", async () => {
    const wrong = { balancers: [{ config: "/x.cfg", kind: "haproxy", poools: [] }] };
    const config = from(configFromValues({ loadBalancer: wrong }), "/etc/a.json");
    await expect(loadLbConfig(config)).rejects.toThrow(
      /^\/etc\/a\.json: load_balancer: [\s\S]*poools/,
    );
    const folder = tempDir({});
    writeFileSync(join(folder, "lb.json"), "{");
    await expect(
      loadLbConfig(configFromValues({ lbFile: join(folder, "lb.json") })),
    ).rejects.toThrow(join(folder, "lb.json"));
  });
});
