import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { isRecordLine } from "../../../../src/proxies/blocks/block-record.ts";
import { findManagedBlocks } from "../../../../src/proxies/blocks/marker.ts";
import { openProxyDriver } from "../../../../src/proxies/file-balancer.ts";
import { parseServerLines } from "../../../../src/proxies/haproxy/config/server-lines.ts";
import { parseUpstreamServers } from "../../../../src/proxies/nginx/server-lines.ts";
import type { BalancerConfig } from "../../../../src/rotation/config/config.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import type { DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import { anyCharacter } from "../../../support/arbitraries.ts";
import { hostileMembers, unrelatedMembers } from "../../../support/handlers/hostile-members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** Strings that could break out of a token, line or block in any file that we write. */
const fragments = [
  ...[
    "\n",
    "\r",
    "\t",
    "\0",
    " ",
    ";",
    "#",
    "\\",
    "/",
    "..",
    "$(id)",
    "`id`",
    "{{ x }}",
    "{% x %}",
  ],
  ...["{", "}", '"', "'", "# gossipd end web", "# gossipd begin web", "server evil 6.6.6.6:80"],
  ...[
    "server 6.6.6.6:80;",
    "backend x",
    "proxy_pass http://6.6.6.6;",
    "\u202e",
    "\u2028",
    "\u0085",
  ],
  ...["undefined", "NaN", "[object Object]", "__proto__", "constructor", "web1", "80", "10.0.0.1"],
];

const knownValues = [...hostileMembers, ...unrelatedMembers].flatMap(
  ({ name, ip = "", tags = {} }) => [name, ip, ...Object.values(tags)],
);

const anyText = fc.oneof(
  fc.string({ unit: anyCharacter, maxLength: 30 }),
  fc.constantFrom(...knownValues),
  fc
    .array(fc.constantFrom(...fragments), { minLength: 1, maxLength: 4 })
    .map((all) => all.join("")),
);

const anyIp = fc.oneof(
  { weight: 3, arbitrary: fc.constantFrom("10.0.0.1", "10.0.0.2", "2001:db8::1") },
  { weight: 1, arbitrary: anyText },
);

const anyNumber = fc.oneof(
  { weight: 3, arbitrary: fc.integer({ min: -1, max: 400 }).map(String) },
  { weight: 1, arbitrary: anyText },
);

/** Mostly valid values, so that members with only one invalid field are generated too. */
const anyTagValue = fc.oneof(
  { weight: 3, arbitrary: fc.constantFrom("a", "eu-1") },
  { weight: 1, arbitrary: fc.constantFrom("", ...fragments) },
  { weight: 1, arbitrary: anyText },
);

const anyMember: fc.Arbitrary<LbMember> = fc
  .record({
    name: fc.oneof(
      fc.nat(30).map((id) => `web${id}`),
      anyText,
    ),
    ip: anyIp,
    status: fc.constantFrom("alive", "alive", "alive", "failed", "leaving"),
    suspected: fc.boolean(),
    tags: fc.record(
      { port: anyNumber, weight: anyNumber, lb_addr: anyIp, zone: anyTagValue },
      { requiredKeys: ["port", "zone"] },
    ),
    state: fc.constantFrom(undefined, "ready", "draining", "none of these"),
    more: fc.dictionary(anyText, anyText, { maxKeys: 3 }),
  })
  .map(({ tags, state, more, ...rest }) => ({
    ...rest,
    tags: new Map([
      ...Object.entries(more),
      ...Object.entries(tags),
      ...(state === undefined ? [] : [["state", state] as const]),
      ["role", "web"],
    ]),
  }));

const anyMembers = fc.array(anyMember, { maxLength: 12 });

const unreachableObservation = {
  error: "nobody is asked",
  process: "",
  servers: [],
  oldWorkers: 0,
};

const unmanagedLines = ["before \t\u0301 é\r", "  # stays ", "after \u202e"] as const;

const configWithMarkers = `${unmanagedLines[0]}\n  # gossipd begin web\n  # gossipd end web\n${unmanagedLines[1]}\n${unmanagedLines[2]}`;

/** A minimal config file with markers for each kind of proxy. */
const files: Readonly<Record<string, string>> = {
  haproxy: `global\n  stats socket /run/h.sock level admin\n# é\r\nbackend web\n  # gossipd begin web\n  # gossipd end web\n# after \u0301`,
  nginx: configWithMarkers,
};

