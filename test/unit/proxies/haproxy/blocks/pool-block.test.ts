import { describe, expect, test } from "vitest";
import { listStaticServers } from "../../../../../src/proxies/haproxy/blocks/block-entries.ts";
import { detectPoolTransport } from "../../../../../src/proxies/haproxy/blocks/check-transport.ts";
import { stripRuntimeSettingsFromConfig } from "../../../../../src/proxies/haproxy/blocks/config-shape.ts";
import { renderPoolBlock } from "../../../../../src/proxies/haproxy/blocks/pool-block.ts";
import { getPoolServerDefaults } from "../../../../../src/proxies/haproxy/config/declared-servers.ts";
import {
  ParsedHaproxyConfig,
  type PoolLocation,
} from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import type { ServerLineMode } from "../../../../../src/proxies/haproxy/config/server-lines.ts";
import { PoolScaler } from "../../../../../src/proxies/shared/pool-scaler.ts";
import {
  connectOnlyTransport,
  plainTcpTransport,
} from "../../../../../src/rotation/health-check.ts";
import type { DesiredServer } from "../../../../../src/rotation/model/desired-state.ts";
import type { LiveServer } from "../../../../../src/rotation/model/live-state.ts";
import { createMemoryStore, sampleBalancer } from "../../../../support/lb/samples.ts";
import { createDesiredServer } from "../../../../support/members.ts";

const modes = ["slots", "dynamic", "named"] as const;

function buildConfig(block: readonly string[], before = "backend web", after = ""): string {
  return [before, "# gossipd begin web", ...block, "# gossipd end web", after].join("\n");
}

function locate(text: string): PoolLocation {
  const config = new ParsedHaproxyConfig(text, { variables: { PORT: "81" } });
  const [location] = config.locatePools(["web"], "proxy.cfg");
  if (location === undefined) throw new Error("the pool was not found");
  return location;
}

/** Returns a member that has claimed the hand-written `line`. */
function inheritor(number: number, line: string): DesiredServer {
  const inheritedOptions = line.split(" ").slice(3).join(" ");
  return createDesiredServer(`web${number}`, { inheritedLine: line, inheritedOptions });
}

interface Scenario {
  readonly kind?: ServerLineMode;
  /** The static lines that the policy keeps. */
  readonly keep?: readonly string[];
  readonly served?: readonly LiveServer[];
  readonly serverOptions?: string;
}

/** Renders the block without its free slots, and with the generated names and IDs masked. */
function render(text: string, servers: readonly DesiredServer[], scenario: Scenario = {}) {
  return renderAll(text, servers, scenario)
    .filter((line) => !/^server s\d+ 127\.0\.0\.1:1 /.test(line))
    .map((line) => line.replace(/^server (s\d+|\S+-[0-9a-f]{4}) (\S+)( id \d+)?/, "server * $2"));
}

function renderAll(text: string, servers: readonly DesiredServer[], scenario: Scenario = {}) {
  const { keep = [], kind = "slots", served = [], serverOptions } = scenario;
  const location = locate(text);
  const staticServers = listStaticServers(location).filter(({ line }) => keep.includes(line));
  const sample = sampleBalancer();
  const pools = sample.pools.map((pool) => ({ ...pool, weight: undefined, serverOptions }));
  const config = { ...sample, pools };
  const stateStore = createMemoryStore();
  const scaler = new PoolScaler(config, stateStore);
  const request = {
    config,
    location,
    kind,
    served,
    slots: 1,
    canShrink: false,
    stateStore,
    scaler,
  };
  return renderPoolBlock({ name: "web", servers, staticServers }, request).lines;
}

