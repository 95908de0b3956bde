import { connect } from "node:net";
import { afterAll, afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../support/harness/waiting.ts";
import { Database, databaseNodes } from "./roles/database.ts";
import { UploadGenerator, type UploadReport } from "./roles/uploads.ts";
import { ComposeProject } from "./support/project.ts";
import { recordResult } from "./support/results.ts";

const project = new ComposeProject({ stack: "roles" });
const database = new Database(project);

/** Uploads per second during a fault. */
const rate = 20;

/** A failed test can leave a replica that never catches up, so the next test gets a new stack. */
let needsNewStack = true;

beforeEach(async () => {
  if (!needsNewStack) return;
  await project.up();
  await waitForRoles();
  needsNewStack = false;
});

afterAll(async () => {
  await project.down();
});

afterEach(async ({ task }) => {
  if (task.result?.state !== "fail") return;
  needsNewStack = true;
  process.stderr.write(await project.logs(20));
});

test("routes port 5000 to the primary and port 5001 to the replica", async () => {
  const { primary, replica } = await waitForRoles();
  expect(await database.identifyBackend(5000, replica)).toBe(`${primary} primary`);
  expect(await database.identifyBackend(5001, replica)).toBe(`${replica} replica`);
  // PostgreSQL replies to an SSLRequest with a single byte, before authentication.
  expect(await sendSslRequest(5000)).toBe("N");
  expect(await sendSslRequest(5001)).toBe("N");
});

test("acknowledged uploads are immediately readable from the replica", async () => {
  const { replica } = await waitForRoles();
  const uploads = await startUploads();
  await timeUntil("twenty uploads", () => uploads.acknowledged().size >= 20);
  await uploads.stop();
  for (const [id, sha256] of uploads.acknowledged()) {
    expect((await database.images(replica)).get(id)).toBe(sha256);
    const response = await fetch(`http://127.0.0.1:3000/images/${id}`);
    expect([response.status, response.headers.get("content-type")]).toEqual([200, "image/png"]);
    if (id.endsWith("0")) break;
  }
});

test("loses no uploads during a planned switchover of the primary", async () => {
  const { primary, replica } = await waitForRoles();
  const uploads = await startUploads();
  const startedAt = performance.now();
  await database.switchOver(primary, replica);
  const millis = await waitForWrite(replica, startedAt, uploads);
  expect(await waitForRoles()).toEqual({ primary: replica, replica: primary });
  const report = await uploads.stop();
  await expectNoDataLoss(uploads);
  expect(report.lost).toEqual([]);
  recordUploads("Planned switchover", report, { millis });
});

test("fails over without losing uploads when the primary is killed, and the old primary rejoins as a replica", async () => {
  const { primary, replica } = await waitForRoles();
  const uploads = await startUploads();
  const startedAt = performance.now();
  const restore = await disable("kill", primary);
  const millis = await waitForWrite(replica, startedAt, uploads);
  expect(await database.identifyBackend(5000, replica)).toBe(`${replica} primary`);
  await restore();
  expect(await waitForRoles()).toEqual({ primary: replica, replica: primary });
  const report = await uploads.stop();
  await expectNoDataLoss(uploads);
  expect(report.lost).toEqual([]);
  recordUploads("Primary killed", report, { millis, targetMillis: 5_000 });
});

test("sends no writes to the old primary when it resumes after a pause", async () => {
  const { primary, replica } = await waitForRoles();
  const uploads = await startUploads();
  const startedAt = performance.now();
  const restore = await disable("pause", primary);
  const millis = await waitForWrite(replica, startedAt, uploads);
  await restore();
  expect(await waitForRoles()).toEqual({ primary: replica, replica: primary });
  const report = await uploads.stop();
  await expectNoDataLoss(uploads);
  expect(report.lost).toEqual([]);
  recordUploads("Primary frozen", report, { millis });
});

test("keeps accepting writes and routes reads to the primary when the replica is killed", async () => {
  const { primary, replica } = await waitForRoles();
  const uploads = await startUploads();
  const startedAt = performance.now();
  const restore = await disable("kill", replica);
  const killedAt = performance.now();
  const millis = killedAt - startedAt + (await waitForWrite(primary, killedAt, uploads));
  const reads = () => database.identifyBackend(5001, primary).catch(String);
  await timeUntil("port 5001 leads to the primary", async () => {
    return (await reads()) === `${primary} primary`;
  });
  await restore();
  expect(await waitForRoles()).toEqual({ primary, replica });
  const report = await uploads.stop();
  await expectNoDataLoss(uploads);
  expect(report.lost).toEqual([]);
  recordUploads("Replica killed", report, { millis });
});

test("keeps the roles unchanged when one of three etcd nodes is killed", async () => {
  const before = await waitForRoles();
  const uploads = await startUploads();
  const restore = await disable("kill", "etcd1");
  await timeUntil("uploads for ten seconds", () => uploads.acknowledged().size >= 10 * rate);
  const report = await uploads.stop();
  await restore();
  expect(await waitForRoles()).toEqual(before);
  expect(report.lost).toEqual([]);
  recordUploads("One of three etcd nodes killed", report);
});

test("loses no uploads when the primary is stopped with docker stop", async () => {
  const { primary, replica } = await waitForRoles();
  const uploads = await startUploads();
  const startedAt = performance.now();
  const restore = await disable("stop", primary);
  const millis = await waitForWrite(replica, startedAt, uploads);
  await restore();
  expect(await waitForRoles()).toEqual({ primary: replica, replica: primary });
  const report = await uploads.stop();
  await expectNoDataLoss(uploads);
  expect(report.lost).toEqual([]);
  recordUploads("Primary stopped", report, { millis });
});

interface Roles {
  readonly primary: string;
  readonly replica: string;
}

/**
 * Waits until there is a primary with a synchronous replica, and the gossip tags agree with
 * Patroni.
 */
async function waitForRoles(): Promise<Roles> {
  let roles: Roles | undefined;
  let seen: unknown;
  await timeUntil(
    "a primary and its synchronous replica",
    async () => {
      try {
        const tags = await database.tags();
        const primary = databaseNodes.find((node) => tags.get(node)?.role === "primary");
        const replica = databaseNodes.find((node) => tags.get(node)?.role === "replica");
        seen = Object.fromEntries(tags);
        if (primary === undefined || replica === undefined) return false;
        const cluster = await database.cluster(replica);
        seen = { tags: seen, cluster };
        roles = { primary, replica };
        const expected = [`${primary} leader running`, `${replica} sync_standby running`];
        return cluster.join() === expected.sort().join();
      } catch (error) {
        seen = String(error);
        return false;
      }
    },
    { interval: 500, last: () => seen },
  );
  if (roles === undefined) throw new Error("the cluster has no primary and replica");
  return roles;
}

/** Takes a service down and returns a function that brings it back. A test that fails calls it too. */
async function disable(
  action: "kill" | "pause" | "stop",
  service: string,
): Promise<() => Promise<void>> {
  await database.control(action, service);
  let restored: Promise<void> | undefined;
  const restore = (): Promise<void> => {
    restored ??= database.control(action === "pause" ? "unpause" : "start", service);
    return restored;
  };
  onTestFinished(restore);
  return restore;
}

/** Starts uploading and waits until the first few uploads have been acknowledged. */
async function startUploads(): Promise<UploadGenerator> {
  const host = await project.address(await project.container("balancer"));
  const uploads = UploadGenerator.start({ host, port: 3000 }, rate);
  onTestFinished(async () => void (await uploads.stop()));
  await timeUntil("an upload is accepted", () => uploads.acknowledged().size > 3);
  return uploads;
}

/**
 * Waits until `node` has stored an upload sent at or after `since`. Resolves with the time from
 * `since` to the acknowledgement.
 */
async function waitForWrite(
  node: string,
  since: number,
  uploads: UploadGenerator,
): Promise<number> {
  const address = await database.address(node);
  await timeUntil(
    `${node} stores an upload`,
    () => uploads.firstAckAt(since, address) !== undefined,
  );
  return (uploads.firstAckAt(since, address) ?? Number.NaN) - since;
}

/** Asserts that every acknowledged upload exists on both nodes. */
async function expectNoDataLoss(uploads: UploadGenerator): Promise<void> {
  const acknowledged = uploads.acknowledged();
  for (const node of databaseNodes) {
    const stored = await database.images(node);
    const missing = [...acknowledged].filter(([id, sha256]) => stored.get(id) !== sha256);
    expect({ node, missing: missing.map(([id]) => id) }).toEqual({ node, missing: [] });
  }
}

function recordUploads(
  scenario: string,
  { sent, lost }: UploadReport,
  timing: { readonly millis?: number; readonly targetMillis?: number } = {},
): void {
  const measured = timing.millis === undefined ? "lost uploads only" : "until writes succeed";
  const requests = { lost: lost.length, total: sent };
  recordResult({ stack: "roles", scenario, measured, ...timing, requests });
}

/** Sends an SSLRequest to a published port and returns the first byte of the reply. */
function sendSslRequest(port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("data", (data) => {
      resolve(data.toString("latin1", 0, 1));
      socket.destroy();
    });
    socket.once("close", () => reject(new Error("connection closed without a reply")));
    socket.once("error", reject);
    socket.write(Buffer.from("0000000804d2162f", "hex"));
  });
}
