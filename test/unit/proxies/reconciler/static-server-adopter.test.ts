import { expect, test } from "vitest";
import { StaticServerAdopter } from "../../../../src/proxies/reconciler/static-server-adopter.ts";
import type { BalancerConfig } from "../../../../src/rotation/config/config.ts";
import type { DesiredState, StaticServer } from "../../../../src/rotation/model/desired-state.ts";
import type { BalancerContext } from "../../../../src/rotation/reconciler/reconcile-run.ts";
import { tcpCheck, webPool } from "../../../support/lb/policy.ts";
import { createMemoryStore, sampleDesiredState } from "../../../support/lb/samples.ts";
import { VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

/**
 * A balancer whose proxy also understands `static HOST OPTIONS` lines, and records inherited options
 * as `options NODE OPTIONS`.
 */
class AdoptingBalancer extends VirtualBalancer {
  constructor(statics: readonly string[], changes: Partial<BalancerConfig> = {}) {
    super(changes);
    const { proxy } = this;
    const render = proxy.renderNow.bind(proxy);
    proxy.renderNow = (current, desired) =>
      render(renderExtraLines(current ?? "", desired), desired);
    Object.assign(proxy, {
      listStaticServers: (text: string) => new Map([["web", parseStaticLines(text)]]),
    });
    this.file.text = ["global one", ...statics.map((line) => `static ${line}`), ""].join("\n");
    proxy.restart(this.file.text);
    this.pushView();
  }

  /** Lets the balancer converge, and returns the static and option lines of the file. */
  async settle(): Promise<readonly string[]> {
    await this.host.advance(15_000);
    return (this.file.text ?? "").split("\n").filter(isExtraLine);
  }
}

const isExtraLine = (line: string): boolean => /^(static|options) /.test(line);

function parseStaticLines(text: string): readonly StaticServer[] {
  return Array.from(text.matchAll(/^static (\S+) (.*)$/gm), ([line, host, options = ""]) => ({
    line,
    host,
    port: 80,
    options,
  }));
}

function renderExtraLines(text: string, { pools: [pool] }: DesiredState): string {
  if (pool === undefined) return text;
  return [
    ...text.split("\n").filter((line) => !isExtraLine(line)),
    ...(pool.staticServers ?? []).map(({ line }) => line),
    ...pool.servers.flatMap(({ node, inheritedOptions }) =>
      inheritedOptions === undefined ? [] : `options ${node} ${inheritedOptions}`,
    ),
  ].join("\n");
}

test("leaves the file alone until the first member is ready, then removes a placeholder", async () => {
  const harness = new AdoptingBalancer(["10.9.9.9 check"]);
  await harness.settle();
  expect(harness.file.history).toEqual([]);
  harness.setMember("web1", { tag: ["state", "starting"] });
  expect(await harness.settle()).toEqual(["static 10.9.9.9 check"]);
  expect(harness.status).toMatchObject({ condition: "waiting", holds: [{ kind: "takeover" }] });
  harness.setMember("web1", { tag: ["state", "ready"] });
  expect(await harness.settle()).toEqual([]);
  expect(harness.proxy.ready).toEqual(["web1"]);
  expect(harness.status).toMatchObject({ condition: "in step", holds: [] });
});

test("remembers the block's size and inherited options after a member leaves and the balancer restarts", async () => {
  const harness = new AdoptingBalancer(["10.0.0.1 backup", "10.0.0.2 ssl", "10.0.0.3 check"]);
  harness.setMember("web1");
  await harness.settle();
  harness.setMember("web1", { status: "left" });
  expect(await harness.settle()).toEqual(["static 10.0.0.2 ssl", "static 10.0.0.3 check"]);
  expect(harness.proxy.ready).toEqual([]);
  await harness.crashAndRestart();
  harness.setMember("web1", { status: "alive" });
  harness.setMember("web2");
  expect(await harness.settle()).toEqual([
    "static 10.0.0.3 check",
    "options web1 backup",
    "options web2 ssl",
  ]);
});

test("replaces a static line once its member's health check recovers", async () => {
  const harness = new AdoptingBalancer(["10.0.0.1 ssl"], {
    pools: [{ ...webPool, probe: tcpCheck }],
  });
  harness.unhealthyIps.add("10.0.0.1");
  harness.setMember("web1");
  expect(await harness.settle()).toEqual(["static 10.0.0.1 ssl"]);
  harness.unhealthyIps.clear();
  expect(await harness.settle()).toEqual(["options web1 ssl"]);
});

test("adds a member alongside the static servers once its health check recovers", async () => {
  const pools = [{ ...webPool, probe: tcpCheck }];
  const harness = new AdoptingBalancer(["10.0.0.8 ssl", "10.0.0.9 ssl"], { pools });
  harness.unhealthyIps.add("10.0.0.1");
  harness.setMember("web1");
  await harness.settle();
  expect(harness.proxy.ready).toEqual([]);
  harness.unhealthyIps.clear();
  expect(await harness.settle()).toHaveLength(2);
  expect(harness.proxy.ready).toEqual(["web1"]);
});

test("resolves the host name of a static server to find its member", async () => {
  const harness = new AdoptingBalancer(["localhost ssl", "10.0.0.2 check"]);
  harness.setMember("web1", { ip: "127.0.0.1" });
  // The lookup takes real time, so wait for it between steps of the virtual clock.
  await expect.poll(() => harness.settle()).toEqual(["static 10.0.0.2 check", "options web1 ssl"]);
});

test("removes the static servers on accept, and keeps a line that is added again later", async () => {
  const harness = new AdoptingBalancer(["10.0.0.1 ssl", "10.0.0.2 check"]);
  harness.setMember("web1");
  await harness.settle();
  expect(harness.balancer.execute({ kind: "accept" })).toBe(
    "edge: web: removing 1 static server (10.0.0.2:80)",
  );
  expect(await harness.settle()).toEqual(["options web1 ssl"]);
  expect(harness.status.counters.drift).toBe(0);
  harness.file.text += "static 10.0.0.2 check\nstatic 10.0.0.3 check\n";
  expect(await harness.settle()).toContain("static 10.0.0.2 check");
});

test("does not roll back a static server that the operator added when a reload is rejected", async () => {
  const harness = new AdoptingBalancer(["10.0.0.1 ssl", "10.0.0.2 check"]);
  harness.setMember("web1");
  await harness.settle();
  // Like the real drivers, treat the static lines as part of the managed block.
  harness.proxy.copyManagedBlocks = (_text, lastGood) => `${lastGood}trap\n`;
  harness.file.text += "static 10.0.0.3 check\ntrap\n";
  expect(await harness.settle()).toContain("static 10.0.0.3 check");
  expect(harness.status.counters.reloadFailures).toBeGreaterThan(0);
});

test.for(["running", "stopped"])(
  "does not roll back a block that was edited while the balancer was %s",
  async (state) => {
    const harness = new AdoptingBalancer([]);
    harness.file.text += "# gossipd begin web\nkeepalive 8\n# gossipd end web\n";
    harness.setMember("web1");
    await harness.settle();
    harness.proxy.copyManagedBlocks = (_text, lastGood) => `${lastGood}trap\n`;
    harness.file.text = `${harness.file.text?.replace("keepalive 8", "keepalive 32")}trap\n`;
    if (state === "stopped") await harness.crashAndRestart();
    harness.pushView();
    await harness.settle();
    expect(harness.status.ok).toBe(false);
    expect(harness.file.text).toContain("keepalive 32");
  },
);

test("reports the hold of a pool without static servers once", async () => {
  const exclusive = { epochTag: "role_epoch", noPrimary: "refuse" } as const;
  const harness = new AdoptingBalancer([], { pools: [{ ...webPool, exclusive }] });
  for (const name of ["web1", "web2"]) harness.setMember(name);
  await harness.settle();
  expect(harness.status.holds).toHaveLength(1);
});

test("reports a drained member as serving while a static line still reaches it", async () => {
  const harness = new AdoptingBalancer(["10.0.0.1 check"]);
  const [server] = parseStaticLines(harness.file.text ?? "");
  Object.assign(harness.proxy, {
    listStaticServers: () => new Map([["web", [{ ...server, hasSeveralPorts: true }]]]),
  });
  await harness.crashAndRestart();
  harness.setMember("web1", { tag: ["state", "draining"] });
  expect(await harness.settle()).toEqual(["static 10.0.0.1 check"]);
  expect(harness.balancer.drainStatus("web1")).toMatchObject({
    state: "serving",
    verdict: "pending",
    reason: "a static server still sends it requests",
  });
});

test("forgets the block's size once its last static server is replaced", async () => {
  const harness = new AdoptingBalancer(["10.0.0.1 check", "10.0.0.2 check", "10.0.0.3 check"]);
  for (const name of ["web1", "web2", "web3"]) harness.setMember(name);
  await harness.settle();
  for (const name of ["web2", "web3"]) harness.setMember(name, { status: "left" });
  await harness.settle();
  harness.file.text += "static 10.0.0.9 check\n";
  harness.setMember("web4");
  expect(await harness.settle()).toEqual(["options web1 check"]);
});

test("draws no conclusions about static servers from the incomplete view during warm-up", () => {
  const { config, file, proxy } = new AdoptingBalancer(["10.0.0.8 check", "10.0.0.9 check"]);
  const ctx = { config, stateStore: createMemoryStore() } as unknown as BalancerContext;
  const adopter = new StaticServerAdopter(ctx, proxy);
  adopter.setText(file.text);
  const desired = sampleDesiredState({ web1: "ready" });
  expect(adopter.apply({ ...desired, frozen: true }).holds).toEqual([]);
  expect(adopter.apply(desired).holds).toMatchObject([{ kind: "takeover" }]);
});
