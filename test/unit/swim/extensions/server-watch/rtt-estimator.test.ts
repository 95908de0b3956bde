import { expect, test } from "vitest";
import { RttEstimator } from "../../../../../src/swim/extensions/server-watch/rtt-estimator.ts";

test.for([
  { samples: [], timeout: undefined },
  { samples: [80], timeout: 240 },
  { samples: [80, 80], timeout: 200 },
  { samples: [80, 160], timeout: 290 },
  { samples: [80, 0], timeout: 270 },
])(
  "returns RFC 6298's timeout of $timeout ms for round trips of $samples ms",
  ({ samples, timeout }) => {
    const estimator = new RttEstimator();
    for (const rtt of samples) estimator.addSample(rtt);
    expect(estimator.timeout).toBe(timeout);
  },
);
