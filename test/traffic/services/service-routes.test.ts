import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text as readBody } from "node:stream/consumers";
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { findFreePort } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { net, print, startHaproxy, startWebServer } from "../haproxy/helpers.ts";
import { InProcessBalancer, type NamedMember } from "../harness/in-process-balancer.ts";
import { type Haproxy, type HaproxyLayout, recommendedConfig } from "../support/haproxy.ts";
import { Nginx, type NginxLayout, recommendedNginxConfig } from "../support/nginx.ts";
import { openRequest, requestHost, waitForResponse } from "../support/request-host.ts";
import type { WebProcess } from "../support/web-process.ts";

type Settings = Readonly<Record<string, unknown>>;

/** A proxy whose pool `web` receives the requests for all hosts that no service has. */
interface Testbed<Proxy = Haproxy | Nginx> {
  readonly proxy: Proxy;
  readonly balancer: InProcessBalancer;
  readonly servers: readonly [WebProcess, WebProcess];
  /** Publishes the member of `web` and `members`, and waits until the proxy has applied them. */
  sync(...members: readonly NamedMember[]): Promise<void>;
}

const routesBlock = "    # gossipd begin routes\n    # gossipd end routes\n";
const servicesBlock = /# gossipd begin services\n.*# gossipd end services\n/s;

function renderHaproxyConfig(layout: HaproxyLayout): string {
  const rule = "    use_backend web if { hdr(host) -i owned.apps.test }\n";
  // The services come first, so that each change gives the backend `web` another ID.
  return recommendedConfig(layout)
    .replace("    default_backend", `${rule}${routesBlock}$&`)
    .replace("backend web\n    balance", "# gossipd begin services\n# gossipd end services\n\n$&");
}

function renderNginxConfig(layout: NginxLayout): string {
  const block = `# gossipd begin services
    map $host $gossipd_upstream { default ""; }
    # gossipd end services
    $&`;
  const location = `if ($gossipd_upstream = "") { proxy_pass http://web; }
            if ($gossipd_upstream = gossipd_no_servers) { return 503; }
            proxy_buffering off;
            proxy_pass http://$gossipd_upstream;`;
  return recommendedNginxConfig(layout)
    .replace("server {", block)
    .replace("proxy_pass http://web;", location);
}

/** `toTemplate` converts the config of the proxy into a template. */
async function openTestbed<Proxy extends Haproxy | Nginx>(
  proxy: Proxy,
  settings: Settings,
  toTemplate?: (config: string) => string,
): Promise<Testbed<Proxy>> {
  const { config, directory } = proxy.layout;
  const [web, ...servers] = await Promise.all([
    startWebServer("web1", 10),
    startWebServer("app1", 11),
    startWebServer("app2", 12),
  ]);
  const template = join(directory, "template");
  if (toTemplate)
    writeFileSync(template, toTemplate(readFileSync(config, "utf8")), { mode: 0o644 });
  const balancer = await InProcessBalancer.open({
    config,
    ...(toTemplate && { template }),
    pools: [{ members: "role=web", probe: false }],
    services: { members: "public=true", hosts: ["*.apps.test"], probe: false, drain_limit: "5m" },
    ...{ check_timeout: "1m", reload_timeout: "1m", ...settings },
  });
  onTestFailed(() => print(JSON.stringify(balancer.status)));
  const sync = async (...members: readonly NamedMember[]): Promise<void> => {
    balancer.setMembers([web, ...members]);
    await balancer.waitForSync();
  };
  await sync();
  return { proxy, balancer, servers, sync };
}

async function openHaproxy(settings: Settings, toTemplate?: (config: string) => string) {
  const haproxy = await startHaproxy({ renderConfig: renderHaproxyConfig });
  const { masterSocket } = haproxy.layout;
  const all = { kind: "haproxy", master_socket: masterSocket, ...settings };
  return await openTestbed(haproxy, all, toTemplate);
}

async function openNginx(settings: Settings, toTemplate?: (config: string) => string) {
  const nginx = await Nginx.start({ ip: net(1), renderConfig: renderNginxConfig });
  onTestFinished(() => nginx.stop());
  return await openTestbed(nginx, { kind: "nginx", ...settings }, toTemplate);
}

function announce({ name, ip, port }: WebProcess, role: string, state = "ready"): NamedMember {
  return { name, ip, port, tags: { public: "true", role, state } };
}

function leave(member: NamedMember): NamedMember {
  return { ...member, status: "left" };
}

/** Saves the config by rename, as an editor does. */
function editConfig(file: string, edit: (text: string) => string): void {
  const text = readFileSync(file, "utf8");
  expect(edit(text)).not.toBe(text);
  writeFileSync(`${file}.edited`, edit(text));
  renameSync(`${file}.edited`, file);
}

