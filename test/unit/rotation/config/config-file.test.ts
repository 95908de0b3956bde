import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import type { LbConfig } from "../../../../src/rotation/config/config.ts";
import {
  decodeLbConfig,
  detectProxyKindFromContent,
  readLbConfig,
} from "../../../../src/rotation/config/config-file.ts";
import { parseSelector } from "../../../../src/rotation/model/selector.ts";
import { mutatedJson } from "../../../support/arbitraries.ts";
import { createTempDir, removeTempDir } from "../../../support/harness/temp-dir.ts";

const directory = createTempDir("lb-config");
afterAll(() => removeTempDir(directory));

const decode = (value: unknown): LbConfig => decodeLbConfig(value, "lb.json", "/etc/gossipd");

/** Builds a configuration with one balancer and one pool, with extra keys at each level. */
function configWith(pool: object, balancer: object = {}, top: object = {}): object {
  const pools = [{ members: "role=web", ...pool }];
  return { balancers: [{ config: "/etc/haproxy/haproxy.cfg", pools, ...balancer }], ...top };
}

/** Returns the validation errors for `value`, without the file name prefix. */
function validationErrors(value: unknown): string[] {
  try {
    decode(value);
  } catch (error) {
    if (!(error instanceof OperatorError)) throw error;
    return error.message.split("\n").map((line) => line.replace(/^lb\.json: /, ""));
  }
  return [];
}

describe("virtual_ip", () => {
  const withVirtualIp = (keys: object): object => configWith({}, {}, { virtual_ip: keys });

  test("applies defaults when only address and port are set", () => {
    expect(decode(withVirtualIp({ address: "192.0.2.10/24", port: 80 })).virtualIp).toEqual({
      address: "192.0.2.10/24",
      interface: undefined,
      port: 80,
      checkPath: undefined,
      checkInterval: 250,
      checkTimeout: undefined,
      holdDown: 2_000,
    });
  });

  test("rejects an address without a prefix length and a missing port", () => {
    expect(validationErrors(withVirtualIp({ address: "192.0.2.10" }))).toEqual([
      expect.stringMatching(
        /^virtual_ip.address: "192.0.2.10" is not an IPv4 address in CIDR notation/,
      ),
      expect.stringMatching(/^virtual_ip.port: required key is missing/),
    ]);
  });
});

describe("minimal configuration", () => {
  const config = decode({
    balancers: [{ config: "/etc/haproxy/haproxy.cfg", pools: [{ members: "role=web" }] }],
  });

  test("infers the balancer name, proxy kind and pool name from config and members", () => {
    const [balancer] = config.balancers;
    expect(balancer?.name).toBe("haproxy");
    expect(balancer?.file).toBe("/etc/haproxy/haproxy.cfg");
    expect(balancer?.proxy.kind).toBe("haproxy");
    expect(balancer?.pools.map(({ name }) => name)).toEqual(["web"]);
  });

  test("applies defaults to all other keys", () => {
    expect(config).toMatchObject({
      stateDir: "/var/lib/gossipd/lb",
      interval: 30_000,
      watchInterval: 1_000,
      settleTime: 1_000,
      settleLimit: 10_000,
      trackFile: undefined,
      balancers: [
        {
          template: undefined,
          proxy: { binary: undefined, mode: "auto", slots: 8, socket: undefined },
          governor: { quiet: 50, maxDelay: 500, reloadGap: 5_000, retry: [1_000, 30_000] },
          guard: { keepShare: 0.5, window: 600_000, minServers: 1, allowEmpty: false },
          damping: { halfLife: 20_000, suppress: 3, reuse: 1, ceiling: 8 },
          checkTimeout: 10_000,
          dryRun: false,
          backups: 5,
          pools: [
            {
              port: undefined,
              portTag: "port",
              weight: undefined,
              requiredTags: [],
              includeSelf: false,
              exclusive: undefined,
              onSuspect: "drain",
              maxSuspects: 0.25,
              probe: { path: "/", timeout: 200, tries: 2 },
              drainLimit: undefined,
            },
          ],
        },
      ],
    });
  });
});

