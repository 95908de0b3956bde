import { expect, test } from "vitest";
import {
  encryptionNotEnforcedMessage,
  type KeyReport,
} from "../../../src/base/cluster/key-report.ts";
import { openPacket, sealPacket } from "../../../src/wire/envelope.ts";
import { AuthenticationError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { SerfCluster } from "../../support/cluster/serf-cluster.ts";

const [key, otherKey] = [1, 2].map((byte) => new Uint8Array(16).fill(byte));

/** Returns the keyring of a member after the given number of rolling restarts. */
function createKeyring(stage: number): Keyring | undefined {
  if (stage === 0) return undefined;
  return new Keyring([key], { verifyOutgoing: stage >= 2, verifyIncoming: stage >= 3 });
}

function startPair(...stages: number[]) {
  const cluster = new SerfCluster();
  const keyrings = stages.map(createKeyring);
  const [a, b] = keyrings.map((keyring, index) => cluster.add(`n${index}`, { keyring }));
  cluster.join(a, b);
  cluster.run(2_000);
  return { cluster, a, b, keyrings };
}

test.for([false, true])(
  "three rolling restarts enable encryption without a failure or a lost event (compression: %s)",
  (compression) => {
    const cluster = new SerfCluster();
    const nodes = cluster.addJoined(["a", "b", "c"], { compression });
    for (const stage of [1, 2, 3]) {
      for (const [index, old] of nodes.entries()) {
        old.serf.leave(cluster.now, () => {});
        cluster.run(3_000);
        cluster.kill(old);
        nodes[index] = cluster.add(old.name, {
          compression,
          host: index + 1,
          keyring: createKeyring(stage),
        });
        cluster.join(nodes[index], nodes[(index + 1) % 3]);
        cluster.run(10_000);
        for (const { name, serf } of nodes)
          serf.userEvent(cluster.now, name, new Uint8Array(), false);
        cluster.run(500);
        expect(nodes[index].serf.stats().encrypted).toBe(stage === 3);
        for (const node of nodes) {
          expect(node.userEvents.sort()).toEqual(["a", "b", "c"]);
          expect(node.memberEvents.join()).not.toContain("failed");
          expect(node.serf.swimCounters.traffic.received.unreadable.bytes).toBe(0);
          node.events.length = 0;
        }
      }
    }
  },
);

test.for([
  { stage: 2, members: 2 },
  { stage: 3, members: 1 },
])("a node in stage $stage has $members members after plain TCP or UDP", ({ stage, members }) => {
  expect(startPair(1, stage).b.serf.memberCount).toBe(members);
  const { cluster, a } = startPair(0, 0);
  const target = cluster.add("target", { keyring: createKeyring(stage) });
  for (const { payload } of a.sent) target.serf.receivePacket(cluster.now, a.address, payload);
  expect(target.serf.member("n0") !== undefined).toBe(members === 2);
});

test("reports a packet with a wrong key as such, although plaintext is accepted", () => {
  const options = {
    compression: false,
    checksum: false,
    nonce: () => new Uint8Array(12),
  };
  const packet = sealPacket(Uint8Array.of(1), { ...options, keyring: new Keyring([otherKey]) });
  expect(() => openPacket(packet, { keyring: createKeyring(1) })).toThrow(AuthenticationError);
});

test.for(["list", "install"] as const)(
  "refuses to %s keys until encryption is enforced",
  (operation) => {
    const { cluster, a, b, keyrings } = startPair(0, 1);
    const reports: KeyReport[] = [];
    a.serf.keys(cluster.now, operation, otherKey, (report) => reports.push(report));
    cluster.run(5_000);
    expect([reports[0].keys.size, reports[0].messages.get("n1")]).toEqual([
      0,
      encryptionNotEnforcedMessage,
    ]);
    expect(keyrings[1]?.keys()).toEqual([key]);
    expect(() => b.serf.keys(cluster.now, operation, otherKey, () => {})).toThrow(
      encryptionNotEnforcedMessage,
    );
  },
);

test("still checks the name before reconnecting while it sends plaintext", () => {
  const { cluster, b } = startPair(1, 1);
  cluster.kill(b);
  cluster.run(10_000);
  const stranger = cluster.add("stranger", { host: 2 });
  cluster.run(90_000);
  expect(stranger.serf.memberCount).toBe(1);
});
