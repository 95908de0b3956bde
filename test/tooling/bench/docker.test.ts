import { expect, test } from "vitest";
import { renderResults } from "../../../bench/docker/results.ts";

const labels = { stack: "lab", scenario: "HAProxy killed", measured: "outage" };

test.for([
  {
    name: "a met target",
    result: { millis: 420, targetMillis: 5_000 },
    cells: "420 ms | 5 s, met | –",
  },
  {
    name: "a missed target",
    result: { millis: 5_000, targetMillis: 5_000 },
    cells: "5.0 s | 5 s, missed | –",
  },
  {
    name: "lost requests for a result without a duration",
    result: { requests: { lost: 2, total: 300 } },
    cells: "– | – | 2 of 300",
  },
])("renders the table cells for $name", ({ result, cells }) => {
  const [, , row] = renderResults([{ ...labels, ...result }]).split("\n");
  expect(row).toBe(`| lab | HAProxy killed | outage | ${cells} |`);
});
