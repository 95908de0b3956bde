import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { stripBlockRecords } from "../../../../src/proxies/blocks/block-record.ts";
import { createGenericProxyDriver } from "../../../../src/proxies/command/command-proxy.ts";
import { applyInheritedOptions } from "../../../../src/proxies/policy/adoption-record.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import type {
  DesiredPool,
  DesiredServer,
  DesiredState,
} from "../../../../src/rotation/model/desired-state.ts";
import type { LiveServer } from "../../../../src/rotation/model/live-state.ts";
import { toLiveServer } from "../../../../src/rotation/model/loaded-servers.ts";
import { GenericOldWorkers } from "../../../../src/rotation/old-workers/generic-old-workers.ts";
import { createMemoryStore } from "../../../support/lb/samples.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function createServerEntry(node: string, overrides: Partial<DesiredServer> = {}): DesiredServer {
  const usual = {
    ip: "10.0.0.1",
    port: 80,
    weight: 100,
    admission: "ready",
    cause: "alive",
  } as const;
  return { node, tags: new Map(), ...usual, ...overrides };
}

function createState(servers: DesiredServer[], rest: Partial<DesiredPool> = {}): DesiredState {
  const pools = [{ name: "web", servers, ...rest }];
  return { pools, version: "0123456789ab", refused: [], holds: [], frozen: false };
}

function createHarness() {
  const balancer = {
    config: join(tempDir(), "proxy.conf"),
    reload: ["true"],
    line: "to %h",
    linger: "60s",
    pools: [{ members: "role=web" }],
  };
  const [config] = decodeLbConfig({ balancers: [balancer] }, "test").balancers;
  const command = config?.proxy;
  if (config === undefined || command?.kind !== "command") throw new Error("wrong kind");
  const clock = { now: 0 };
  const deps = { log: new RecordedLog(), now: () => clock.now, stateStore: createMemoryStore() };
  const open = () => createGenericProxyDriver(config, command, deps);
  const driver = open();
  const addAndRemove = async (server: DesiredServer): Promise<void> => {
    await driver.reload(createState([server]), "with");
    await driver.reload(createState([]), "without");
  };
  const workers = new GenericOldWorkers(config, command, deps);
  return {
    clock,
    file: config.file,
    log: deps.log,
    workers,
    driver,
    open,
    addAndRemove,
    stateStore: deps.stateStore,
  };
}

/** Starts a server, and another process that is connected to it. */
async function startConnection(
  beforeConnect?: (port: number) => Promise<void>,
  program = "client",
) {
  const listener = createServer((socket) => socket.on("error", () => {})).listen(0, "127.0.0.1");
  await once(listener, "listening");
  const { port } = listener.address() as AddressInfo;
  await beforeConnect?.(port);
  const script = `process.title = "${program}"; net.connect(${port}, "127.0.0.1")`;
  const client = spawn(process.execPath, ["-e", script]);
  onTestFinished(() => {
    client.kill();
    listener.close();
  });
  const [socket] = await once(listener, "connection");
  return { client, socket, server: createServerEntry("web1", { ip: "127.0.0.1", port }) };
}