test("decodes a configuration that overrides the defaults for each of the three proxy kinds", () => {
  const config = decode({
    state_dir: "state",
    interval: "1m",
    watch_interval: "2s",
    settle_time: "0s",
    settle_limit: "3s",
    balancers: [
      {
        name: "edge",
        kind: "haproxy",
        config: "haproxy.cfg",
        template: "haproxy.liquid",
        binary: "./bin/haproxy",
        socket: "/run/haproxy.sock",
        master_socket: "/run/master.sock",
        pid_file: "/run/haproxy.pid",
        mode: "slots",
        slots: 4,
        state_file: "/var/lib/haproxy/state",
        allow_bind_changes: true,
        socket_timeout: "500ms",
        check_timeout: "5s",
        reload_timeout: "6s",
        dry_run: true,
        backups: 2,
        governor: {
          quiet: "10ms",
          max_delay: "20ms",
          reload_gap: "1s",
          max_lingering: 3,
          reload_patience: "2s",
          retry: ["100ms", "1s"],
        },
        guard: {
          keep_share: 0.3,
          window: "1m",
          min_servers: 2,
          allow_empty: true,
          dispute_limit: "10s",
        },
        damping: { half_life: "5s", suppress: 4, reuse: 2, ceiling: 16 },
        pools: [
          {
            name: "main",
            members: "role=db",
            port: 5432,
            port_tag: "db_port",
            address_tag: "db_addr",
            weight: 1,
            weight_tag: "share",
            required_tags: ["zone"],
            include_self: true,
            max_servers: 10,
            exclusive: { epoch_tag: "epoch", no_primary: "hold" },
            server_options: "check inter 1s",
            on_suspect: "weight",
            max_suspects: 0,
            probe: { type: "tcp", timeout: "50ms", tries: 1 },
            drain_limit: "1m",
          },
        ],
      },
      {
        kind: "nginx",
        config: "/etc/nginx/upstreams.conf",
        binary: "/usr/sbin/nginx",
        main_file: "/etc/nginx/nginx.conf",
        pid_file: "/run/nginx.pid",
        generation: "http://127.0.0.1:8081/generation",
        damping: false,
        pools: [{ members: "app", exclusive: true, probe: false }],
      },
      {
        config: "/etc/keepalived/keepalived.conf",
        check: ["./check.sh", "%f"],
        reload: ["systemctl", "reload", "keepalived"],
        confirm: ["true", ""],
        line: "real_server %a %p",
        empty_line: "# nobody",
        pools: [{ members: "role=lb", exclusive: false, probe: { path: "/health" } }],
      },
    ],
  });
  const [edge, nginx, keepalived] = config.balancers;
  expect({ ...config, balancers: config.balancers.length }).toEqual({
    stateDir: "/etc/gossipd/state",
    interval: 60_000,
    watchInterval: 2_000,
    settleTime: 0,
    settleLimit: 3_000,
    balancers: 3,
  });
  expect({ ...edge, pools: edge?.pools.length }).toEqual({
    name: "edge",
    file: "/etc/gossipd/haproxy.cfg",
    template: "/etc/gossipd/haproxy.liquid",
    proxy: {
      kind: "haproxy",
      binary: "/etc/gossipd/bin/haproxy",
      socket: "/run/haproxy.sock",
      masterSocket: "/run/master.sock",
      pidFile: "/run/haproxy.pid",
      mode: "slots",
      slots: 4,
      stateFile: "/var/lib/haproxy/state",
      allowBindChanges: true,
      socketTimeout: 500,
    },
    pools: 1,
    governor: {
      quiet: 10,
      maxDelay: 20,
      reloadGap: 1_000,
      maxLingering: 3,
      reloadPatience: 2_000,
      retry: [100, 1_000],
    },
    guard: {
      keepShare: 0.3,
      window: 60_000,
      minServers: 2,
      allowEmpty: true,
      disputeLimit: 10_000,
    },
    damping: { halfLife: 5_000, suppress: 4, reuse: 2, ceiling: 16 },
    checkTimeout: 5_000,
    reloadTimeout: 6_000,
    dryRun: true,
    backups: 2,
  });
  expect(edge?.pools).toEqual([
    {
      name: "main",
      select: parseSelector("role=db"),
      port: 5_432,
      portTag: "db_port",
      addressTag: "db_addr",
      weight: 1,
      weightTag: "share",
      requiredTags: ["zone"],
      includeSelf: true,
      maxServers: 10,
      exclusive: { epochTag: "epoch", noPrimary: "hold" },
      serverOptions: "check inter 1s",
      onSuspect: "weight",
      maxSuspects: 0,
      probe: { path: undefined, timeout: 50, tries: 1 },
      drainLimit: 60_000,
    },
  ]);
  expect(nginx).toMatchObject({
    name: "nginx",
    damping: undefined,
    proxy: {
      kind: "nginx",
      binary: "/usr/sbin/nginx",
      mainFile: "/etc/nginx/nginx.conf",
      pidFile: "/run/nginx.pid",
      generation: "http://127.0.0.1:8081/generation",
    },
    pools: [
      {
        name: "app",
        exclusive: { epochTag: "role_epoch", noPrimary: "refuse" },
        probe: undefined,
      },
    ],
  });
  expect(keepalived).toMatchObject({
    name: "command",
    proxy: {
      kind: "command",
      check: ["/etc/gossipd/check.sh", "%f"],
      reload: ["systemctl", "reload", "keepalived"],
      confirm: ["true", ""],
      line: "real_server %a %p",
      emptyLine: "# nobody",
    },
    pools: [{ name: "lb", exclusive: undefined, probe: { path: "/health" } }],
  });
});

