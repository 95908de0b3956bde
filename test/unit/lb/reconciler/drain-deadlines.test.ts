import { expect, test } from "vitest";
import { DrainDeadlines } from "../../../../src/lb/reconciler/drain-deadlines.js";

test.for([
  { keepsRequests: false, drainLimit: undefined, hasOnlyClients: false, closeAt: 6_000 },
  { keepsRequests: true, drainLimit: undefined, hasOnlyClients: false, closeAt: 3_600_100 },
  { keepsRequests: true, drainLimit: undefined, hasOnlyClients: true, closeAt: 6_000 },
  { keepsRequests: true, drainLimit: 20_000, hasOnlyClients: false, closeAt: 20_100 },
])(
  "closes at $closeAt ms with keepsRequests=$keepsRequests, drainLimit=$drainLimit and hasOnlyClients=$hasOnlyClients",
  ({ closeAt, drainLimit, hasOnlyClients, keepsRequests }) => {
    const deadlines = new DrainDeadlines();
    deadlines.request(0, { node: "web1", deadline: 6_000, keepsRequests });
    expect(deadlines.closeAt("web1", 100, { drainLimit }, hasOnlyClients)).toBe(closeAt);
  },
);
