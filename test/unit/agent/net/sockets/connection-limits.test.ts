import { expect, test } from "vitest";
import { computeConnectionLimits } from "../../../../../src/agent/net/sockets/connection-limits.ts";

test.for([
  { descriptors: Number.POSITIVE_INFINITY, http: 1 },
  { descriptors: 1_048_576, http: 2 },
  { descriptors: 4_096, http: 0 },
])(
  "uses the default connection limits with $descriptors file descriptors",
  ({ descriptors, http }) => {
    const all = { gossip: 2_048, dialled: 512, rpc: 256, http: 1_200 };
    expect(computeConnectionLimits(descriptors, http)).toEqual(all);
  },
);

test.for([64, 256, 1_024, 4_096])(
  "reserves file descriptors for the agent when the limit is %i",
  (descriptors) => {
    for (const addresses of [0, 1, 3]) {
      const { dialled, gossip, http, rpc } = computeConnectionLimits(descriptors, addresses);
      const total = gossip + dialled + rpc + http * addresses;
      expect(descriptors - total).toBeGreaterThanOrEqual(Math.min(256, descriptors / 2));
      expect(Math.min(dialled, gossip, http, rpc)).toBeGreaterThan(0);
    }
  },
);