describe("listStaticServers", () => {
  test.for([
    ["server a 10.0.0.1:80 check maxconn 5 # rack1", "10.0.0.1", 80, "check maxconn 5"],
    ["server s01 10.0.0.1:80 check", "10.0.0.1", 80, "check"],
    ["server web-0001 10.0.0.1:80 weight 5 # rack1", "10.0.0.1", 80, "weight 5"],
    ["server a [fd00:0::1]:80", "fd00::1", 80, ""],
    ["server a app.internal check", "app.internal", undefined, "check"],
    ['server a "10.0.0.1:$PORT" agent-send "a  b"', "10.0.0.1", 81, 'agent-send "a  b"'],
    ["server a unix@/run/app.sock", undefined, undefined, ""],
  ] as const)("lists %s", ([line, host, port, options]) => {
    const servers = listStaticServers(locate(buildConfig([`  ${line}`])));
    expect(servers).toEqual([{ line, host, port, options }]);
  });

  test.for([
    ["listen web\nbind :80,:443", "10.0.0.1", true],
    ["listen web\nbind :80-81 transparent", "10.0.0.1:+1000", true],
    [
      "frontend a\nbind :80\ndefault_backend web\nfrontend b\nbind :81\nuse_backend web\nbackend web",
      "10.0.0.1",
      true,
    ],
    [
      "frontend a\nbind :80\ndefault_backend web\nfrontend b\nbind :81\nuse_backend api\nbackend web",
      "10.0.0.1",
      undefined,
    ],
    ["listen web\nbind :80\nbind :::80", "10.0.0.1", undefined],
    ["listen web\nbind :80,:443", "10.0.0.1:80", undefined],
  ] as const)("after %j, a server at %s has several ports: %s", ([before, address, expected]) => {
    const servers = listStaticServers(locate(buildConfig([`server a ${address}`], before)));
    expect(servers.map(({ hasSeveralPorts }) => hasSeveralPorts)).toEqual([expected]);
  });

  test("lists a server-template once, with the number of its servers", () => {
    const line = "server-template a 3 app:80 check";
    expect(listStaticServers(locate(buildConfig([line])))).toEqual([
      { line, host: undefined, port: undefined, options: "check", count: 3 },
    ]);
  });

  test.for([
    "server s01 10.0.0.1:80 weight 100 check # web1",
    "server s02 127.0.0.1:1 check disabled",
    "server web1-3fa2 10.0.0.1:80 id 7 weight 100 # web1",
    "server a 10.0.0.1:80 weight 1 # web1 [adopted]",
    "server a 10.0.0.1:80 disabled",
    "# server a 10.0.0.1:80",
  ])("does not list %s", (line) => {
    const block = [line, "# gossipd format=2 owns=s01..s02,web1-3fa2"];
    expect(listStaticServers(locate(buildConfig(block)))).toEqual([]);
  });
});

