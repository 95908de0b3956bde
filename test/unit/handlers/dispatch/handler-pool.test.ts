import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { TargetServer } from "../../../../src/base/cluster/pool-handlers.js";
import type { HandlerPool } from "../../../../src/handlers/dispatch/handler-pool.js";
import { parseAnyHandlerSpec } from "../../../../src/handlers/dispatch/handler-spec.js";
import { createTestHub } from "../../../support/handler-scripts.js";
import { createMember } from "../../../support/members.js";

/** A script that logs its input, and fails if that line matches the pattern in `$DIR/fault`. */
function script(label: string, fields = "1"): string {
  return `! echo ${label} $SERF_EVENT $(cut -f ${fields}) | tee -a "$DIR/log" | grep -Ef "$DIR/fault"`;
}

const addAndRemove = [`member-join=${script("add")}`, `member-leave=${script("remove")}`];

function server(node: string, overrides: Partial<TargetServer> = {}): TargetServer {
  const ip = `10.0.0.${node.charCodeAt(0)}`;
  return { node, ip, port: 80, tags: new Map(), rotation: "ready", ...overrides };
}

const [a, b, c] = [server("a"), server("b"), server("c")];

function createPool(handlers: readonly string[]) {
  let time = 0;
  const { advance, gate, dir, hub, readOutput } = createTestHub(handlers, {
    hasPool: true,
    members: () => ["a", "b", "c"].map((name) => createMember(name)),
    // The clock jumps, which skips the pause between runs.
    now: () => (time += 1_000),
  });
  const pool = hub.pool as HandlerPool;
  /** Returns the runs of one delivery, followed by "failed" if a change remains. */
  const deliver = async (
    servers: TargetServer[],
    fault = "never",
    superseded = new AbortController().signal,
  ) => {
    writeFileSync(join(dir, "log"), "");
    writeFileSync(join(dir, "fault"), fault);
    pool.setTarget(servers);
    const result = await pool.deliver(superseded).catch(() => "failed");
    return [...readOutput("log").split("\n"), result].filter(Boolean);
  };
  return { advance, gate, deliver, hub, pool };
}

