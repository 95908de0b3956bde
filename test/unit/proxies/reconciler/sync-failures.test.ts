import { describe, expect, test } from "vitest";
import { ConfigRejectedError, RuntimeFallbackError } from "../../../../src/proxies/proxy-driver.ts";
import { createSyncedBalancer, VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

describe("a sync that cannot finish", () => {
  test("fails once the driver has fallen back to reloads more often than it has pools", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { host, proxy } = harness;
    proxy.performNow = () => {
      throw new RuntimeFallbackError("refused");
    };
    proxy.calls.length = 0;
    harness.setMember("web2");
    await host.advance(100);
    expect(harness.status).toMatchObject({ reason: "refused", counters: { failures: 1 } });
    // The first attempt, one more for the pool, and the runtime update that follows every failure.
    expect(proxy.calls.filter((call) => call === "perform")).toHaveLength(3);
  });

  test("gives up after 40 plans that all differ", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { host, proxy } = harness;
    const perform = proxy.performNow.bind(proxy);
    const plan = proxy.plan.bind(proxy);
    let count = 0;
    proxy.performNow = () => perform([]);
    proxy.plan = (...args) => {
      count += 1;
      return {
        ...plan(...args),
        steps: [{ description: `${count}`, urgent: false, commands: [] }],
      };
    };
    harness.setMember("web2");
    await host.advance(100);
    expect(harness.status.reason).toBe(
      "the proxy did not reach the desired state after 40 attempts",
    );
  });

  test.for([
    { error: new TypeError("bug"), logged: ["unexpected error during sync", "sync failed"] },
    { error: new ConfigRejectedError("bug"), logged: ["sync failed"] },
  ])("logs $logged for $error.name", async ({ error, logged }) => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.renderNow = () => {
      throw error;
    };
    harness.setMember("web2");
    await harness.host.advance(100);
    expect(harness.host.log.messagesAt("error")).toEqual(logged);
  });

  test("shortens a long error in the event history, but not in the status", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.failures.set("render", "x".repeat(260));
    harness.setMember("web2");
    await harness.host.advance(100);
    expect(harness.appliedEvents.at(-1)?.failure).toHaveLength(250);
    expect(harness.status.reason).toHaveLength(260);
  });
});

describe("the rollback of a rejected reload", () => {
  const block = (line: string) => `# gossipd begin web\n${line}\n# gossipd end web\n`;

  test.for([
    { where: "outside a managed block", edit: `trap\n${block("old")}`, restores: 1 },
    { where: "inside a managed block", edit: block("trap"), restores: 0 },
    {
      where: "to a file that a template generates",
      edit: block("trap"),
      restores: 1,
      template: "/t",
    },
  ])("restores the file $restores times after an edit $where", async (options) => {
    const { edit, restores, template } = options;
    const tasks: string[] = [];
    const harness = new VirtualBalancer({ template }, true, {
      wrapExecutor: (execute) => (task, done) => {
        tasks.push(task.do);
        execute(task, done);
      },
    });
    harness.file.text = block("old");
    harness.setMember("web1");
    await harness.host.advance(5_000);
    harness.file.text = harness.file.text.replace(block("old"), edit);
    await harness.host.advance(2_500);
    expect(harness.status.counters.reloadFailures).toBe(1);
    expect(tasks.filter((task) => task === "restore")).toHaveLength(restores);
    // A template owns the whole file, so only its rollback reverts the edit.
    expect(harness.file.text.includes(edit)).toBe(template === undefined);
  });
});

describe("drift", () => {
  test.for<[string, (harness: VirtualBalancer) => unknown]>([
    ["the config file is missing", ({ file }) => Object.assign(file, { text: undefined })],
    ["the config file was edited externally", ({ file }) => Object.assign(file, { text: "a\n" })],
    [
      "the proxy was restarted or reloaded externally",
      ({ file, proxy }) => proxy.restart(file.text ?? ""),
    ],
    [
      "live state differs from desired state: web web1 10.0.0.1 80: weight 100",
      ({ proxy }) => Object.assign(proxy.server("web1"), { weight: 1 }),
    ],
  ])("is logged and counted each time that %s", async ([drift, disturb]) => {
    const harness = await createSyncedBalancer(["web1"]);
    for (let round = 0; round < 2; round += 1) {
      disturb(harness);
      await harness.host.advance(5_000);
    }
    const warnings = harness.host.log.lines.filter(({ message }) => message.startsWith("drift"));
    const fields = { balancer: "edge", drift };
    expect(warnings).toMatchObject([
      { level: "warn", fields },
      { level: "warn", fields },
    ]);
    expect(harness.status.counters.drift).toBe(2);
  });
});