test.for<[object, string]>([
  [
    configWith({ port: 99_999 }),
    "balancers[0].pools[0].port: expected a port from 1 to 65535, got 99999",
  ],
  [
    configWith({ port: "80" }),
    'balancers[0].pools[0].port: expected a port from 1 to 65535, got "80"; remove the quotes',
  ],
  [
    configWith({ port: 1.5 }),
    "balancers[0].pools[0].port: expected a port from 1 to 65535, got 1.5",
  ],
  [
    configWith({ weight: -1 }),
    "balancers[0].pools[0].weight: expected a weight from 0 to 256, got -1",
  ],
  [
    configWith({ members: "" }),
    'balancers[0].pools[0].members: must not be empty (expected a selector such as "role=web")',
  ],
  [
    configWith({ members: null }),
    'balancers[0].pools[0].members: required key is missing (expected a selector such as "role=web")',
  ],
  [
    configWith({ members: ["role=web"] }),
    'balancers[0].pools[0].members: expected a string (a selector such as "role=web"), got a list',
  ],
  [
    configWith({ on_suspect: "dran" }),
    'balancers[0].pools[0].on_suspect: expected "drain", "weight", "out" or "none", got "dran"',
  ],
  [
    configWith({ max_suspects: 25 }),
    "balancers[0].pools[0].max_suspects: expected a fraction of the pool from 0 to 1, got 25",
  ],
  [
    configWith({ drain_limit: 10 }),
    'balancers[0].pools[0].drain_limit: duration 10 has no unit; use "10s" for seconds',
  ],
  [
    configWith({ drain_limit: "ten" }),
    'balancers[0].pools[0].drain_limit: expected a duration such as "1.5s", got "ten"',
  ],
  [
    configWith({ drain_limit: "-1s" }),
    'balancers[0].pools[0].drain_limit: "-1s" is out of range (expected 0s to 1h0m0s)',
  ],
  [
    configWith({ include_self: "yes" }),
    'balancers[0].pools[0].include_self: expected true or false, got "yes"',
  ],
  [
    configWith({ server_options: "check\nbind :1" }),
    'balancers[0].pools[0].server_options: "check\\nbind :1" must not contain control characters or line breaks',
  ],
  [
    configWith({ server_options: "check # fast" }),
    'balancers[0].pools[0].server_options: "check # fast" must not contain "#", which starts a comment',
  ],
  [
    configWith({ name: "../etc" }),
    'balancers[0].pools[0].name: "../etc" is invalid (expected a name of up to 64 letters, digits, ".", "_" or "-")',
  ],
  [
    configWith({ members: "!role=web" }),
    'balancers[0].pools[0].name: cannot derive a pool name from the selector "!role=web"; set "name", or use a KEY=VALUE selector such as "role=web"',
  ],
  [
    configWith({ exclusive: { epoch: "x" } }),
    "balancers[0].pools[0].exclusive.epoch: unknown key; valid keys are epoch_tag, no_primary",
  ],
  [configWith({ probe: true }), "balancers[0].pools[0].probe: expected an object, got true"],
  [
    configWith({ probe: { path: "health" } }),
    'balancers[0].pools[0].probe.path: "health" is not a valid URL path (for example "/health")',
  ],
  [configWith({ prot: 80 }), 'balancers[0].pools[0].prot: unknown key, did you mean "port"?'],
  [configWith({}, { confg: "x" }), 'balancers[0].confg: unknown key, did you mean "config"?'],
  [
    configWith({}, { generation: "http://x/" }),
    "balancers[0].generation: only applies to kind nginx, but this balancer's kind is haproxy",
  ],
  [
    configWith({}, { kind: "traefik" }),
    'balancers[0].kind: expected "haproxy", "nginx" or "command", got "traefik"',
  ],
  [
    configWith({}, { config: "/nowhere/lb.conf" }),
    'balancers[0].kind: cannot detect the proxy type from the name or content of "/nowhere/lb.conf"; set it to one of "haproxy", "nginx", "command"',
  ],
  [
    configWith({}, { pools: [] }),
    'balancers[0].pools: must not be empty (expected a list such as [{"members": "role=web"}], unless "services" is set)',
  ],
  [
    configWith({}, { pools: undefined }),
    'balancers[0].pools: required key is missing (expected a list such as [{"members": "role=web"}], unless "services" is set)',
  ],
  [
    configWith({}, { config: "/etc/a", reload: "systemctl reload a" }),
    'balancers[0].reload: expected a list such as ["program", "argument"], got "systemctl reload a"; commands are not run through a shell',
  ],
  [
    configWith({}, { kind: "nginx", generation: "ftp://x" }),
    'balancers[0].generation: "ftp://x" is not a valid http:// URL',
  ],
  [
    configWith({}, { governor: { quiet: "1s" } }),
    "balancers[0].governor.quiet: must not be longer than max_delay",
  ],
  [
    configWith({}, { governor: { retry: ["2s", "1s"] } }),
    "balancers[0].governor.retry: the first duration must not be longer than the second",
  ],
  [
    configWith({}, { governor: { retry: ["2s"] } }),
    "balancers[0].governor.retry: expected 2 items, got 1",
  ],
  [
    configWith({}, { damping: { reuse: 3 } }),
    "balancers[0].damping.reuse: must be less than suppress (3), got 3",
  ],
  [
    configWith({}, { damping: { ceiling: 2 } }),
    "balancers[0].damping.suppress: must not exceed ceiling (2), got 3",
  ],
  [configWith({}, {}, { settle_time: "20s" }), "settle_time: must not be longer than settle_limit"],
  [configWith({}, {}, { ballancers: [] }), 'ballancers: unknown key, did you mean "balancers"?'],
  [{}, "balancers: required key is missing (expected a list of at least one balancer)"],
  [[], 'expected an object such as {"balancers": [...]}, got a list'],
])("rejects %j with: %s", ([value, message]) => {
  expect(validationErrors(value)).toEqual([message]);
});