describe("draining a server of a command balancer", () => {
  test("waits for the linger period if no connection is visible, even after a restart", async () => {
    const { addAndRemove, clock, driver, open } = createHarness();
    await addAndRemove(createServerEntry("web1"));
    const draining = [{ node: "web1", state: "drain", inUse: 0, hasUncountedConnections: true }];
    expect((await open().observe()).servers).toMatchObject(draining);
    clock.now = 59_999;
    expect((await driver.observe()).servers).toMatchObject(draining);
    clock.now = 60_000;
    expect((await driver.observe()).servers).toEqual([]);
    expect((await open().observe()).servers).toEqual([]);
  });

  test("waits for a draining server if it is unknown what the proxy had loaded", async () => {
    const { driver } = createHarness();
    const server = createServerEntry("web1", { admission: "drain", cause: "draining" });
    await driver.reload(createState([server]), "without");
    expect((await driver.observe()).servers).toMatchObject([{ node: "web1", state: "drain" }]);
  });

  test("waits for a server whose removal was interrupted by a restart", async () => {
    const { driver, open } = createHarness();
    await driver.reload(createState([createServerEntry("web1")]), "with");
    const interrupted = driver.reload(createState([]), "without");
    const restarted = open();
    await Promise.all([interrupted, restarted.reload(createState([]), "without")]);
    expect((await restarted.observe()).servers).toMatchObject([{ node: "web1", state: "drain" }]);
  });

  test("reloads after it restores a file that another program had replaced", async () => {
    const { driver } = createHarness();
    const desired = createState([createServerEntry("web1")]);
    const replaced = "# gossipd begin web\n# gossipd end web\n";
    const text = await driver.render(replaced, desired, await driver.observe());
    await driver.reload(desired, text);
    expect(await driver.render(replaced, desired, await driver.observe())).toBe(text);
    const observed = await driver.observe();
    expect(observed.process).toBe("");
    expect(driver.plan(0, desired, text, observed).reload).toBeDefined();
  });

  test("does not end a drain at its deadline while the proxy may still be reloading", async () => {
    const { addAndRemove, clock, driver } = createHarness();
    await addAndRemove(createServerEntry("web1"));
    const [live] = (await driver.observe()).servers;
    await driver.closeConnections(live as LiveServer);
    expect((await driver.observe()).servers).toHaveLength(1);
    clock.now = 500;
    await driver.closeConnections(live as LiveServer);
    expect((await driver.observe()).servers).toEqual([]);
  });

  test("ends the drain when the server returns to rotation", async () => {
    const { addAndRemove, driver } = createHarness();
    await addAndRemove(createServerEntry("web1"));
    await driver.reload(createState([createServerEntry("web1")]), "with");
    expect((await driver.observe()).servers).toMatchObject([{ state: "ready" }]);
  });

  test.runIf(process.platform === "linux")(
    "follows a visible connection instead of waiting for linger",
    async () => {
      const { addAndRemove, clock, driver } = createHarness();
      const { client, server } = await startConnection();
      await addAndRemove(server);
      clock.now = 1_000;
      expect((await driver.observe()).servers).toMatchObject([{ state: "drain", inUse: 1 }]);
      client.kill();
      await once(client, "exit");
      expect((await driver.observe()).servers).toEqual([]);
    },
  );

  test.runIf(process.platform === "linux")(
    "does not fail for another program's connection once the proxy is identified",
    async () => {
      const { addAndRemove, clock, driver, file } = createHarness();
      const listen = 'net.createServer().listen(0, "127.0.0.1", () => console.log())';
      const proxy = spawn(process.execPath, ["-e", listen, file]);
      onTestFinished(() => void proxy.kill());
      await once(proxy.stdout, "data");
      const { server, socket } = await startConnection();
      await addAndRemove(server);
      clock.now = 1_000;
      const [live] = (await driver.observe()).servers;
      expect(await driver.closeConnections(live as LiveServer)).toEqual({ closed: 0 });
      expect([socket.destroyed, (await driver.observe()).servers]).toEqual([false, []]);
    },
  );

  test.runIf(process.platform === "linux").for([
    ["prometheus", "if it is not a proxy, make it close idle connections or use another port"],
    ["haproxy", 'for a long request, raise the drain timeout (or "drain_limit", if set)'],
  ])("names %s if it is connected at the deadline, and advises: %s", async ([program, remedy]) => {
    const { addAndRemove, driver } = createHarness();
    const { client, server } = await startConnection(undefined, program);
    await addAndRemove(server);
    const [live] = (await driver.observe()).servers;
    expect((await driver.closeConnections(live as LiveServer)).failure).toContain(
      `${program} (PID ${client.pid}) is still connected to 127.0.0.1:${server.port}; ${remedy}`,
    );
  });

  test("keeps every drain going while slow inspections have used up their share of the time", async () => {
    const { clock, workers } = createHarness();
    const [web1, web2] = ["10.0.0.1", "10.0.0.2"].map((ip) =>
      toLiveServer({ ...createServerEntry("web", { ip }), pool: "web" }),
    );
    const listDraining = async () => (await workers.observe()).servers.map(({ ip }) => ip);
    workers.recordChange([web1, web2], [web2]);
    clock.now = 58_000;
    for (const duration of [500, 500]) {
      const observed = workers.observe();
      clock.now += duration;
      await observed;
    }
    clock.now = 60_999;
    workers.recordChange([web2], []);
    expect(await listDraining()).toEqual(["10.0.0.2", "10.0.0.1"]);
    clock.now = 61_001;
    expect(await listDraining()).toEqual(["10.0.0.2"]);
  });

  test("ignores connections to the gossip port of a server whose own port is unknown", async () => {
    const { clock, workers } = createHarness();
    const { server } = await startConnection();
    const live = { ...toLiveServer({ ...server, pool: "web" }), isPortUnknown: true };
    workers.recordChange([live], []);
    clock.now = 60_000;
    expect((await workers.observe()).servers).toEqual([]);
  });

  test.runIf(process.platform === "linux")(
    "keeps following a server whose connection cannot be attributed to the proxy",
    async () => {
      const { addAndRemove, driver } = createHarness();
      const { server, socket } = await startConnection();
      await addAndRemove(server);
      const [live] = (await driver.observe()).servers;
      expect((await driver.closeConnections(live as LiveServer)).failure).toMatch(
        /still connected/,
      );
      const observed = await driver.observe();
      expect(observed.servers).toMatchObject([{ state: "drain", inUse: 1 }]);
      // Nobody waits for the connections of a server that has failed.
      driver.plan(0, createState([{ ...server, admission: "out" }]), "without", observed);
      expect(await driver.closeConnections(live as LiveServer)).toEqual({ closed: 0 });
      expect(socket.destroyed).toBe(false);
      expect((await driver.observe()).servers).toEqual([]);
    },
  );
});

