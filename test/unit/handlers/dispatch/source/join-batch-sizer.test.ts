import { expect, test } from "vitest";
import { JoinBatchSizer } from "../../../../../src/handlers/dispatch/source/join-batch-sizer.ts";
import {
  createManualPool,
  poolServer,
  poolServers,
} from "../../../../support/handlers/virtual-hub.ts";

const handler = {};

test.for([
  { after: "a run of 9 s", takes: 9_000, limit: 128 },
  { after: "a run of 10 s", takes: 10_000, limit: 64 },
  { after: "a run of 9 s without a timeout", takes: 9_000, timeout: 0, limit: 128 },
  { after: "a quarter of the timeout", takes: 5_000, timeout: 20_000, limit: 64 },
  { after: "a run of 1 s", takes: 1_000, limit: 319 },
  { after: "a small batch", takes: 1_000, size: 63, limit: 64 },
  { after: "a batch of departures", takes: 1_000, type: "departure", limit: 64 },
  { after: "a success, for a retry", takes: 9_000, state: "failed", limit: 128 },
  { after: "a failure, for a retry", takes: 9_000, isOk: false, state: "failed", limit: 64 },
  { after: "a failure, for new joins", takes: 9_000, isOk: false, limit: 128 },
])("allows $limit joins after $after", (row) => {
  const {
    isOk = true,
    limit,
    size = 64,
    state = "queued",
    takes,
    timeout = 60_000,
    type = "join",
  } = row;
  const sizer = new JoinBatchSizer(timeout);
  sizer.recordRun(Array(size).fill({ handler, type }), takes, isOk);
  expect(sizer.getLimit({ handler, state })).toBe(limit);
});

test.for([
  { takes: 100, isOk: true, limit: 64 },
  { takes: 100, isOk: false, limit: 128 },
  { takes: 3_000, isOk: true, limit: 128 },
])(
  "allows $limit joins if 64 took 6 s, and one took $takes ms (success: $isOk)",
  ({ isOk, limit, takes }) => {
    const sizer = new JoinBatchSizer(60_000);
    const join = { handler, type: "join", state: "queued" };
    sizer.recordRun([join], takes, isOk);
    sizer.recordRun(Array(60).fill(join), 5_800, true);
    sizer.recordRun(Array(64).fill(join), 6_000, true);
    expect(sizer.getLimit(join)).toBe(limit);
  },
);

test("a departure goes before the joins that did not fit into the running batch", async () => {
  const site = await createManualPool(["all"], [poolServer("a")]);
  await site.deliver([poolServer("a"), ...poolServers(65)]);
  await site.deliver(poolServers(65));
  await site.finish("all");
  expect(await site.advance(300)).toEqual(["all member-leave a"]);
});