describe("member handlers", () => {
  test("receive a join when a server enters rotation, and a leave when it is drained", async () => {
    const { deliver } = createPool(addAndRemove);
    expect(await deliver([a, { ...b, rotation: "waiting" }])).toEqual(["add member-join a"]);
    expect(await deliver([a, b, c])).toEqual(["add member-join b c"]);
    expect(await deliver([a, b, c])).toEqual([]);
    expect(await deliver([{ ...a, rotation: "drained" }, b])).toEqual(["remove member-leave a c"]);
  });

  test.for([
    { extra: [], runs: ["remove member-leave a"] },
    { extra: [`member-failed=${script("alert")}`], runs: ["alert member-failed a"] },
    { extra: [`*=${script("log")}`], runs: ["log member-failed a", "remove member-leave a"] },
  ])("receive a failure as $runs", async ({ extra, runs }) => {
    const { deliver } = createPool([...addAndRemove, ...extra]);
    await deliver([a]);
    expect((await deliver([{ ...a, rotation: "failed" }])).sort()).toEqual(runs);
  });

  test("receive a tag change as an update, and a move as a leave with the old data and a join", async () => {
    const { deliver } = createPool([`*=${script("all", "2,4")}`]);
    await deliver([a]);
    const tags = new Map([["v", "2"]]);
    expect(await deliver([{ ...a, tags }])).toEqual(["all member-update 10.0.0.97 v=2"]);
    expect(await deliver([{ ...a, ip: "10.0.0.2" }])).toEqual([
      "all member-leave 10.0.0.97 v=2",
      "all member-join 10.0.0.2",
    ]);
  });

  test("receive no join at an address until the departure from it has succeeded", async () => {
    const { deliver } = createPool(addAndRemove);
    await deliver([a]);
    const next = [{ ...b, ip: a.ip }, c];
    expect(await deliver(next, "remove")).toEqual([
      "remove member-leave a",
      "add member-join c",
      "failed",
    ]);
    expect(await deliver(next)).toEqual(["remove member-leave a", "add member-join b"]);
  });

  test("are retried only for the member and the script that failed", async () => {
    const { deliver, pool } = createPool([...addAndRemove, `member-join=${script("other")}`]);
    await deliver([a, b, c], "add.* b");
    expect(pool.listServers().filter((it) => it.isJoinPending)).toMatchObject([{ node: "b" }]);
    expect(await deliver([a, b, c], "never", AbortSignal.abort())).toEqual(["failed"]);
    expect(await deliver([a, b, c])).toEqual(["add member-join b"]);
  });

  test("undo a failed change that is no longer wanted, because it may have taken effect", async () => {
    const { deliver } = createPool(addAndRemove);
    await deliver([a]);
    await deliver([b], ".");
    expect(await deliver([a])).toEqual(["remove member-leave b", "add member-join a"]);
  });

  test("retry a failed leave as a leave, although the member has failed since", async () => {
    const { deliver } = createPool([...addAndRemove, `member-failed=${script("alert")}`]);
    await deliver([a]);
    await deliver([], "remove");
    expect(await deliver([{ ...a, rotation: "failed" }])).toEqual(["remove member-leave a"]);
  });

  test("receive the missed departures and all joins after a restart, but no join for a held server", async () => {
    const { deliver, pool } = createPool(addAndRemove);
    pool.restore([a, b, server("d")]);
    const target = [a, server("c", { rotation: "drained" }), server("d", { rotation: "held" })];
    expect(await deliver(target)).toEqual(["remove member-leave b c", "add member-join a"]);
    expect(await deliver([a])).toEqual(["remove member-leave d"]);
  });

  test("receive one leave for a drained server that a previous agent may have added", async () => {
    const { deliver } = createPool(addAndRemove);
    const as = (rotation, ...servers) => servers.map((it) => ({ ...it, rotation }));
    await deliver(as("waiting", a));
    await deliver(as("waiting", a, c));
    expect(await deliver(as("drained", a, b, c))).toEqual(["remove member-leave a b"]);
    expect(await deliver(as("drained", a, b, c))).toEqual([]);
  });

  test("find a server whose join has failed in SERF_POOL_SERVERS only during its retries", async () => {
    const rewrite = (label) => `echo "$SERF_POOL_SERVERS" | { ${script(label)}; }`;
    const { deliver } = createPool([
      `member-join=${rewrite("add")}`,
      `member-leave=${rewrite("remove")}`,
    ]);
    await deliver([a, b]);
    await deliver([a, b, c], " c");
    expect(await deliver([a, c], " c")).toEqual([
      "remove member-leave a",
      "add member-join a c",
      "failed",
    ]);
  });

  test("are terminated for a new change while they retry a run that timed out", async () => {
    const hang = 'grep -q ^b || exit 0; read _ <"$DIR/started"; exec sleep 600';
    const { advance, deliver, gate } = createPool(addAndRemove.with(0, `member-join=${hang}`));
    const started = gate("started");
    await deliver([a]);
    const change = new AbortController();
    for (const end of [() => advance(60_000), () => change.abort()]) {
      const delivery = deliver([a, b], "never", change.signal);
      await started();
      await end();
      expect(await delivery).toEqual(["failed"]);
    }
    expect(await deliver([b], "never", AbortSignal.abort())).toEqual([
      "remove member-leave a",
      "failed",
    ]);
  });

  test("pass a pending departure on to the script that replaces a broken one", async () => {
    const { deliver, hub } = createPool(addAndRemove);
    await deliver([a, b]);
    await deliver([b], "remove");
    hub.setHandlers(
      addAndRemove.with(1, `member-leave=${script("new")}`).flatMap(parseAnyHandlerSpec),
    );
    expect(await deliver([b])).toEqual(["new member-leave a"]);
  });

  test("are rerun only for the members that are still in rotation", async () => {
    const { deliver, hub, pool } = createPool(addAndRemove);
    await deliver([a]);
    await pool.rerun(script("add"), {
      kind: "member-join",
      members: [createMember("a"), createMember("b")],
    });
    expect(hub.journal.runs().at(-1)).toMatchObject({ cause: "rerun", names: ["a"] });
  });
});

describe("state handlers", () => {
  test("do not start with an empty list, and run once for each new list that matches their filter", async () => {
    const { deliver } = createPool([`state:zone=x=${script("render")}`]);
    const tags = new Map([["zone", "x"]]);
    expect(await deliver([])).toEqual([]);
    expect(await deliver([c])).toEqual([]);
    expect(await deliver([{ ...a, tags }, c])).toEqual(["render state a"]);
    expect(await deliver([a, { ...b, tags }])).toEqual(["render state b"]);
    expect(await deliver([])).toEqual(["render state"]);
  });

  test("apply the other changes if one member makes them fail", async () => {
    const { deliver, pool } = createPool([`state=${script("render")}`]);
    await deliver([a]);
    const runs = await deliver([b, c], " b");
    expect(runs).toContain("render state c");
    expect(runs).not.toContain("render state");
    expect(pool.listServers()).toMatchObject([{ isJoinPending: true }, { isJoinPending: false }]);
    expect(await deliver([b, c])).toEqual(["render state b c"]);
  });
});