test("reports all validation errors together", () => {
  const value = {
    interval: 5,
    balancers: [
      { config: "/etc/haproxy.cfg", backups: 0, pools: [{ members: "role=web" }, { port: 0 }] },
      { kind: "nginx", pools: [{ members: "role=web", portt: 1 }] },
    ],
  };
  expect(validationErrors(value).map((message) => message.split(":")[0])).toEqual([
    "interval",
    "balancers[0].pools[1].members",
    "balancers[0].pools[1].port",
    "balancers[0].backups",
    "balancers[1].config",
    "balancers[1].pools[0].portt",
  ]);
});

test("reports the first 50 errors and counts the rest", () => {
  const pools = Array.from({ length: 200 }, () => ({ members: "role=web", port: 0 }));
  const errors = validationErrors({ balancers: [{ config: "/haproxy.cfg", pools }] });
  expect(errors.length).toBe(51);
  expect(errors.at(-1)).toBe("and 150 more errors");
});

test("rejects duplicate balancer names, config files and pool names", () => {
  const [balancer] = decode(configWith({})).balancers;
  expect(balancer).toBeDefined();
  const same = {
    config: "/etc/haproxy.cfg",
    pools: [{ members: "role=a" }, { members: "tier=a" }],
  };
  expect(validationErrors({ balancers: [same] })).toEqual([
    'balancers[0].pools[1].name: "a" is already used by balancers[0].pools[0]',
  ]);
  const singlePool = { ...same, pools: [{ members: "role=a" }] };
  expect(validationErrors({ balancers: [singlePool, singlePool] })).toEqual([
    'balancers[1].name: "haproxy" is already used by balancers[0]',
    'balancers[1].config: "/etc/haproxy.cfg" is already used by balancers[0]',
  ]);
});