describe.for(modes)("a block in %s mode", (kind) => {
  const a = "server a app1:80 id 9 cookie A check weight 3";
  const b = "server b 10.0.0.2:80 cookie B check # rack2";
  const c = "server c 10.0.0.3:80 check backup";
  const block = ["# production", a, "default-server maxconn 5", b, c];
  const adopted = [
    "# production",
    "server a 10.0.0.1:80 id 9 weight 3 cookie A check # web1 [adopted, weight 3]",
    "default-server maxconn 5",
    b,
    "server c 10.0.0.3:80 weight 1 check backup # web3 [adopted]",
    "server * 10.0.0.4:80 weight 1 check # web4",
  ];
  const members = [inheritor(1, a), inheritor(3, c), createDesiredServer("web4")];
  const written = renderAll(buildConfig(block), members, { kind, keep: [b] });

  test("assigns static lines to the members with matching addresses and leaves other lines unchanged", () => {
    expect(render(buildConfig(block), members, { kind, keep: [b] })).toEqual(adopted);
  });

  test("renders the same lines again, even if the inherited options were not saved", () => {
    for (const servers of [
      members,
      [createDesiredServer("web1"), createDesiredServer("web3"), createDesiredServer("web4")],
    ])
      expect(renderAll(buildConfig(written), servers, { kind, keep: [b] })).toEqual(written);
  });

  test("keeps the line of a member that has left, and reuses it when the member rejoins", () => {
    const without = renderAll(
      buildConfig(written),
      [createDesiredServer("web1"), createDesiredServer("web4")],
      { kind, keep: [b] },
    );
    expect(without[4]).toBe("server c 127.0.0.1:1 check backup disabled # (web3) [adopted]");
    const returned = [
      createDesiredServer("web1"),
      createDesiredServer("web3"),
      createDesiredServer("web4"),
    ];
    expect(renderAll(buildConfig(without), returned, { kind, keep: [b] })).toEqual(written);
  });

  test("removes a static server unless another directive refers to it", () => {
    const lines = ["server a 10.0.0.7:80", "server b 10.0.0.8:80", "server c 10.0.0.9:80"];
    const others = "use-server a if TRUE\nbackend api\nserver x 10.0.1.1:80 track web/b";
    expect(
      render(buildConfig(lines, "backend web", others), [createDesiredServer("web1")], { kind }),
    ).toEqual([
      "server a 127.0.0.1:1 disabled # [adopted]",
      "server b 127.0.0.1:1 disabled # [adopted]",
      "server * 10.0.0.1:80 weight 1 # web1",
    ]);
  });

  test.for([
    "http-request deny if { srv_conn(a) gt 10 }",
    "frontend users\nacl ok srv_is_up(web/a)",
    "frontend users\nhttp-response set-header x-queue %[srv_queue(web/a),add(1)]",
  ])("disables instead of removing a static server that is used in %j", (others) => {
    const lines = ["server a 10.0.0.7:80", "server ab 10.0.0.8:80"];
    expect(
      render(buildConfig(lines, "backend web", others), [createDesiredServer("web1")], { kind }),
    ).toEqual([
      "server a 127.0.0.1:1 disabled # [adopted]",
      "server * 10.0.0.1:80 weight 1 # web1",
    ]);
  });

  test("needs a reload to add, edit or remove a static server", () => {
    const shape = (...lines: string[]): string => {
      const text = buildConfig(lines);
      return stripRuntimeSettingsFromConfig(text, [[locate(text), kind]]);
    };
    const shapes = [shape(), shape("server a 10.0.0.1:80"), shape("server a 10.0.0.2:80")];
    expect(new Set(shapes).size).toBe(3);
  });
});

test("keeps the address of an adopted line while its member's connections are open", () => {
  const line = "server a 10.0.0.1:80 weight 1 # web1 [adopted]";
  const live = { pool: "web", name: "a", node: "web1", ip: "10.0.0.1", port: 80, weight: 1 };
  const served = [{ ...live, state: "maint", up: true, inUse: 1 } as const];
  expect(render(buildConfig([line]), [], { served })).toEqual([
    "server a 10.0.0.1:80 weight 1 disabled # web1 [adopted]",
  ]);
});

test("removes the address of a draining server that an agent check could enable again", () => {
  const block = ["server a 10.0.0.1:80 weight 1 # web1 [adopted]"];
  const text = buildConfig(block, "backend web\ndefault-server agent-check agent-port 81");
  const draining = [1, 2].map((number) =>
    createDesiredServer(`web${number}`, { admission: "drain" }),
  );
  expect(render(text, draining, { kind: "named" })).toEqual([
    "server a 127.0.0.1:1 disabled # (web1) [adopted]",
  ]);
});