function createConfig(kind: string, directory: string, overrides: object): BalancerConfig {
  const pool = { name: "web", members: "role=web", required_tags: ["zone"] };
  const balancer = { kind, config: join(directory, "live"), pools: [pool], ...overrides };
  const { balancers } = decodeLbConfig({ balancers: [balancer], state_dir: directory }, "test");
  const [config] = balancers;
  if (config === undefined) throw new Error("no balancer");
  return config;
}

function decideDesiredState(config: BalancerConfig, view: readonly LbMember[]): DesiredState {
  const policy = new BalancerPolicy(config, { settleTime: 0, settleLimit: 0 });
  const health = { isolated: false, awareness: 0 };
  const clusterView = { self: "edge", members: view, health, joined: true };
  const { desired } = policy.decide(1, clusterView, { result: () => "unknown" });
  for (const rejection of desired.refused) {
    expect(`${rejection.node}${rejection.reason}`).not.toMatch(
      /(?!\p{Join_Control})[\p{C}\p{Zl}\p{Zp}]/u,
    );
    expect(rejection.node.length).toBeLessThanOrEqual(140);
    expect(rejection.reason.length).toBeLessThanOrEqual(610);
  }
  return desired;
}

async function render(
  config: BalancerConfig,
  current: string,
  desired: DesiredState,
): Promise<string> {
  const stateStore = { read: () => undefined, write: () => {} };
  const proxy = await openProxyDriver(config, { log: new RecordedLog(), now: () => 0, stateStore });
  return proxy.render(current, desired, unreachableObservation);
}

/**
 * Checks every accepted server against validation rules that are independent of the implementation.
 */
