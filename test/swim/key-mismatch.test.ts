import { expect, test } from "vitest";
import { Keyring } from "../../src/wire/keyring.js";
import { makeAliveMessage, SwimHarness } from "../support/swim-host.js";

test("warns at most once a minute about messages that it cannot decrypt", () => {
  const node = SwimHarness.started({ keyring: new Keyring([new Uint8Array(16)]) });
  for (let second = 0; second < 90; second += 1) {
    node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    node.run(1_000);
  }
  expect(node.swim.counters.decodeErrors.encryption).toBe(90);
  expect(node.host.lines.filter((line) => line.startsWith("warn cannot decrypt"))).toHaveLength(2);
});
