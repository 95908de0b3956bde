import { expect, test } from "vitest";
import { minutes } from "../../../src/base/units.ts";
import type { StreamId } from "../../../src/swim/host.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { address, makeAliveMessage, SwimHarness, text } from "../../support/cluster/swim-host.ts";

test("warns at most once a minute about messages that it cannot decrypt", () => {
  const node = SwimHarness.started({ keyring: new Keyring([new Uint8Array(16)]) });
  for (let second = 0; second < 90; second += 1) {
    node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    node.run(1_000);
  }
  expect(node.swim.counters.decodeErrors.encryption).toBe(90);
  expect(node.host.lines.filter((line) => line.startsWith("warn cannot decrypt"))).toHaveLength(2);
});

const keyringOf = (byte: number) => new Keyring([new Uint8Array(16).fill(byte)]);

test.for([
  { what: "different keys", keyrings: [keyringOf(1), keyringOf(2)] },
  { what: "a key on the seed only", keyrings: [keyringOf(1), undefined] },
  { what: "a key on the joining node only", keyrings: [undefined, keyringOf(1)] },
])(
  "reports a key mismatch on both nodes for five minutes after a join with $what",
  ({ keyrings }) => {
    const cluster = new SerfCluster();
    const seed = cluster.add("a", { keyring: keyrings[0] });
    const joiner = cluster.add("b", { keyring: keyrings[1] });
    const getCounts = () =>
      [seed, joiner].map(({ serf }) => serf.swimCounters.recentKeyMismatches.getCount(cluster.now));
    cluster.join(joiner, seed);
    cluster.run(1_000);
    expect(getCounts()).toEqual([1, 1]);
    cluster.run(minutes(5));
    expect(getCounts()).toEqual([0, 0]);
  },
);

test.for([
  "GET /health HTTP/1.1\r\nHost: a\r\n\r\n",
  "\n",
  "\r\n\r\n\0\r\nQUIT\n",
  "\0\0\0\b",
  "\x16\x03\x01",
])("does not report %j as a key mismatch", (input) => {
  for (const keyring of [keyringOf(1), undefined]) {
    const { host, now, swim } = SwimHarness.started({ keyring });
    const from = address("10.0.0.2:40000");
    swim.receivePacket(now, from, text(input));
    swim.receiveStream(now, swim.streams.accept(now, from) as StreamId, text(input));
    expect(swim.counters.recentKeyMismatches.getCount(now)).toBe(0);
    expect(host.lines.filter((line) => line.startsWith("warn"))).toEqual([]);
  }
});