describe.runIf(process.platform === "linux")("a proxy that the agent cannot see", () => {
  const notice = {
    level: "info",
    message: expect.stringContaining("cannot see the requests"),
    fields: { remedy: expect.stringContaining('"linger"') },
  };

  test("is reported once, when the first drain ends on the fixed wait", async () => {
    const { addAndRemove, clock, driver, log } = createHarness();
    for (const reported of [[], [notice]]) {
      await addAndRemove(createServerEntry("web1"));
      await driver.observe();
      expect(log.lines).toMatchObject(reported);
      clock.now += 60_000;
      expect((await driver.observe()).servers).toEqual([]);
      expect(log.lines).toMatchObject([notice]);
      expect((await driver.observe()).isUnseen).toBe(true);
    }
  });

  test.for([
    { hasFailed: false, reported: [notice] },
    { hasFailed: true, reported: [] },
  ])("is reported at a deadline unless the server has failed ($hasFailed)", async (row) => {
    const { clock, log, workers } = createHarness();
    const server = toLiveServer({ ...createServerEntry("web1"), pool: "web" });
    workers.recordChange([server], []);
    clock.now = 1_000;
    await workers.closeConnections(server, row.hasFailed);
    expect(log.lines).toMatchObject(row.reported);
  });

  test("is not reported if an earlier drain has seen a connection", async () => {
    const { addAndRemove, clock, driver, log } = createHarness();
    const { client, server } = await startConnection();
    await addAndRemove(server);
    await driver.observe();
    client.kill();
    await once(client, "exit");
    await addAndRemove(createServerEntry("web2"));
    clock.now = 60_000;
    expect((await driver.observe()).servers).toEqual([]);
    expect(log.lines).toEqual([]);
  });

  test.for([
    { script: 'net.createServer().listen(0, "127.0.0.1", () => console.log())', reported: [] },
    { script: "console.log(); setInterval(() => {}, 1_000)", reported: [notice] },
  ])("is reported unless a local process with its file listens: $script", async (row) => {
    const { addAndRemove, clock, driver, file, log } = createHarness();
    const local = spawn(process.execPath, ["-e", row.script, file]);
    onTestFinished(() => void local.kill());
    await once(local.stdout, "data");
    await addAndRemove(createServerEntry("web1"));
    clock.now = 60_000;
    const { isUnseen = false } = await driver.observe();
    expect(log.lines).toMatchObject(row.reported);
    expect(isUnseen).toBe(row.reported.length > 0);
  });
});