/** Checks that the drain of `server` lasts until its held response has ended. */
async function expectDrainToWait(
  { balancer }: Testbed,
  server: WebProcess,
  response: NodeJS.ReadableStream,
): Promise<void> {
  const getDrain = () => balancer.balancer.drainStatus(server.name)[0];
  await expect.poll(getDrain).toMatchObject({ state: "draining", inUse: 1 });
  await server.release();
  expect(await readBody(response)).toBe("..");
  await expect.poll(getDrain).toMatchObject({ state: "out", inUse: 0 });
}

const haproxyTemplate = (backend: string) => (config: string) =>
  config
    .replace(/# gossipd begin web\n.*# gossipd end web/s, '{% servers "web" %}')
    .replace(servicesBlock, `{% for service in services %}\n${backend}\n{% endfor %}\n`)
    .replace(
      routesBlock,
      "{% for service in services %}    use_backend {{ service.pool }} if { hdr(host) {{ service.hosts[0] }} }\n{% endfor %}",
    );

const nginxTemplate = (servers: string) => (config: string) =>
  config.replace(/# gossipd begin web\n.*# gossipd end web/s, '{% servers "web" %}').replace(
    servicesBlock,
    () => `{% for service in services %}
    upstream {{ service.pool }} {
        ${servers}
    }{% endfor %}
    map $host $gossipd_upstream {
        default "";
        {% for service in services %}{{ service.hosts[0] }} {{ service.pool }};
        {% endfor %}
    }
`,
  );

const hasProxies = missingPrograms("haproxy", "nginx").length === 0;

describe.runIf(hasProxies).each([
  ["HAProxy with slots", (settings: Settings) => openHaproxy({ mode: "slots", ...settings })],
  [
    "HAProxy in dynamic mode",
    (settings: Settings) => openHaproxy({ mode: "dynamic", ...settings }),
  ],
  ["HAProxy in reload mode", (settings: Settings) => openHaproxy({ mode: "reload", ...settings })],
  ["nginx", (settings: Settings) => openNginx(settings)],
])("%s", (_name, open) => {
  test("routes by host, repairs a manual edit, and answers 503 until an empty service is retired", async () => {
    const { balancer, proxy, servers, sync } = await open({});
    const [api, shop] = [announce(servers[0], "api"), announce(servers[1], "shop")];
    await sync(api, shop);
    await waitForResponse(proxy.target, "shop.apps.test", "app2");
    await waitForResponse(proxy.target, "api.apps.test", "app1");
    for (const host of ["other.apps.test", "api.apps.test.other", "api-apps.test"])
      expect(await requestHost(proxy.target, host), host).toBe("web1");

    const { config } = proxy.layout;
    const written = readFileSync(config, "utf8");
    editConfig(config, (text) =>
      text.replace(/^.*(str api|~\^api).*\n/m, "").replace(/^.* # app2.*\n/m, "$&$&"),
    );
    await expect.poll(() => readFileSync(config, "utf8")).toBe(written);

    await sync(leave(api), shop);
    await waitForResponse(proxy.target, "api.apps.test", "status 503");
    balancer.balancer.execute({ kind: "accept", pool: "gossipd_api" });
    await waitForResponse(proxy.target, "api.apps.test", "web1");
    expect(readFileSync(config, "utf8")).not.toContain("gossipd_api");
    expect(await requestHost(proxy.target, "shop.apps.test")).toBe("app2");
    expect(balancer.status.reason).toBeNull();
  });

  test("waits for a request in an old worker after its service has been retired", async () => {
    const testbed = await open({ guard: { window: "1s" } });
    const { proxy, servers, sync } = testbed;
    const api = announce(servers[0], "api");
    await sync(api);
    await waitForResponse(proxy.target, "api.apps.test", "app1");
    const response = await openRequest(proxy.target, "api.apps.test", "/held");
    await sync({ ...api, tags: { role: "private" } });
    await waitForResponse(proxy.target, "api.apps.test", "web1");
    await expectDrainToWait(testbed, servers[0], response);
  });
});

describe.runIf(hasProxies)("HAProxy", () => {
  test.each(["slots", "dynamic"])(
    "changes the members of a service without a reload in mode %s",
    async (mode) => {
      const testbed = await openHaproxy({ mode });
      const { proxy, servers, sync } = testbed;
      const [first, second] = [announce(servers[0], "api"), announce(servers[1], "api")];
      await sync(first);
      await waitForResponse(proxy.target, "api.apps.test", "app1");
      const { worker } = await proxy.master();
      const response = await openRequest(proxy.target, "api.apps.test", "/held");
      await sync(announce(servers[0], "api", "draining"), second);
      expect(await requestHost(proxy.target, "api.apps.test")).toBe("app2");
      await expectDrainToWait(testbed, servers[0], response);
      await sync(leave(first), leave(second));
      expect(await requestHost(proxy.target, "api.apps.test")).toBe("status 503");
      await sync(first, leave(second));
      expect(await requestHost(proxy.target, "api.apps.test")).toBe("app1");

      const [{ name } = { name: "" }] = (await proxy.servers()).filter(
        ({ ip, state }) => ip === first.ip && state === "ready",
      );
      expect(await proxy.command(`set server gossipd_api/${name} state maint`)).toMatch(/^\s*$/);
      await waitForResponse(proxy.target, "api.apps.test", "app1");
      expect((await proxy.master()).worker).toBe(worker);
    },
  );

  test("keeps the slots and health of other pools when a service is added", async () => {
    const { proxy, servers, sync } = await openHaproxy({});
    const dead = { name: "web0", ip: net(9), port: await findFreePort(net(9)) };
    const shop = announce(servers[1], "shop");
    await sync(dead, shop);
    await eventually("the dead server is down", async () =>
      (await proxy.servers()).some(({ ip, up }) => ip === dead.ip && !up),
    );
    const before = await proxy.servers();
    await sync(dead, shop, announce(servers[0], "api"));
    const after = await proxy.servers();
    expect(after.filter(({ pool }) => pool !== "gossipd_api")).toEqual(before);
    expect(after.length).toBeGreaterThan(before.length);
  });

  test("rolls back a new service's backend and route together if the reload fails", async () => {
    const { balancer, proxy, servers, sync } = await openHaproxy({ allow_bind_changes: true });
    const [api, shop] = [announce(servers[0], "api"), announce(servers[1], "shop")];
    await sync(api);
    const { config } = proxy.layout;
    const readServices = () => readFileSync(config, "utf8").match(/^.*backend gossipd_.*/gm);
    const before = readServices();
    // `haproxy -c` accepts this line, but the new process cannot create the socket.
    const bind = "    bind unix@/no/such/directory/socket\n";
    editConfig(config, (text) => text.replace("frontend users\n", `$&${bind}`));
    const synced = sync(api, shop);
    await expect.poll(() => balancer.status.counters.rollbacks).toBeGreaterThan(0);
    expect(readServices()).toEqual(before);
    await waitForResponse(proxy.target, "api.apps.test", "app1");
    editConfig(config, (text) => text.replace(bind, ""));
    await synced;
    await waitForResponse(proxy.target, "shop.apps.test", "app2");
  });

  test("fills the routes block of each frontend, and lets earlier rules win", async () => {
    const { balancer, proxy, servers, sync } = await openHaproxy({ allow_bind_changes: true });
    const second = { host: net(1), port: await findFreePort(net(1)) };
    editConfig(
      proxy.layout.config,
      (text) => `${text}listen second\n    bind ${second.host}:${second.port}\n${routesBlock}`,
    );
    await sync(announce(servers[0], "api"), announce(servers[1], "owned"));
    await balancer.waitForSync();
    await waitForResponse(second, "api.apps.test", "app1");
    await waitForResponse(proxy.target, "api.apps.test", "app1");
    expect(await requestHost(second, "owned.apps.test")).toBe("app2");
    expect(await requestHost(proxy.target, "owned.apps.test")).toBe("web1");
    expect(await requestHost(proxy.target, "other,api.apps.test")).not.toBe("app1");
  });
});

describe.runIf(hasProxies)("templates", () => {
  const ownLines = (line: string) => `{% for s in service.servers %}\n    ${line}\n{% endfor %}`;
  const backend = "backend {{ service.pool }}\n    ";
  const tag = "{% servers service.pool %}";

  test.each([
    ["HAProxy with the servers tag", () => openHaproxy({}, haproxyTemplate(backend + tag))],
    [
      "HAProxy with its own server lines",
      () =>
        openHaproxy(
          {},
          haproxyTemplate(backend + ownLines("server {{ s.name }} {{ s | host_port }}")),
        ),
    ],
    ["nginx with the servers tag", () => openNginx({}, nginxTemplate(tag))],
    [
      "nginx with its own server lines",
      () => openNginx({}, nginxTemplate(ownLines("server {{ s | host_port }};"))),
    ],
  ])("routes and drains a service on %s", async (_name, open) => {
    const testbed = await open();
    const { proxy, servers, sync } = testbed;
    await sync(announce(servers[0], "api"));
    await waitForResponse(proxy.target, "api.apps.test", "app1");
    const response = await openRequest(proxy.target, "api.apps.test", "/held");
    await sync(announce(servers[0], "api", "draining"), announce(servers[1], "api"));
    await waitForResponse(proxy.target, "api.apps.test", "app2");
    await expectDrainToWait(testbed, servers[0], response);
  });
});