test("gives each member that inherits from the same line its own cookie", () => {
  const line = "server a app:80 id 7 cookie A check";
  expect(render(buildConfig([line]), [inheritor(1, line), inheritor(2, line)])).toEqual([
    "server a 10.0.0.1:80 id 7 weight 1 cookie A check # web1 [adopted]",
    expect.stringMatching(/^server \* 10\.0\.0\.2:80 weight 1 check cookie [0-9a-f]{12} # web2/),
  ]);
});

test("appends server_options to an adopted line once", () => {
  const line = "server a 10.0.0.1:80 backup";
  const scenario = { kind: "named", serverOptions: "check" } as const;
  const first = renderAll(buildConfig([line]), [inheritor(1, line)], scenario);
  expect(first).toEqual(["server a 10.0.0.1:80 weight 1 backup check # web1 [adopted]"]);
  expect(renderAll(buildConfig(first), [inheritor(1, line)], scenario)).toEqual(first);
});

test.for([
  ["inter 1s", "inter 2s"],
  ["ssl", "no-ssl"],
  ["no-ssl", "ssl"],
] as const)(
  "appends the server_options %j to an adopted line again after %j",
  ([serverOptions, later]) => {
    const line = (options: string) => `server a 10.0.0.1:80 weight 1 ${options} # web1 [adopted]`;
    const text = buildConfig([line(`${serverOptions} ${later}`)]);
    expect(render(text, [createDesiredServer("web1")], { serverOptions })).toEqual([
      line(`${serverOptions} ${later} ${serverOptions}`),
    ]);
  },
);

test("skips slot names that other servers use as a name or a cookie", () => {
  const line = "server s01 10.0.0.8:80 cookie s02";
  const text = buildConfig([line], "backend web\nserver s03 10.0.0.9:80");
  expect(renderAll(text, [createDesiredServer("web1")], { keep: [line] })[1]).toMatch(
    /^server s04 10\.0\.0\.1:80/,
  );
});

test("keeps a member's cookie when the pool switches from slots to named lines", () => {
  const before = "backend web\ncookie SRV insert";
  const slots = renderAll(buildConfig([], before), [createDesiredServer("web1")]);
  expect(
    render(buildConfig(slots, before), [createDesiredServer("web1")], { kind: "named" }),
  ).toEqual(["server * 10.0.0.1:80 weight 1 cookie s01 # web1"]);
});

test.for([
  ["backend web", "", "weight 1"],
  ["backend web\ndefault-server weight 10", "", "weight 10"],
  ["backend web", "default-server weight 10", "weight 1"],
  ["backend web", "server old 10.0.0.9:80 weight 100", "weight 100"],
  ["backend web\ndefault-server disabled", "", "weight 1 enabled"],
  ["defaults a\ncookie S insert\ndefaults b from a\nbackend web", "", "weight 1 cookie s01"],
  ["defaults a\ncookie S insert\ndefaults from a\nbackend web", "", "weight 1 cookie s01"],
  ["defaults a\ncookie S insert\ndefaults b\nbackend web from a", "", "weight 1 cookie s01"],
  ["defaults a\ncookie S insert\ndefaults b\nbackend web", "", "weight 1"],
  ["frontend web\nbind :80\nbackend web", "cookie S insert", "weight 1 cookie s01"],
] as const)("renders a member between %j and %j with %j", ([before, after, options]) => {
  expect(render(buildConfig([], before, after), [createDesiredServer("web1")])).toEqual([
    `server * 10.0.0.1:80 ${options} # web1`,
  ]);
});

test("applies inherited default-server options and those before the block, but no later ones", () => {
  const before = "defaults a\ndefault-server check\ndefaults b from a\nbackend web";
  const text = buildConfig(["default-server maxconn 5"], before, "default-server backup");
  expect(getPoolServerDefaults(locate(text))).toBe("check maxconn 5");
});

const tls = { ...plainTcpTransport, tls: { name: undefined } };

test.for([
  ["mode http", "", plainTcpTransport],
  ["", "", connectOnlyTransport],
  ["mode tcp", "", connectOnlyTransport],
  ["mode http\ndefault-server ssl", "", tls],
  ["mode http", "ssl alpn h2", { ...tls, protocol: "tcp" }],
  ["mode http", "proto h2", connectOnlyTransport],
  ["mode http\nuse-fcgi-app php", "proto fcgi", connectOnlyTransport],
] as const)("detects the transport for %j with the options %j", ([lines, options, expected]) => {
  const location = locate(buildConfig([], `backend web\n${lines}`));
  expect(detectPoolTransport(location, options)).toEqual(expected);
});

test("uses a TCP check if the server lines of a block use different protocols", () => {
  const location = locate(buildConfig(["server a 10.0.0.1:443 ssl"], "backend web\nmode http"));
  expect(detectPoolTransport(location, "")).toEqual(connectOnlyTransport);
});