describe("hand-written lines of a command balancer", () => {
  const wrap = (...lines: string[]): string =>
    ["# gossipd begin web", ...lines, "# gossipd end web", ""].join("\n");

  test("keeps static lines and inherited lines, and distinguishes them from generated lines", async () => {
    const { driver, open } = createHarness();
    const current = wrap("to app1:80 max 5", "# a comment", "to 10.0.0.2:80");
    const [named, plain] = driver.listStaticServers?.(current).get("web") ?? [];
    expect([named, plain]).toMatchObject([
      { host: "app1", port: 80 },
      { host: "10.0.0.2", port: 80 },
    ]);
    const servers = [
      createServerEntry("a", { ip: "10.0.0.3" }),
      createServerEntry("b", { inheritedLine: named.line, inheritedOptions: "" }),
    ];
    const desired = createState(servers, { staticServers: [plain] });
    const text = await driver.render(current, desired, await driver.observe());
    expect(stripBlockRecords(text)).toBe(
      wrap("to app1:80 max 5", "to 10.0.0.2:80", "to 10.0.0.3:80"),
    );
    expect(open().listStaticServers?.(text).get("web")).toEqual([
      { ...named, origin: "adopted" },
      plain,
    ]);
  });

  test("writes the configured format for a member whose address no longer matches its adopted line", async () => {
    const { driver } = createHarness();
    const line = "to 10.0.0.1:80 max 5";
    const inheritance = { node: "a", ip: "10.0.0.1", port: 80, line, options: "" };
    const render = async (changes: Partial<DesiredServer>, inheritances = [inheritance]) => {
      const servers = applyInheritedOptions([createServerEntry("a", changes)], inheritances);
      const desired = createState([...servers]);
      return stripBlockRecords(await driver.render(wrap(line), desired, await driver.observe()));
    };
    expect(await render({})).toBe(wrap(line));
    expect(await render({ ip: "10.0.0.7" })).toBe(wrap("to 10.0.0.7:80"));
    expect(await render({ port: 81 })).toBe(wrap("to 10.0.0.1:81"));
    const named = { ...inheritance, line: "to app:80" };
    const inheritors = [named, { ...named, node: "b", ip: "10.0.0.2" }];
    expect(await render({}, inheritors)).toBe(wrap("to 10.0.0.1:80"));
  });
});

test.skipIf(process.platform !== "linux").for([
  { isAwaited: true, inUse: 1 },
  { isAwaited: false, inUse: 0 },
])(
  "counts $inUse new connections during linger, and finds them all at its end (drain awaited: $isAwaited)",
  async ({ inUse, isAwaited }) => {
    const { clock, workers } = createHarness();
    const observe = async () => (await workers.observe(() => isAwaited)).servers;
    await startConnection(async (port) => {
      const server = toLiveServer({
        ...createServerEntry("a"),
        pool: "web",
        ip: "127.0.0.1",
        port,
      });
      workers.recordChange([server], []);
      expect(await observe()).toMatchObject([{ inUse: 0 }]);
    });
    expect(await observe()).toMatchObject([{ inUse, hasUncountedConnections: true }]);
    clock.now += 60_000;
    expect(await observe()).toMatchObject([{ inUse: 1 }]);
  },
);
