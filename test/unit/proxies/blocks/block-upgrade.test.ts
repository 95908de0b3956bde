import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { findManagedBlocks } from "../../../../src/proxies/blocks/marker.ts";
import { openProxyDriver } from "../../../../src/proxies/file-balancer.ts";
import { adoptStaticServers } from "../../../../src/proxies/policy/adoption.ts";
import { emptyAdoptionRecord } from "../../../../src/proxies/policy/adoption-record.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import type { DesiredServer } from "../../../../src/rotation/model/desired-state.ts";
import { createFailedObservation } from "../../../../src/rotation/model/live-state.ts";
import { createMemoryStore } from "../../../support/lb/samples.ts";
import { createDesiredServer } from "../../../support/members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

// How blocks of earlier releases and hand-written blocks are rendered. Unless a test passes a store,
// every render starts without saved state. test/traffic/balancer/upgrade.test.ts runs the real releases.

interface Setup {
  readonly backend?: string;
  readonly balancer?: object;
  readonly pool?: object;
  readonly stateStore?: ReturnType<typeof createMemoryStore>;
}

function member(number: number, weight?: number): DesiredServer {
  const tags = new Map(weight === undefined ? [] : [["weight", `${weight}`]]);
  return createDesiredServer(`web${number}`, { weight: weight ?? 100, tags });
}

const members = (...numbers: number[]) => numbers.map((number) => member(number));

/** Returns the block that a balancer of `kind` writes in place of `block`. */
async function sync(
  kind: "haproxy" | "nginx" | "command",
  block: readonly string[],
  servers: readonly DesiredServer[],
  { backend = "", balancer, pool, stateStore = createMemoryStore() }: Setup = {},
): Promise<string[]> {
  const directory = tempDir();
  const settings = {
    ...{ kind, config: join(directory, "proxy.conf") },
    ...{ haproxy: { slots: 1, socket: "/run/none" }, nginx: {}, command: { reload: ["true"] } }[
      kind
    ],
    pools: [{ name: "web", members: "role=web", port: 80, ...pool }],
    ...balancer,
  };
  const [config] = decodeLbConfig(
    { balancers: [settings], state_dir: directory },
    "test",
  ).balancers;
  const driver = await openProxyDriver(config, {
    log: new RecordedLog(),
    now: () => 0,
    stateStore,
  });
  const lines = ["# gossipd begin web", ...block, "# gossipd end web"].join("\n");
  const text = {
    haproxy: `backend web\n${backend}\n${lines}\n`,
    nginx: `upstream web {\n${lines}\n}\n`,
    command: `${lines}\n`,
  }[kind];
  const desired = { name: "web", servers };
  const adoption = adoptStaticServers({
    ...{ pool: desired, holds: [], isExclusive: false, resolved: new Map() },
    statics: driver.listStaticServers(text, [desired]).get("web"),
    record: emptyAdoptionRecord,
    isInBlock: ({ ip }) => text.includes(ip),
  });
  const state = { pools: [adoption.pool], version: "0", refused: [], holds: [], frozen: false };
  const rendered = await driver.render(text, state, createFailedObservation("not running"));
  return [...findManagedBlocks(rendered, ["web"])[0].lines];
}

/** Expects that `block` only gains `record`, and that the result is stable. */
async function expectUnchanged(record: string, ...args: Parameters<typeof sync>): Promise<void> {
  const [kind, block, ...rest] = args;
  const upgraded = await sync(...args);
  expect(upgraded).toEqual([...block, `# gossipd format=2 ${record}`.trim()]);
  expect(await sync(kind, upgraded, ...rest)).toEqual(upgraded);
}

