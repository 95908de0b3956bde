import { expect, test } from "vitest";
import {
  getMaxDirectUserMessageBytes,
  getMaxUserBroadcastBytes,
  getPacketBudgetBytes,
} from "../../../../src/swim/transport/packet-budget.ts";
import { Keyring } from "../../../../src/wire/keyring.ts";
import { text } from "../../../support/cluster/swim-host.ts";

const keyring = new Keyring([text("0123456789abcdef")]);

test.for([
  { maxPacketBytes: undefined, keyring: undefined, gossip: 1_398, direct: Infinity },
  { maxPacketBytes: undefined, keyring, gossip: 1_369, direct: Infinity },
  { maxPacketBytes: 600, keyring: undefined, gossip: 593, direct: 599 },
  { maxPacketBytes: 600, keyring, gossip: 564, direct: 570 },
])(
  "leaves $gossip bytes for gossip and $direct for a direct message (limit: $maxPacketBytes)",
  ({ direct, gossip, ...config }) => {
    expect(getPacketBudgetBytes(config)).toBe(gossip);
    expect(getMaxUserBroadcastBytes(config)).toBe(gossip - 3);
    expect(getMaxDirectUserMessageBytes(config)).toBe(direct);
  },
);