describe("proxy kind detection", () => {
  test.for([
    { text: "# comment\nglobal\n    maxconn 100\n", kind: "haproxy" },
    { text: "backend web\n  balance leastconn\n", kind: "haproxy" },
    { text: "upstream web {\n  server 127.0.0.1:1 down;\n}\n", kind: "nginx" },
    { text: "worker_processes auto;\nevents {}\nhttp {\n}\n", kind: "nginx" },
    { text: "server {\n  listen 8080;\n}\nupstream app\n{\n  # gossipd begin a\n", kind: "nginx" },
    { text: "listen web\n  bind :80\n  # gossipd begin a\n  # server {\n", kind: "haproxy" },
    { text: '# gossipd begin services\nmap $host $up { default ""; }\n', kind: "nginx" },
    { text: "vrrp_instance x {\n}\n", kind: undefined },
    { text: "", kind: undefined },
  ])("detects the kind of $text as $kind", ({ text, kind }) => {
    expect(detectProxyKindFromContent(text)).toBe(kind);
  });

  test("detects the proxy kind from the file's content in preference to its name", () => {
    const file = join(directory, "haproxy.conf");
    writeFileSync(file, "upstream web {\n}\n");
    const [balancer] = decode(configWith({}, { config: file })).balancers;
    expect(balancer?.proxy.kind).toBe("nginx");
  });
});

describe("readLbConfig", () => {
  const minimal = { balancers: [{ config: "haproxy.cfg", pools: [{ members: "role=web" }] }] };
  const write = (text: string): string => {
    const file = join(directory, "lb.json");
    writeFileSync(file, text);
    return file;
  };

  test("resolves relative paths against the config file's directory", () => {
    const { balancers } = readLbConfig(write(JSON.stringify(minimal)));
    expect(balancers[0]?.file).toBe(join(directory, "haproxy.cfg"));
  });

  test("reads the load_balancer section of an agent config file", () => {
    const file = write(JSON.stringify({ node_name: "lb1", load_balancer: minimal }));
    expect(readLbConfig(file)).toEqual(readLbConfig(write(JSON.stringify(minimal))));
    const invalidFile = write(JSON.stringify({ load_balancer: {} }));
    expect(() => readLbConfig(invalidFile)).toThrow(
      `${invalidFile}: load_balancer: balancers: required key is missing`,
    );
  });

  test("reports the line and column of a JSON syntax error", () => {
    const file = write('{\n  "balancers": [\n    config\n  ]\n}\n');
    expect(() => readLbConfig(file)).toThrow(
      new OperatorError(
        `${file}: invalid JSON at line 3, column 5: unexpected text; keys and strings must be in double quotes`,
      ),
    );
  });

  test("reports a missing file", () => {
    const missing = join(directory, "missing.json");
    expect(() => readLbConfig(missing)).toThrow(
      new OperatorError(`Cannot read load balancer config ${missing}: no such file or directory`),
    );
  });
});

describe("decodeLbConfig fuzzing", () => {
  const keyed = fc.letrec((tie) => ({
    value: fc.oneof(
      { depthSize: "small" },
      fc.jsonValue(),
      fc.constantFrom("role=web", "5s", "haproxy", 1, true, "/etc/haproxy.cfg", null),
      fc.array(tie("value"), { maxLength: 3 }),
      tie("object"),
    ),
    object: fc.dictionary(
      fc.constantFrom(
        "balancers",
        "pools",
        "members",
        "config",
        "port",
        "kind",
        "probe",
        "governor",
        "retry",
        "damping",
        "exclusive",
        "name",
        "__proto__",
        "interval",
      ),
      tie("value"),
      { maxKeys: 6 },
    ),
  }));

  test("returns a configuration or throws OperatorError for arbitrary JSON", async () => {
    const nearlyValid = mutatedJson(
      configWith({ port: 80, name: "web" }, { governor: { quiet: "1s" } }, { settle_time: "1s" }),
      configWith({}, { kind: "nginx" }, { virtual_ip: { address: "192.0.2.10/24", port: 80 } }),
    );
    let accepted = 0;
    await fc.assert(
      fc.property(fc.oneof(fc.jsonValue(), keyed.value, nearlyValid), (value) => {
        try {
          expect(decode(JSON.parse(JSON.stringify(value))).balancers.length).toBeGreaterThan(0);
          accepted += 1;
        } catch (error) {
          if (!(error instanceof OperatorError)) throw error;
          for (const line of error.message.split("\n")) {
            expect(line).toMatch(/^lb\.json: /);
            expect(line.length).toBeLessThan(600);
          }
        }
      }),
      { numRuns: 500 },
    );
    expect(accepted).toBeGreaterThan(10);
  });

  test("includes the offending key's path in every validation error for a fuzzed pool config", async () => {
    const keys = ["members", "port", "probe", "exclusive", "on_suspect", "drain_limit", "name"];
    await fc.assert(
      fc.property(fc.constantFrom(...keys), fc.jsonValue(), (key, value) => {
        for (const message of validationErrors(configWith({ [key]: value }))) {
          expect(message).toMatch(/^balancers\[0\]\.pools\[0\]\.\w+/);
        }
      }),
    );
  });
});
