import { randomBytes } from "node:crypto";
import { afterAll, expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../../src/base/random.ts";
import { EventLedger } from "../../support/agent/churn-ledger.ts";
import { ChurnNode } from "../../support/agent/churn-node.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually, pause } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

// For a longer run or another seed: CHURN_MINUTES=10 CHURN_SEED=7 npm run test:peers -- churn
const minutes = Number(process.env.CHURN_MINUTES ?? 1);
const seed = Number(process.env.CHURN_SEED ?? 1);
const agentsPerKind = 5;

/** Maximum number of nodes that are down at once. */
const maxDown = 3;

/** An agent is not stopped for this long after it starts a broadcast. */
const propagationTime = 3_000;

/** Long enough for failure detection and for push/pull to repair what gossip missed. */
const settleTimeout = 180_000;

const directory = createTempDir("churn");
const nodes: ChurnNode[] = [];
const ledger = new EventLedger();
const random = new SeededRandom(seed);

afterAll(async () => {
  for (const { processes } of nodes) for (const agent of processes) await agent.end();
  removeTempDir(directory);
});

const pick = <T>(items: readonly T[]): T => items[randomIntBelow(random, items.length)] as T;
const runningNodes = (): ChurnNode[] => nodes.filter(({ up }) => up);
const history: string[] = [];
const logAction = (text: string): void => {
  history.push(`${(performance.now() / 1_000).toFixed(1)} s: ${text}`);
};

/** Stopped nodes and the times at which they restart. */
const pendingRestarts: { readonly node: ChurnNode; readonly at: number }[] = [];

async function stopNode(node: ChurnNode): Promise<void> {
  const leaves = random.next() < 0.4;
  // Serf exits if it restarts at a new address before its old one is known to be dead or left.
  const moves = random.next() < 0.6 && (node.kind === "gossipd" || leaves);
  const delay = 200 + random.next() * 12_000;
  logAction(
    `${node.name} ${leaves ? "leaves" : "is killed"}, returns${moves ? " elsewhere" : ""} in ${Math.round(delay)} ms`,
  );
  if (leaves) await node.leave();
  else await node.kill();
  if (moves) node.move();
  pendingRestarts.push({ node, at: performance.now() + delay });
}

async function restartNodes(all: boolean): Promise<void> {
  const due = pendingRestarts.filter(({ at }) => all || at <= performance.now());
  for (const entry of due) {
    pendingRestarts.splice(pendingRestarts.indexOf(entry), 1);
    logAction(`${entry.node.name} returns at ${entry.node.ip}`);
    await entry.node.start(pick(runningNodes()));
  }
}

async function sendEvent(node: ChurnNode): Promise<void> {
  const event = `event-${ledger.count + 1}`;
  logAction(`${node.name} says ${event}`);
  ledger.recordSent(event);
  expect(await node.cli("event", "-coalesce=false", event, "x")).toMatchObject({ code: 0 });
  node.busyUntil = performance.now() + propagationTime;
}

async function updateTag(node: ChurnNode): Promise<void> {
  const value = String(randomIntBelow(random, 1_000_000));
  logAction(`${node.name} tags itself n=${value}`);
  node.tags.n = value;
  expect(await node.cli("tags", "-set", `n=${value}`)).toMatchObject({ code: 0 });
  node.busyUntil = performance.now() + propagationTime;
}

async function sendQuery(node: ChurnNode): Promise<void> {
  logAction(`${node.name} asks who is there`);
  const { code, stdout } = await node.cli("query", "-format=json", "-timeout=2s", "who");
  expect(code, stdout).toBe(0);
  const { Responses: responses } = JSON.parse(stdout) as { Responses: Record<string, string> };
  for (const [name, response] of Object.entries(responses)) expect(response).toBe(`${name}\n`);
}

/** Returns the member list of each running node. */
async function readMemberLists(): Promise<Map<string, string[]>> {
  const seen = new Map<string, string[]>();
  for (const node of runningNodes()) {
    const members = await node.agent.members();
    seen.set(
      node.name,
      members.map(({ name, status, addr, tags }) =>
        JSON.stringify([name, status, addr, Object.entries(tags).sort()]),
      ),
    );
  }
  return seen;
}

async function waitForAgreement(description: string): Promise<void> {
  const expected = nodes.map(({ expectedEntry }) => expectedEntry).sort();
  let disagreeing: unknown;
  await eventually(
    description,
    async () => {
      const differing = [...(await readMemberLists())].flatMap(([viewer, seen]) => {
        const unexpected = seen.filter((entry) => !expected.includes(entry));
        const missing = expected.filter((entry) => !seen.includes(entry));
        return unexpected.length + missing.length > 0
          ? [{ viewer, strange: unexpected, missing }]
          : [];
      });
      disagreeing = differing;
      return differing.length === 0;
    },
    {
      timeout: settleTimeout,
      interval: 1_000,
      last: () => ({ disagreeing, history: history.slice(-40) }),
    },
  );
}

let key = randomBytes(32).toString("base64");

/**
 * Restarts all nodes first, because a member that misses a key rotation cannot rejoin. The same is
 * true of Serf.
 */
async function rotateKeys(): Promise<void> {
  await restartNodes(true);
  await waitForAgreement("all are back before keys change");
  const next = randomBytes(32).toString("base64");
  for (const [flag, value] of [
    ["-install", next],
    ["-use", next],
    ["-remove", key],
  ] as const) {
    const node = pick(runningNodes());
    logAction(`${node.name} does keys ${flag}`);
    let last: unknown;
    await eventually(
      `keys ${flag} succeeds everywhere`,
      async () => {
        const result = await node.cli("keys", flag, value);
        last = result;
        return result.code === 0;
      },
      { interval: 500, last: () => last },
    );
  }
  key = next;
}

test.skipIf(missingPrograms("serf").length > 0)(
  `${agentsPerKind} Serf and ${agentsPerKind} gossipd agents converge after ${minutes} min of churn (CHURN_SEED=${seed})`,
  async () => {
    const ip = freshNet();
    for (let index = 0; index < 2 * agentsPerKind; index += 1) {
      const kind = index % 2 === 0 ? "serf" : "gossipd";
      const name = `${kind === "serf" ? "s" : "g"}${Math.floor(index / 2) + 1}`;
      const addresses = [1, 2, 3].map((slot) => ip(slot * 50 + index));
      const node = new ChurnNode({ name, kind, addresses, directory, key, ledger });
      nodes.push(node);
      await node.start(runningNodes()[0]);
    }
    await waitForAgreement("all know each other before the churn");

    const end = performance.now() + minutes * 60_000;
    const rotations = Math.max(1, Math.floor(minutes / 3));
    let nextRotation = performance.now() + (minutes * 60_000) / (rotations + 1);
    while (performance.now() < end) {
      await restartNodes(false);
      if (performance.now() > nextRotation) {
        await rotateKeys();
        nextRotation += (minutes * 60_000) / (rotations + 1);
      }
      const node = pick(runningNodes());
      const roll = random.next();
      if (roll < 0.35) await sendEvent(node);
      else if (roll < 0.5) await updateTag(node);
      else if (roll < 0.6) await sendQuery(node);
      else if (pendingRestarts.length < maxDown && node.busyUntil < performance.now())
        await stopNode(node);
      await pause(200 + random.next() * 2_000);
    }
    await restartNodes(true);

    await waitForAgreement("all agree in the end");
    await eventually("every event was delivered", () => ledger.missing().length === 0, {
      timeout: 90_000,
      interval: 1_000,
      last: () => ({ missing: ledger.missing(), history: history.slice(-60) }),
    });
    expect(ledger.unexpected()).toEqual([]);
    expect(ledger.expectedCount).toBeGreaterThan(0);
    process.stdout.write(
      `churn: ${history.length} actions, ${ledger.count} events, ${ledger.expectedCount} deliveries due, all once\n`,
    );
  },
  minutes * 60_000 + 3 * settleTimeout + 300_000,
);