describe("HAProxy", () => {
  const slot = (number: number, weight: number, comment = `web${number}`): string =>
    `server s0${number} 10.0.0.${number}:80 weight ${weight} # ${comment}`;
  const free = (...numbers: number[]) => numbers.map((n) => `server s0${n} 127.0.0.1:1 disabled`);
  const named = async (weight: number, setup?: Setup) => {
    const balancer = { mode: "reload", ...setup?.balancer };
    const lines = await sync("haproxy", [], members(1, 2), {
      ...setup,
      balancer,
      pool: { weight },
    });
    return lines.slice(0, -1);
  };

  test.for([
    ["0.1", [100, 100], [undefined, undefined], "weight=100 "],
    ["0.1", [100, 50], [undefined, 50], "weight=100 "],
    ["0.1 or 0.2", [200, 50], [200, 50], "weight=100 "],
    ["0.2", [1, 1], [undefined, undefined], ""],
    ["0.2", [20, 1], [undefined, 5], ""],
    ["0.2 after an adoption", [3, 3], [undefined, undefined], "weight=3 "],
  ] as const)("keeps the weights of %s: %j for the tags %j", async ([, weights, tags, kept]) => {
    const block = [slot(1, weights[0]), slot(2, weights[1]), ...free(3, 4)];
    const servers = [member(1, tags[0]), member(2, tags[1])];
    await expectUnchanged(`${kept}owns=s01..s04`, "haproxy", block, servers);
  });

  test("a member that joins an upgraded pool gets the kept weight, even after the pool was empty", async () => {
    const upgraded = await sync("haproxy", [slot(1, 100), ...free(2, 3, 4)], members(1));
    const emptied = await sync("haproxy", upgraded, []);
    expect((await sync("haproxy", emptied, members(7))).join()).toContain(":80 weight 100 # web7");
  });

  test("a reinstalled file with an empty block gets the kept weight from the saved state", async () => {
    const stateStore = createMemoryStore();
    await sync("haproxy", [slot(1, 100), ...free(2, 3, 4)], members(1), { stateStore });
    expect(await sync("haproxy", [], members(1), { stateStore })).toContain(slot(1, 100));
    expect(await sync("haproxy", [], members(1))).toContain(slot(1, 1));
  });

  test("the weight key, or deleting the weight from the record, ends the kept weight", async () => {
    const block = [slot(1, 100), ...free(2, 3, 4)];
    const record = "# gossipd format=2 owns=s01..s04";
    expect(await sync("haproxy", [...block, record], members(1))).toContain(slot(1, 1));
    expect(await sync("haproxy", block, members(1), { pool: { weight: 100 } })).toContain(record);
  });

  test("recognises a block without free slots by its members", async () => {
    const block = [1, 2, 3, 4].map((number) => slot(number, 100));
    await expectUnchanged("weight=100 owns=s01..s04", "haproxy", block, members(1, 2, 3, 4));
  });

  test("a slot without a member keeps serving if its block has no free slot", async () => {
    const block = [1, 2, 3, 4].map((number) => slot(number, 100));
    expect(await sync("haproxy", block, members(1, 3, 4))).toEqual([
      ...block.with(0, `${block[0]} [adopted, weight 100]`),
      "# gossipd format=2 weight=100 owns=s03..s04",
    ]);
  });

  test("removes the slot of a departed member if a free slot shows who wrote the block", async () => {
    const lines = await sync("haproxy", [slot(1, 100), slot(2, 100), ...free(3, 4)], members(1));
    expect(lines[1]).toMatch(/^server s02 .* disabled/);
  });

  test("auto mode keeps a pool of named lines in reload mode, until mode is set", async () => {
    const block = await named(100);
    const names = block.map((line) => line.split(" ")[1]);
    await expectUnchanged(`weight=100 mode=reload owns=${names}`, "haproxy", block, members(1, 2));
    const upgraded = await sync("haproxy", block, members(1, 2));
    const balancer = { mode: "slots" };
    expect(await sync("haproxy", upgraded, members(1, 2), { balancer })).toContain(slot(1, 100));
  });

  test("a pool keeps its slots in a backend in which a new pool would use reloads", async () => {
    const block = [slot(1, 100), ...free(2, 3, 4)];
    const setup = { backend: "option persist" };
    await expectUnchanged(
      "weight=100 mode=slots owns=s01..s04",
      "haproxy",
      block,
      members(1),
      setup,
    );
  });

  test("servers without cookies get none", async () => {
    const balancer = { mode: "dynamic" };
    const block = await named(100, { balancer });
    const record = `weight=100 cookies=off owns=${block.map((line) => line.split(" ")[1])}`;
    const setup = { backend: "cookie ID insert", balancer };
    await expectUnchanged(record, "haproxy", block, members(1, 2), setup);
  });

  test.for([
    "server s02 10.0.0.2:80 check weight 10 # rack1",
    "server s02 10.0.0.2:80 weight 10 # rack1",
    "server s02 10.0.0.2:80 weight 100 # web2",
    "server web2-0001 10.0.0.2:80 weight 10 # web2",
    "server web2-cafe 10.0.0.2:80 id 7 weight 10 # web2",
  ])("the hand-written line %s keeps serving", async (line) => {
    const adopted = await sync("haproxy", [slot(1, 10, "rack1"), line], members(1));
    expect(adopted.slice(0, 2)).toEqual([`${slot(1, 10)} [adopted, weight 10]`, line]);
    expect(await sync("haproxy", adopted, members(1))).toEqual(adopted);
  });

  test("a line that is added to a recorded block is static, even if it looks like a slot", async () => {
    const block = await sync("haproxy", [], members(1));
    expect(await sync("haproxy", [...block, slot(9, 1)], members(1))).toContain(slot(9, 1));
  });

  test("hand-written slots that name their members keep their different weights", async () => {
    const block = [slot(1, 10), slot(2, 10), slot(3, 10), slot(4, 30)];
    const lines = await sync("haproxy", block, members(1, 2, 3, 4));
    expect(lines.slice(0, 4)).toEqual(
      block.map((line, index) => `${line} [adopted, weight ${index < 3 ? 10 : 30}]`),
    );
  });
});

