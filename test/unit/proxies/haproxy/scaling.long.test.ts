// Checks that the work of reading, rendering and planning a config grows linearly with its size. Work
// is measured as the number of elements that the built-in search methods are asked to scan.
import { expect, test } from "vitest";
import { findManagedBlocks, replaceManagedBlocks } from "../../../../src/proxies/blocks/marker.ts";
import { listDeclaredServers } from "../../../../src/proxies/haproxy/config/declared-servers.ts";
import { ParsedHaproxyConfig } from "../../../../src/proxies/haproxy/config/parsed-config.ts";
import type { DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import {
  createDesired,
  dbServer,
  formatBlock,
  openHaproxyDriver,
} from "../../../support/lb/haproxy-driver.ts";

const scanningMethods = [
  [Array.prototype, "every filter find findIndex findLast flatMap includes indexOf map some"],
  [String.prototype, "matchAll split"],
] as const;

async function countScannedElements(run: () => unknown): Promise<number> {
  let count = 0;
  const originals = scanningMethods.flatMap(([prototype, names]) =>
    names.split(" ").map((name) => ({ prototype, name, original: prototype[name] })),
  );
  for (const { prototype, name, original } of originals) {
    prototype[name] = function (this: { length: number }, ...args: unknown[]) {
      // Searching a character is much cheaper than visiting an element.
      count += typeof this === "string" ? this.length / 20 : this.length;
      return original.apply(this, args);
    };
  }
  try {
    await run();
  } finally {
    for (const { prototype, name, original } of originals) prototype[name] = original;
  }
  return count;
}

/** Expects that eight times the size takes at most ten times the work. */
async function expectLinear(prepare: (size: number) => Promise<() => unknown>): Promise<void> {
  const small = await countScannedElements(await prepare(32));
  const large = await countScannedElements(await prepare(256));
  expect(small).toBeGreaterThan(32);
  expect(large / small).toBeLessThan(10);
}

function repeat<T>(count: number, create: (number: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => create(index + 1));
}

interface Scenario {
  readonly balancer: object;
  readonly text: string;
  readonly desired: DesiredState;
}

const toPoolConfig = (name: string) => ({ name, members: "role=db", port: 80 });

const scenarios: Record<string, (size: number) => Scenario> = {
  "hand-written backends": (size) => ({
    balancer: { pools: [toPoolConfig("db")] },
    text: `backend db\n${formatBlock("db")}${repeat(size, (n) => `defaults d${n}\nbackend b${n} from d1\nserver a 10.0.0.1:80\n`).join("")}`,
    desired: createDesired([{ name: "db", servers: [dbServer(1)] }]),
  }),
  "pools with a static server each": (size) => ({
    balancer: { pools: repeat(size, (n) => toPoolConfig(`p${n}`)) },
    text: repeat(size, (n) => `backend p${n}\n${formatBlock(`p${n}`, "server a 10.9.9.9")}`).join(
      "",
    ),
    desired: createDesired(repeat(size, (n) => ({ name: `p${n}`, servers: [dbServer(n)] }))),
  }),
  services: (size) => ({
    balancer: { services: { members: "public=true", hosts: ["*.test"] } },
    text: `defaults\nmode http\nfrontend users\n${formatBlock("routes")}${formatBlock("services")}`,
    desired: {
      ...createDesired(repeat(size, (n) => ({ name: `gossipd_s${n}`, servers: [dbServer(n)] }))),
      services: repeat(size, (n) => ({
        name: `s${n}`,
        pool: `gossipd_s${n}`,
        hosts: [`${n}.test`],
      })),
    },
  }),
  "members of one pool": (size) => ({
    balancer: { pools: [toPoolConfig("db")] },
    text: `backend db\ncookie SRV insert\n${formatBlock("db")}`,
    desired: createDesired([{ name: "db", servers: repeat(size, dbServer) }]),
  }),
  "draining members that replace static lines": (size) => ({
    balancer: { pools: [toPoolConfig("db")] },
    text: `backend db\n${formatBlock("db", ...repeat(size, (n) => `server a${n} 10.9.9.9:${n}`))}`,
    desired: createDesired([
      { name: "db", servers: repeat(size, (n) => dbServer(n, { admission: "drain" })) },
    ]),
  }),
  "adopted lines": (size) => {
    const formatLine = (n: number): string => `server a${n} ${dbServer(n).ip}:80`;
    const servers = repeat(size, (n) =>
      dbServer(n, { inheritedLine: formatLine(n), inheritedOptions: "" }),
    );
    return {
      balancer: { pools: [toPoolConfig("db")] },
      text: `backend db\n${formatBlock("db", ...repeat(size, formatLine))}`,
      desired: createDesired([{ name: "db", servers }]),
    };
  },
};

test.for(
  Object.keys(scenarios).flatMap((what) =>
    ["slots", "dynamic", "reload"].map((mode) => [what, mode]),
  ),
)("renders and plans %s in linear time in %s mode", async ([what, mode]) => {
  await expectLinear(async (size) => {
    const { balancer, text, desired } = scenarios[what](size);
    const driver = await openHaproxyDriver({ ...balancer, mode, slots: 1 });
    const empty = { error: undefined, process: "1@1", servers: [], oldWorkers: 0 };
    return async () => {
      const rendered = await driver.render(text, desired, empty);
      const servers = listDeclaredServers(new ParsedHaproxyConfig(rendered)).map((server) => ({
        ...server,
        ...{ pool: server.backend, state: "ready", up: true, inUse: 0 },
      }));
      driver.listStaticServers(text, desired.pools);
      driver.shape(await driver.render(rendered, desired, { ...empty, servers }));
      driver.plan(0, desired, rendered, { ...empty, servers });
    };
  });
});

test("finds and replaces optional blocks in linear time", async () => {
  await expectLinear(async (size) => {
    const names = repeat(size, (n) => `p${n}`);
    const text = names.map((name) => formatBlock(name) + formatBlock("routes")).join("");
    return () => {
      findManagedBlocks(text, names, { optional: [...names, "routes"] });
      replaceManagedBlocks(text, new Map(names.map((name) => [name, []])), { optional: names });
    };
  });
});
