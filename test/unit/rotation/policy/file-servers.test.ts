import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { openProxyDriver } from "../../../../src/proxies/file-balancer.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import { createFailedObservation } from "../../../../src/rotation/model/live-state.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import { formatBlock } from "../../../support/lb/haproxy-driver.ts";
import { member } from "../../../support/lb/policy.ts";
import { createMemoryStore } from "../../../support/lb/samples.ts";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const pool = { name: "web", members: "role=web", port: 80, probe: false };
const block = formatBlock("web");
const [backend, upstream] = [`backend web\n${block}`, `upstream web {\n${block}}\n`];
const command = { kind: "command", reload: ["true"] };
const services = { members: "role=web", hosts: ["*.test"], port: 80, probe: false };
const serviceBlocks = `defaults\nmode http\nfrontend users\n${formatBlock("routes")}${formatBlock("services")}`;
const webs = [
  member("web1", { tags: { role: "web", host: "shop.test", role_epoch: "2" } }),
  member("web2", { tags: { role: "web", weight: "50", role_epoch: "1" } }),
];

/** Returns the file that a balancer without saved state renders for `members`. */
async function renderWithoutState(keys: object, text: string, members: readonly LbMember[]) {
  const pools = "services" in keys ? {} : { pools: [pool] };
  const balancers = [{ config: join(tempDir(), "proxy.conf"), ...pools, ...keys }];
  const config = decodeLbConfig({ balancers }, "test").balancers[0] ?? expect.unreachable();
  const deps = { log: new RecordedLog(), now: () => 0, stateStore: createMemoryStore() };
  const driver = await openProxyDriver(config, deps);
  const view = { self: "lb1", members, health: { isolated: false, awareness: 0 }, joined: true };
  const policy = new BalancerPolicy(config, { settleTime: 0, settleLimit: 10_000 });
  const { desired } = policy.decide(0, view, { result: () => "yes" }, () =>
    driver.readRouting(text),
  );
  return await driver.render(text, desired, createFailedObservation("not running"));
}

describe("without saved state and with only an unrelated peer", () => {
  const peers = [member("cache9", { tags: { role: "cache" } })];

  test.for([
    ["HAProxy slots", { kind: "haproxy", mode: "slots" }, backend],
    ["dynamic HAProxy servers", { kind: "haproxy", mode: "dynamic" }, backend],
    ["HAProxy in reload mode", { kind: "haproxy", mode: "reload" }, backend],
    ["HAProxy services", { kind: "haproxy", services }, serviceBlocks],
    ["nginx", { kind: "nginx" }, upstream],
    ["nginx services", { kind: "nginx", services }, formatBlock("services")],
    [
      "an nginx pool named generation",
      { kind: "nginx", pools: [{ ...pool, name: "generation" }] },
      upstream.replaceAll("web", "generation"),
    ],
    [
      "an exclusive pool",
      { ...command, line: "%n %h", pools: [{ ...pool, exclusive: true }] },
      block,
    ],
    ["command lines with names", { ...command, line: "(%n) %a %p %w%% %n" }, block],
    ["command lines without names", { ...command, line: "to http://%h;" }, block],
  ] as const)("the file of %s stays as it is", async ([, keys, empty]) => {
    const text = await renderWithoutState(keys, empty, webs);
    expect(text).toContain(webs[0]?.ip);
    expect(await renderWithoutState(keys, text, peers)).toBe(text);
  });

  test.for([{ kind: "nginx" }, command])(
    "the output of a $kind template stays as it is",
    async (keys) => {
      const template = join(tempDir(), "template");
      writeFileSync(
        template,
        "upstream web {\n{% for s in pools[0].servers %}server {{ s | host_port }};\n{% endfor %}}\n",
      );
      const text = await renderWithoutState({ ...keys, template }, "", webs);
      expect(text).toContain(webs[0]?.ip);
      expect(await renderWithoutState({ ...keys, template }, text, peers)).toBe(text);
    },
  );
});

test("holds a server from the file during the warm-up, and removes it if its member never appears", async () => {
  const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
  await harness.restartWithoutState(["web3"]);
  await harness.host.advance(5_000);
  expect(harness.status).toMatchObject({
    condition: "waiting",
    holds: [{ kind: "warm-up", nodes: ["web3"] }],
  });
  await harness.host.advance(10_000);
  expect(harness.proxy.ready).toEqual(["web1", "web2"]);
});

test("does not enable a server of a stale file that the proxy does not serve", async () => {
  const harness = await createSyncedBalancer(["web1"]);
  harness.file.text += "server web web7 10.0.0.7 80 100 ready\n";
  await harness.restartWithoutState([]);
  await harness.host.advance(5_000);
  expect(harness.proxy.ready).toEqual(["web1"]);
});

test("does not report a server as out while another program's file enables it", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const stale = harness.file.text;
  harness.setMember("web2", { tag: ["state", "draining"] });
  await harness.host.until("out", () => harness.balancer.drainStatus("web2").state === "out");
  harness.balancer.execute({ kind: "pause" });
  harness.file.text = stale;
  await harness.host.advance(5_000);
  expect(harness.balancer.drainStatus("web2").state).toBe("draining");
});
