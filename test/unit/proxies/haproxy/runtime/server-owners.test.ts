import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { listDeclaredServers } from "../../../../../src/proxies/haproxy/config/declared-servers.ts";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import { ServerOwners } from "../../../../../src/proxies/haproxy/runtime/server-owners.ts";
import type { DesiredServer } from "../../../../../src/rotation/model/desired-state.ts";
import { createFailedObservation } from "../../../../../src/rotation/model/live-state.ts";
import {
  createDesired,
  dbServer,
  formatBlock,
  openHaproxyDriver,
} from "../../../../support/lb/haproxy-driver.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

const pools = ["a", "b"].map((name) => ({ name, members: `role=${name}`, port: 80 }));
const header = "backend all\nhash-type consistent\n";
const shared = `${header}${formatBlock("a")}${formatBlock("b")}`;
const db1 = dbServer(1);

async function openRenderer(settings: object) {
  const driver = await openHaproxyDriver({ pools, ...settings });
  return (text: string | undefined, a: DesiredServer[], b: DesiredServer[], live?: object[]) => {
    const desired = createDesired([
      { name: "a", servers: a },
      { name: "b", servers: b },
    ]);
    const observed = { error: undefined, process: "1@1", servers: live, oldWorkers: 0 };
    return driver.render(text, desired, live ? observed : createFailedObservation("stopped"));
  };
}

function listServers(text: string) {
  return listDeclaredServers(new ParsedHaproxyConfig(text)).map(({ name, id }) => ({ name, id }));
}

function expectUnique(servers: ReturnType<typeof listServers>): void {
  const identifiers = servers.flatMap(({ name, id }) => (id === undefined ? [name] : [name, id]));
  expect(servers.length).toBeGreaterThan(1);
  expect(identifiers).toEqual([...new Set(identifiers)]);
}

test.for(["slots", "dynamic", "reload"])(
  "gives a member of two pools in one backend two names and IDs in %s mode",
  async (mode) => {
    const render = await openRenderer({ mode });
    const text = await render(shared, [db1], [db1]);
    expectUnique(listServers(text));
    expect(await render(text, [db1], [db1])).toBe(text);
  },
);

test.for(["slots", "dynamic", "reload"])(
  "allocates names and IDs per backend in the first output of a template in %s mode",
  async (mode) => {
    const template = join(tempDir(), "proxy.liquid");
    writeFileSync(template, `${header}{% servers "a" %}\n{% servers "b" %}\n`);
    const render = await openRenderer({ mode, template });
    const text = await render(undefined, [db1], [db1]);
    expectUnique(listServers(text));
    expectUnique(listServers(await render(text, [db1], [db1])));
  },
);

test.for(["dynamic", "reload"])(
  "keeps the name and ID of each line while a member moves to the first pool in %s mode",
  async (mode) => {
    const render = await openRenderer({ mode });
    const before = await render(shared, [], [db1]);
    const during = await render(before, [db1], [{ ...db1, admission: "drain" }]);
    const [added, draining] = listServers(during);
    expectUnique(listServers(during));
    expect([draining]).toEqual(listServers(before));
    expect(listServers(await render(during, [db1], []))).toEqual([added]);
  },
);

test("gives a member the same name and ID in two backends", async () => {
  const render = await openRenderer({ mode: "dynamic" });
  const separate = `backend a\n${formatBlock("a")}backend b\n${formatBlock("b")}`;
  const [first, second] = listServers(await render(separate, [db1], [db1]));
  expect(first?.id).toBeDefined();
  expect(second).toEqual(first);
});

test("avoids the name and ID of a hand-written server", async () => {
  const render = await openRenderer({ mode: "dynamic" });
  const [usual] = listServers(await render(shared, [db1], []));
  const text = `${shared}server ${usual?.name} 10.9.9.9:80 id ${usual?.id}\n`;
  expectUnique(listServers(await render(text, [db1], [])));
});

test("avoids the ID of a server that is still draining without a line, unless it returns", async () => {
  const render = await openRenderer({ mode: "dynamic" });
  const [usual] = listServers(await render(shared, [db1], []));
  const live = [{ ...db1, ...usual, pool: "a", state: "drain", up: true, inUse: 1 }];
  const moved = { ...db1, ip: "10.0.0.99" };
  expectUnique([usual, ...listServers(await render(shared, [], [db1], live))]);
  expectUnique([usual, ...listServers(await render(shared, [moved], [], live))]);
  expect(listServers(await render(shared, [db1], [], live))).toEqual([usual]);
});

test("keeps a server whose line is gone in the pool that it was last seen in", () => {
  const layouts = ["a", "b"].map((pool) => ({ pool, backend: "all", lines: [] }));
  const [inA, inB] = ["a", "b"].map((pool) => ({ ...db1, pool, name: "db1-0000" }));
  const owners = new ServerOwners();
  expect(owners.removeDuplicates([inA, inB], layouts)).toEqual([inA, inB]);
  owners.remember([inB]);
  expect(owners.removeDuplicates([inA, inB], layouts)).toEqual([inB]);
});
