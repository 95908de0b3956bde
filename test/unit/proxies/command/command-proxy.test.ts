import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createGenericProxyDriver } from "../../../../src/proxies/command/command-proxy.ts";
import type { ProxyDriver } from "../../../../src/proxies/proxy-driver.ts";
import type { GenericProxyConfig } from "../../../../src/rotation/config/config.ts";
import type { DesiredServer, DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import type { StateStore } from "../../../../src/rotation/model/state-store.ts";
import { createMemoryStore, sampleBalancer } from "../../../support/lb/samples.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function createServer(
  node: string,
  ip: string,
  overrides: Partial<DesiredServer> = {},
): DesiredServer {
  const defaults = { port: 80, weight: 7, admission: "ready", cause: "alive" } as const;
  return { node, ip, tags: new Map(), ...defaults, ...overrides };
}

function createDesiredState(...servers: DesiredServer[]): DesiredState {
  const pools = [{ name: "web", servers }];
  return { pools, version: "0123456789ab", refused: [], holds: [], frozen: false };
}

const configWithMarkers = "# by hand\n  # gossipd begin web\n  # gossipd end web\n";

function createDriver(
  directory: string,
  changes: Partial<GenericProxyConfig>,
  stateStore: StateStore = createMemoryStore(),
): ProxyDriver {
  const proxy: GenericProxyConfig = {
    kind: "command",
    check: undefined,
    reload: ["cp", "%f", join(directory, "loaded")],
    confirm: undefined,
    linger: 3_000,
    line: "%n=%h (%a %p %w 100%%)",
    emptyLine: "",
    ...changes,
  };
  const config = sampleBalancer({ file: join(directory, "some.conf"), proxy });
  return createGenericProxyDriver(config, proxy, {
    log: new RecordedLog(),
    now: () => 0,
    stateStore,
  });
}

const web1 = createServer("web1", "10.0.0.1");

test("renders one line per ready server between the config markers, using the configured format", async () => {
  const proxy = createDriver(tempDir(), { emptyLine: "nobody" });
  const observed = await proxy.observe();
  const servers = [
    web1,
    createServer("web2", "2001:db8::1"),
    createServer("web3", "10.0.0.3", { admission: "out" }),
  ];
  expect(
    await proxy.render(configWithMarkers, createDesiredState(...servers), observed),
  ).toBe(`# by hand
  # gossipd begin web
  web1=10.0.0.1:80 (10.0.0.1 80 7 100%)
  web2=[2001:db8::1]:80 (2001:db8::1 80 7 100%)
  # gossipd format=2 owns=07c56346,11967b98
  # gossipd end web
`);
  expect(await proxy.render(configWithMarkers, createDesiredState(), observed)).toContain(
    "  nobody\n",
  );
});

test("skips the reload when the config is already loaded, unless the confirm command fails", async () => {
  const directory = tempDir({ "some.conf": "text" });
  const stateStore = createMemoryStore();
  const confirmCommand = ["grep", "-q", "text", join(directory, "loaded")];
  const proxy = createDriver(directory, { confirm: confirmCommand }, stateStore);
  const desired = createDesiredState(web1);
  const reason = async (): Promise<string | undefined> =>
    proxy.plan(0, desired, "text", await proxy.observe()).reload;
  expect(await reason()).toBe(
    "the reload command has not been run successfully for the current config",
  );
  await proxy.reload(desired, "text");
  expect(readFileSync(join(directory, "loaded"), "utf8")).toBe("text");
  expect(await reason()).toBeUndefined();
  expect((await proxy.observe()).servers).toMatchObject([
    { pool: "web", node: "web1", ip: "10.0.0.1", port: 80, state: "ready" },
  ]);
  expect(
    (await createDriver(directory, { confirm: confirmCommand }, stateStore).observe()).process,
  ).not.toBe("");
  writeFileSync(join(directory, "loaded"), "other");
  expect(await reason()).toBe(
    "the reload command has not been run successfully for the current config",
  );
});

test("requires another reload after a failed one, even if the file is unchanged", async () => {
  const directory = tempDir({ "some.conf": "text" });
  const stateStore = createMemoryStore();
  const working = createDriver(directory, {}, stateStore);
  await working.reload(createDesiredState(web1), "text");
  const failing = createDriver(
    directory,
    { reload: ["sh", "-c", "echo no >&2; exit 3"] },
    stateStore,
  );
  await expect(failing.reload(createDesiredState(web1), "text")).rejects.toThrow(
    "sh exited with status 3: no",
  );
  expect(
    working.plan(0, createDesiredState(web1), "text", await working.observe()).reload,
  ).toBeDefined();
});

test("reports the previous servers as live after a rollback", async () => {
  const directory = tempDir({ "some.conf": "old" });
  const proxy = createDriver(directory, { reload: ["grep", "-q", "old", "%f"] });
  await proxy.reload(createDesiredState(web1), "old");
  writeFileSync(join(directory, "some.conf"), "new");
  await expect(proxy.reload(createDesiredState(), "new")).rejects.toThrow(
    "grep exited with status 1",
  );
  writeFileSync(join(directory, "some.conf"), "old");
  await proxy.reload(createDesiredState(), "old");
  expect((await proxy.observe()).servers).toMatchObject([{ node: "web1" }]);
});

test("passes the staged file name to the check command without shell expansion", async () => {
  const directory = tempDir();
  const proxy = createDriver(directory, { check: ["test", "%f", "=", "/x/$(id) &"] });
  await proxy.check("/x/$(id) &", "", undefined);
  await expect(proxy.check("/y", "", undefined)).rejects.toThrow("test exited with status 1");
});

test("reports a file without markers as a render error", async () => {
  const proxy = createDriver(tempDir(), {});
  const desired = { ...createDesiredState(), pools: [{ name: "web", servers: [] }] };
  await expect(proxy.render("# by hand\n", desired, await proxy.observe())).rejects.toThrow(
    /has no managed block for web/,
  );
});

test("attributes an address to its new member although the config text is unchanged", async () => {
  const proxy = createDriver(tempDir({ "some.conf": configWithMarkers }), { line: "%h" });
  const before = createDesiredState(web1);
  const text = await proxy.render(configWithMarkers, before, await proxy.observe());
  await proxy.reload(before, text);

  const after = createDesiredState(createServer("web2", web1.ip));
  expect(await proxy.render(text, after, await proxy.observe())).toBe(text);

  const observed = await proxy.observe();
  expect(observed.servers).toMatchObject([{ node: "web2", state: "ready" }]);
  expect(proxy.plan(0, after, text, observed).reload).toBeUndefined();
});