describe("nginx", () => {
  const line = (number: number, options: string, suffix = " (gossipd)"): string =>
    `server ${`10.0.0.${number}:80 ${options}`.trim()}; # web${number}${suffix}`;
  const first = "weight=100 max_fails=1 fail_timeout=2s";
  const firstRecord = "# gossipd format=2 weight=100 options=max_fails=1,fail_timeout=2s";

  test("keeps the weights and options of 0.1, also for a member that joins an empty pool", async () => {
    const upgraded = await sync("nginx", [line(1, first, ""), line(2, first, "")], members(1, 2));
    expect(upgraded).toEqual([line(1, first), line(2, first), firstRecord]);
    const emptied = await sync("nginx", upgraded, []);
    expect(await sync("nginx", emptied, members(3))).toEqual([line(3, first), firstRecord]);
  });

  test("server_options replaces the options that a pool of 0.1 has kept", async () => {
    const pool = { server_options: "max_conns=5" };
    expect(await sync("nginx", [line(1, first, "")], members(1), { pool })).toEqual([
      line(1, "weight=100 max_conns=5"),
      "# gossipd format=2 weight=100",
    ]);
  });

  test("a line in the format of 0.1 keeps serving, in its position, if it has no member", async () => {
    const block = [1, 2, 3].map((number) => line(number, first, ""));
    expect(await sync("nginx", block, members(1, 3))).toEqual([
      ...[line(1, first), block[1], line(3, first)],
      `${firstRecord} adopted=web1/100`,
    ]);
  });

  test.for([
    ["plain lines", [line(1, ""), line(2, "")], ""],
    ["a common weight", [line(1, "weight=3"), line(2, "weight=3")], "weight=3"],
    ["an adopted weight", [line(1, "weight=3"), line(2, "")], "adopted=web1/3,web2/1"],
    ["adopted options", [line(1, "backup"), line(2, "")], "adopted=web1/1,web2/1"],
    ["an adopted order", [line(2, ""), line(1, "")], "adopted=web1/1,web2/1"],
  ] as const)("keeps a block of 0.2 with %s", ([, block, record]) =>
    expectUnchanged(record, "nginx", block, members(1, 2)),
  );

  test("an adopted line keeps its own weight when the scaling factor changes", async () => {
    const adopted = await sync(
      "nginx",
      ["server 10.0.0.1:80 weight=3;", "server 10.0.0.9:80;"],
      [member(1), member(2, 50)],
    );
    expect(adopted[0]).toBe(line(1, "weight=6"));
    expect((await sync("nginx", adopted, members(1)))[0]).toBe(line(1, "weight=3"));
  });
});

describe("command", () => {
  const line = (number: number, weight = 100) =>
    `server web${number} 10.0.0.${number}:80 weight ${weight}`;
  const servers = (lines: readonly string[]) => lines.filter((text) => !text.startsWith("#"));

  test("removes its own line when the member is gone, and keeps a hand-written one of the same format", async () => {
    const block = await sync("command", [], members(1, 2));
    expect(servers(await sync("command", [...block, line(3)], members(1)))).toEqual([
      line(3),
      line(1),
    ]);
  });

  test("takes over the lines of an earlier release, which then follow a new format", async () => {
    const upgraded = await sync("command", [line(1), line(2)], members(1, 2));
    expect(servers(upgraded)).toEqual([line(1), line(2)]);
    const balancer = { line: "%h" };
    expect(servers(await sync("command", upgraded, members(1), { balancer }))).toEqual([
      "10.0.0.1:80",
    ]);
  });

  test("hand-written lines in the configured format keep their order", async () => {
    const block = [line(1), line(2), line(3)];
    expect(servers(await sync("command", block, members(1)))).toEqual(block);
  });

  test("an adopted line keeps its text, and is removed with its member", async () => {
    const adopted = await sync("command", [line(1, 7), line(2, 9)], members(1, 2));
    expect(await sync("command", adopted, members(1, 2))).toEqual(adopted);
    expect(servers(await sync("command", adopted, members(1)))).toEqual([line(1, 7)]);
  });
});
