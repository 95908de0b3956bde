import { expect, test } from "vitest";
import { RttPeak } from "../../../../../src/swim/extensions/address-change/rtt-peak.ts";

test.for([
  [0, 600],
  [62, 600],
  [63, 2],
])("after a slow sample and %i fast ones, the peak is %i ms", ([count, expected]) => {
  const peak = new RttPeak();
  peak.addSample(600);
  for (let sample = 0; sample < count; sample += 1) peak.addSample(2);
  expect(peak.value).toBe(expected);
});
