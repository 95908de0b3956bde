import { describe, expect, test } from "vitest";
import { VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

const draining = { tag: ["state", "draining"] } as const;

/** Returns a balancer of web1 and web2 whose tasks of one kind stall from now until `thaw`. */
async function createStalledBalancer(stalledTask, hasRuntimeApi = true) {
  let held: (() => void)[] | undefined;
  const harness = new VirtualBalancer({}, hasRuntimeApi, {
    wrapExecutor: (execute) => (task, done) => {
      if (held !== undefined && task.do === stalledTask) held.push(() => execute(task, done));
      else execute(task, done);
    },
  });
  for (const name of ["web1", "web2"]) harness.setMember(name);
  await harness.host.until("in sync", () => harness.isInSync);
  await harness.host.advance(3_000);
  held = [];
  const thaw = async () => {
    expect(held).toHaveLength(1);
    const [resume] = held;
    held = undefined;
    resume();
    await harness.host.until("in sync", () => harness.isInSync);
  };
  return { harness, thaw };
}

describe.for(["stage", "write", "confirm"])("while the task %s is stalled", (task) => {
  test("follows a rolling restart, and does not undo it afterwards", async () => {
    const { harness, thaw } = await createStalledBalancer(task);
    harness.setMember("web1", draining);
    await harness.host.advance(2_000);
    expect(harness.balancer.drainStatus("web1").state).toBe("out");
    harness.setMember("web1", { tag: ["state", "ready"] });
    await harness.host.advance(2_000);
    harness.setMember("web2", draining);
    await harness.host.advance(2_000);
    expect(harness.balancer.drainStatus("web2").state).toBe("out");
    expect(harness.status.next.waitsFor).toBe("the disk");
    const rotations = new Set([harness.proxy.ready.join()]);
    harness.proxy.onChange = () => rotations.add(harness.proxy.ready.join());
    await thaw();
    expect([...rotations]).toEqual(["web1"]);
  });

  test("does not confirm a drain while a request is in flight", async () => {
    const { harness } = await createStalledBalancer(task);
    harness.proxy.server("web1").inUse = 1;
    harness.setMember("web1", draining);
    await harness.host.advance(2_000);
    expect(harness.proxy.ready).toEqual(["web2"]);
    expect(harness.balancer.drainStatus("web1").state).not.toBe("out");
  });
});

test("without a runtime API, does not confirm the drain of a server that the stalled file adds", async () => {
  const { harness, thaw } = await createStalledBalancer("write", false);
  harness.setMember("web3");
  await harness.host.advance(2_000);
  harness.setMember("web3", draining);
  await harness.host.advance(2_000);
  expect(harness.balancer.drainStatus("web3").state).not.toBe("out");
  await thaw();
  expect(harness.proxy.ready).toEqual(["web1", "web2"]);
});