function expectValidServers(desired: DesiredState, view: readonly LbMember[]): void {
  for (const { node, ip: address, port, weight, tags } of desired.pools[0]?.servers ?? []) {
    expect(node).toMatch(/^\w[\w.:-]{0,127}$/);
    expect(address).toMatch(/^[0-9a-f.:]+$/);
    expect(Number.isInteger(port) && port >= 1 && port <= 65_535).toBe(true);
    expect(Number.isInteger(weight) && weight >= 0 && weight <= 256).toBe(true);
    expect(tags.get("zone")).toMatch(/^[^\s;#"'`\\{}$\p{C}\p{Z}]{1,256}$/u);
    expect(view.some(({ name }) => name === node)).toBe(true);
  }
}

const settings = { numRuns: 400 };

/** Weights are left out, because the drivers rescale them. */
function expectedServers(desired: DesiredState, readyOnly: boolean): string[] {
  const servers = (desired.pools[0]?.servers ?? []).filter(
    ({ admission, weight }) => !readyOnly || (admission === "ready" && weight > 0),
  );
  return servers.map((server) => `${server.node} ${server.ip} ${server.port}`).sort();
}

describe("rendering with malicious member names and tags", () => {
  test.for(["auto", "reload", "dynamic"])(
    "renders exactly the accepted servers between HAProxy markers in %s mode",
    async (mode) => {
      const config = createConfig("haproxy", tempDir(), { mode, slots: 4 });
      const file = files.haproxy ?? "";
      await fc.assert(
        fc.property(anyMembers, async (view) => {
          const desired = decideDesiredState(config, view);
          expectValidServers(desired, view);
          const rendered = await render(config, file, desired);
          const [block] = findManagedBlocks(rendered, ["web"]);
          const blockLines = block?.lines ?? [];
          const parsed = parseServerLines(blockLines).flatMap((line) =>
            line.node === undefined ? [] : [`${line.node} ${line.ip} ${line.port}`],
          );
          expect(parsed.sort()).toEqual(expectedServers(desired, false));
          for (const line of blockLines)
            expect(line).toMatch(
              isRecordLine(line)
                ? /^ {2}# gossipd( [a-z]+=[\w.:,-]+)+$/
                : /^ {2}server [\w.:-]+ [\w.:[\]]+( id \d+)?( weight \d+)?( disabled)?( # [\w.:-]+)?$/,
            );
          const [before = "", after = ""] = file.split("  # gossipd end web");
          expect(rendered).toBe(
            `${before}${blockLines.map((line) => `${line}\n`).join("")}  # gossipd end web${after}`,
          );
        }),
        settings,
      );
    },
  );

  test("renders exactly the accepted servers between nginx markers", async () => {
    // An explicit default weight is written as it is.
    const pools = [{ name: "web", members: "role=web", required_tags: ["zone"], weight: 100 }];
    const config = createConfig("nginx", tempDir(), { pools });
    await fc.assert(
      fc.property(anyMembers, async (view) => {
        const desired = decideDesiredState(config, view);
        const rendered = await render(config, configWithMarkers, desired);
        const blockLines = findManagedBlocks(rendered, ["web"])[0]?.lines ?? [];
        const parsed = parseUpstreamServers("web", blockLines).map(
          (server) => `${server.node} ${server.ip} ${server.port}`,
        );
        expect(parsed.sort()).toEqual(expectedServers(desired, true));
        const extra = parsed.length === 0 ? "  server 127.0.0.1:1 down;" : "  # gossipd format=2";
        expect(blockLines.slice(parsed.length)).toEqual([extra]);
        const [before = "", after = ""] = configWithMarkers.split("  # gossipd end web");
        expect(rendered).toBe(
          `${before}${blockLines.map((line) => `${line}\n`).join("")}  # gossipd end web${after}`,
        );
      }),
      settings,
    );
  });

  const templates = {
    nginx: "server {{ s | host_port }} weight={{ s.weight }}; # {{ s.node }} {{ s.tags.zone }}",
    haproxy:
      "server {{ s.name }} {{ s | host_port }} weight {{ s.weight }} cookie {{ s.tags.zone | quote }} # {{ s.node }}",
  };
  test.for(["nginx", "haproxy"] as const)(
    "renders exactly the accepted servers from a %s template that prints a tag",
    async (kind) => {
      const directory = tempDir();
      const template = join(directory, "live.liquid");
      const loop = `{% for s in pools[0].servers %}${templates[kind]}\n{% endfor %}`;
      writeFileSync(template, `first {{ pools.size }}\n${loop}second\n`);
      const config = createConfig(kind, directory, { template });
      await fc.assert(
        fc.property(anyMembers, async (view) => {
          const desired = decideDesiredState(config, view);
          const rendered = await render(
            config,
            "global\n stats socket /run/h level admin\n",
            desired,
          );
          const lines = rendered.split("\n");
          expect([lines[0], ...lines.slice(-2)]).toEqual(["first 1", "second", ""]);
          const blockLines = lines.slice(1, -2);
          const ready = (desired.pools[0]?.servers ?? []).filter(
            ({ admission }) => admission === "ready",
          );
          expect(blockLines).toHaveLength(ready.length);
          for (const [index, server] of ready.entries()) {
            const { node, ip: address, port, weight, tags } = server;
            const hostPort = address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
            const zone = tags.get("zone");
            expect(blockLines[index]).toBe(
              kind === "nginx"
                ? `server ${hostPort} weight=${weight}; # ${node} ${zone}`
                : `server ${node} ${hostPort} weight ${weight} cookie "${zone}" # ${node}`,
            );
          }
        }),
        settings,
      );
    },
  );
});

test("reports which member lacks a tag that the template uses, unless required_tags excludes that member", async () => {
  const directory = tempDir();
  const template = join(directory, "live.liquid");
  writeFileSync(template, "{% for s in pools[0].servers %}# {{ s.tags.zone }}\n{% endfor %}");
  const pools = [{ name: "web", members: "role=web" }];
  const config = createConfig("nginx", directory, { template, pools });
  const view = ["a", "b;c", undefined].map(
    (zone, index): LbMember => ({
      name: `web${index}`,
      ip: `10.0.0.${index + 1}`,
      status: "alive",
      suspected: false,
      tags: new Map([
        ["role", "web"],
        ["port", "80"],
        ...(zone === undefined ? [] : [["zone", zone] as const]),
      ]),
    }),
  );
  await expect(render(config, "", decideDesiredState(config, view))).rejects.toThrow(
    /line 1: undefined variable: s\.tags\.zone: tag zone is missing or contains unsafe characters on web1 and 1 more; add "required_tags": \["zone"\] to the pool to reject such members/,
  );
  const strict = createConfig("nginx", directory, { template });
  const desired = decideDesiredState(strict, view);
  expect(desired.refused.map(({ node, reason }) => `${node}: ${reason}`)).toEqual([
    'web1: tag zone: value "b;c" must not contain ";"',
    "web2: required tag zone is missing",
  ]);
  expect(await render(strict, "", desired)).toBe("# a\n");
});
