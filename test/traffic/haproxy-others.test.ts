import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { eventually } from "../../src/kit/waiting.js";
import { ConfigStore } from "../../src/lb/file/config-store.js";
import { isListening } from "../../src/system/listeners.js";
import { missingPrograms } from "../support/programs.js";
import { configFor, desiredOf, Rig } from "./haproxy-rig.js";
import { memberOf, print, running, webServer, withoutLoss } from "./haproxy-stage.js";
import { holdRequests } from "./start-load.js";
import { ask, type HaproxyPlace, recommendedConfig } from "./support/haproxy.js";

const real = test.skipIf(missingPrograms("haproxy").length > 0);

const reloadedByOther = async ({ masterSocket }: HaproxyPlace, worker: number): Promise<void> => {
  await ask(masterSocket, "reload").catch(() => "");
  await eventually("another worker serves", async () => {
    const text = await ask(masterSocket, "show proc").catch(() => "");
    const current = /# workers\n(\d+)/.exec(text)?.[1];
    return current !== undefined && Number(current) !== worker;
  });
  // Until it handles its stop signal, the old worker still accepts connections on the runtime
  // socket.
  await eventually(
    "the old worker has stopped listening",
    async () => !(await isListening(worker)),
  );
};

/**
 * Waits for the second after the config's mtime. HAProxy reports its start time in whole seconds,
 * so only a start in a later second proves that it loaded this file.
 */
async function secondOfFileOver({ config }: HaproxyPlace): Promise<void> {
  const next = (Math.floor(statSync(config).mtimeMs / 1_000) + 1) * 1_000;
  await eventually("the second of the file is over", () => Date.now() > next);
}

real("detects a manual reload and plans no changes", async () => {
  const [one, two] = [await webServer("web1", 11), await webServer("web2", 12)];
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  const [first, second] = [one, two].map(memberOf);
  if (first === undefined || second === undefined) return;
  const desired = desiredOf([first, { ...second, admission: "drain" }]);
  await rig.settle(desired);
  const before = await rig.observe();
  await secondOfFileOver(haproxy.place);
  await reloadedByOther(haproxy.place, (await haproxy.master()).worker);
  const after = await rig.observe();
  expect(after.process).not.toBe(before.process);
  expect(await rig.settle(desired)).toEqual([]);
  expect((await rig.observe()).servers.filter(({ state }) => state === "ready")).toMatchObject([
    { node: "web1" },
  ]);
});

real("restores servers after a manual reload with an outdated config", async () => {
  const [one, two] = [await webServer("web1", 13), await webServer("web2", 14)];
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  await rig.settle(desiredOf([memberOf(one)]));
  const old = rig.text;
  const desired = desiredOf([one, two].map(memberOf));
  await rig.settle(desired);
  rig.write(old);
  await reloadedByOther(haproxy.place, (await haproxy.master()).worker);
  const began = performance.now();
  const done = await rig.settle(desired);
  print(`repaired in ${(performance.now() - began).toFixed()} ms: ${done.join("; ")}`);
  expect((await rig.observe()).servers.filter(({ state }) => state === "ready")).toHaveLength(2);
  expect(rig.text).toContain(two.address);
});

real("rejects steps that were planned for a previous HAProxy process", async () => {
  const [one, two] = [await webServer("web1", 15), await webServer("web2", 16)];
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  await rig.settle(desiredOf([memberOf(one)]));
  const desired = desiredOf([one, two].map(memberOf));
  await rig.put(await rig.render(desired));
  const { steps } = await rig.plan(desired);
  expect(steps).not.toEqual([]);
  await reloadedByOther(haproxy.place, (await haproxy.master()).worker);
  await expect(rig.proxy.perform(steps)).rejects.toThrow(
    /was started or reloaded by another program/,
  );
  await rig.settle(desired);
  expect((await rig.observe()).servers.filter(({ state }) => state === "ready")).toHaveLength(2);
});

real("reloads once after a manual edit outside the managed block", async () => {
  const web = await webServer("web1", 17);
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  const desired = desiredOf([memberOf(web)]);
  await rig.settle(desired);
  rig.write(
    rig.text.replace("\nbackend web\n", "\nbackend web\n    http-response set-header x-by hand\n"),
  );
  await withoutLoss(haproxy, async () => {
    expect(await rig.settle(desired)).toEqual([
      "reload: the file has changed by more than its servers since it was loaded",
    ]);
  });
  expect(await rig.settle(desired)).toEqual([]);
  const { host, port } = haproxy.target;
  expect((await fetch(`http://${host}:${port}/`)).headers.get("x-by")).toBe("hand");
});

real("does not reload because of non-UTF-8 comments", async () => {
  const web = await webServer("web1", 19);
  const haproxy = await running();
  const { config: file, folder } = haproxy.place;
  const rig = new Rig(haproxy.place);
  const desired = desiredOf([memberOf(web)]);
  await rig.settle(desired);
  writeFileSync(file, `# M\xfcller\n${rig.text}`, "latin1");
  await secondOfFileOver(haproxy.place);
  await reloadedByOther(haproxy.place, (await haproxy.master()).worker);
  const store = await ConfigStore.open({ file, directory: join(folder, "state"), backups: 1 });
  const text = (await store.read()) ?? "";
  expect(text).toContain("M\xfcller");
  expect(await rig.plan(desired, text)).toMatchObject({ steps: [], reload: undefined });
});

real("still observes the live servers when a marker is missing from the config", async () => {
  const web = await webServer("web1", 20);
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  const desired = desiredOf([memberOf(web)]);
  await rig.settle(desired);
  rig.write(rig.text.replaceAll(/^.*# gossipd end.*\n/gm, ""));
  await expect(rig.render(desired)).rejects.toThrow("# gossipd end web");
  const { servers } = await rig.observe();
  expect(servers.filter(({ state }) => state === "ready")).toMatchObject([{ node: "web1" }]);
});

real(
  "reports an error after the worker is killed and adopts the restarted HAProxy without changes",
  async () => {
    const web = await webServer("web1", 18);
    const haproxy = await running();
    const rig = new Rig(haproxy.place);
    const desired = desiredOf([memberOf(web)]);
    await rig.settle(desired);
    const { process: before } = await rig.observe();
    process.kill((await haproxy.master()).worker, "SIGKILL");
    await haproxy.child.ended;
    const gone = await rig.observe();
    expect(gone.error).toMatch(/runtime socket .*: (nobody listens|not there)/);
    await expect(rig.proxy.reload(desired, rig.text)).rejects.toThrow(
      /master socket .*: nobody listens/,
    );
    await secondOfFileOver(haproxy.place);
    await haproxy.run();
    const after = await rig.observe();
    expect(after.error).toBeUndefined();
    expect(after.process).not.toBe(before);
    expect(await rig.settle(desired)).toEqual([]);
  },
);

real("adopts a running HAProxy without a reload when saved state is available", async () => {
  const web = await webServer("web1", 19);
  const haproxy = await running();
  const desired = desiredOf([memberOf(web)]);
  const first = new Rig(haproxy.place);
  await first.settle(desired);
  expect(await new Rig(haproxy.place, first.config, first.notes).settle(desired)).toEqual([]);
  // Without saved state, the driver cannot tell what HAProxy loaded if the file is newer than the
  // process.
  const forgetful = new Rig(haproxy.place);
  expect(await forgetful.settle(desired)).toHaveLength(1);
  expect(forgetful.reloads).toBe(1);
  expect(await forgetful.settle(desired)).toEqual([]);
});

real("counts old workers until their last connection closes", async () => {
  const web = await webServer("web1", 20);
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  const bySystem = new Rig(
    haproxy.place,
    configFor(haproxy.place, { master_socket: undefined, pid_file: haproxy.place.pidFile }),
    rig.notes,
  );
  const desired = desiredOf([memberOf(web)]);
  await rig.settle(desired);
  const reports = [];
  for (let round = 1; round <= 3; round += 1) {
    reports.push((await holdRequests(haproxy.target, web)).report);
    await rig.proxy.reload(desired, rig.text);
    await eventually(
      `${round} old workers remain`,
      async () => (await rig.observe()).oldWorkers === round,
    );
    expect((await bySystem.observe()).oldWorkers).toBe(round);
  }
  await web.release();
  for (const { lost } of await Promise.all(reports)) expect(lost).toEqual([]);
  await eventually("all are gone", async () => (await rig.observe()).oldWorkers === 0);
  expect((await bySystem.observe()).oldWorkers).toBe(0);
});

real("reloads by signal without a master socket and detects success or failure", async () => {
  const [one, two] = [await webServer("web1", 21), await webServer("web2", 22)];
  const haproxy = await running();
  const { place } = haproxy;
  const config = configFor(place, {
    master_socket: undefined,
    pid_file: place.pidFile,
  });
  const rig = new Rig(place, config);
  const desired = desiredOf([one, two].map(memberOf));
  await rig.settle(desiredOf([memberOf(one)]));
  await withoutLoss(haproxy, async () => {
    const { worker } = await haproxy.master();
    const began = performance.now();
    await rig.proxy.reload(desired, rig.text);
    print(`seen ${(performance.now() - began).toFixed()} ms after the signal was asked for`);
    await eventually("the master is back with another worker", async () =>
      haproxy.master().then(
        (state) => state.worker !== worker,
        () => false,
      ),
    );
  });
  const bad = rig.text.replace(
    "frontend users\n",
    "frontend users\n    bind unix@/no/such/folder/x\n",
  );
  const good = rig.text;
  rig.write(bad);
  await expect(rig.proxy.reload(desired, bad)).rejects.toThrow(/goes on with the old one/);
  rig.write(good);
  await rig.proxy.reload(desired, good);
  await eventually("the master is back and well", async () =>
    haproxy.master().then(
      ({ failed }) => failed === 0,
      () => false,
    ),
  );
});

real("does not send the reload signal to a process that is not an HAProxy master", async () => {
  const web = await webServer("web1", 23);
  const haproxy = await running({ processes: "single" });
  const { place } = haproxy;
  const rig = new Rig(
    place,
    configFor(place, { master_socket: undefined, pid_file: place.pidFile }),
  );
  const desired = desiredOf([memberOf(web)]);
  await expect(rig.proxy.reload(desired, rig.text)).rejects.toThrow(
    `${place.pidFile} names process ${haproxy.child.pid}, which is no master with workers`,
  );
  writeFileSync(place.pidFile, `${web.child.pid}\n`);
  await expect(rig.proxy.reload(desired, rig.text)).rejects.toThrow(
    new RegExp(`names process ${web.child.pid}, which is no HAProxy but "`),
  );
  writeFileSync(place.pidFile, "all\n");
  await expect(rig.proxy.reload(desired, rig.text)).rejects.toThrow(/must hold one process id/);
  const bare = new Rig(place, configFor(place, { master_socket: undefined }));
  await expect(bare.proxy.reload(desired, rig.text)).rejects.toThrow(
    `HAProxy runs as process ${haproxy.child.pid}, which is no master with workers`,
  );
  expect(haproxy.child.isRunning && web.child.isRunning).toBe(true);
});

real.for([
  ["a master socket", (): object => ({})],
  [
    "a process id",
    (place: HaproxyPlace) => ({ master_socket: undefined, pid_file: place.pidFile }),
  ],
] as const)(
  "updates an HAProxy that has no runtime socket by reloading via %s",
  async ([, paths]) => {
    const [one, two] = [await webServer("web1", 24), await webServer("web2", 25)];
    const haproxy = await running();
    const { place } = haproxy;
    const text = recommendedConfig(place).replace(/^.*(stats socket|server-state-file).*\n/gm, "");
    const rig = new Rig(place, configFor(place, { ...paths(place) }));
    rig.write(text);
    await rig.settle(desiredOf([memberOf(one)]));
    expect(rig.text).toMatch(/server web1-[0-9a-f]{4} /);
    expect((await rig.observe()).error).toBeUndefined();
    const desired = desiredOf([one, two].map(memberOf));
    await withoutLoss(haproxy, async (load) => {
      await rig.settle(desired);
      await eventually("both serve", () => load.answered("web2") > 0);
    });
    expect(rig.steps).toBe(0);
    const count = rig.reloads;
    expect(await rig.settle(desired)).toEqual([]);
    expect(rig.reloads).toBe(count);
  },
);

real("waits for requests in flight on an old worker before a drain completes", async () => {
  const [one, two] = [await webServer("web1", 26), await webServer("web2", 27)];
  const haproxy = await running();
  const rig = new Rig(haproxy.place);
  const [first, second] = [one, two].map(memberOf);
  if (first === undefined || second === undefined) return;
  await rig.settle(desiredOf([first]));
  const held = await holdRequests(haproxy.target, one);
  const both = desiredOf([first, second]);
  await rig.settle(both);
  await rig.proxy.reload(both, rig.text);
  const releaseWhenAwaited = async (): Promise<void> => {
    await eventually("the drain waits", () => rig.waits.has("web/s01: 1 request under way"));
    await one.release();
  };
  await Promise.all([
    rig.settle(desiredOf([{ ...first, admission: "drain" }, second])),
    releaseWhenAwaited(),
  ]);
  // The drain has completed, so the server can be killed safely.
  await one.child.kill();
  const report = await held.report;
  expect(report.losses).toEqual({});
  expect(report.answered).toBe(1);
});

real(
  "in reload mode, applies every change through the config and corrects drift by reloading",
  async () => {
    const [one, two] = [await webServer("web1", 28), await webServer("web2", 29)];
    const haproxy = await running();
    const rig = new Rig(haproxy.place, configFor(haproxy.place, { mode: "reload" }));
    const [first, second] = [one, two].map(memberOf);
    if (first === undefined || second === undefined) return;
    await rig.settle(desiredOf([first]));
    await withoutLoss(haproxy, async (load) => {
      await rig.settle(desiredOf([first, second]));
      await eventually("both serve", () => load.answered("web2") > 0);
      await rig.settle(desiredOf([{ ...first, admission: "drain" }, second]));
      await one.child.kill();
      await load.more(50);
    });
    const states = async (): Promise<unknown> =>
      (await rig.observe()).servers.map(({ node, state }) => [node, state]);
    const desired = desiredOf([{ ...first, admission: "drain" }, second]);
    expect(await states()).toEqual([
      ["web1", "drain"],
      ["web2", "ready"],
    ]);
    const [, server] = await haproxy.servers();
    await haproxy.ask(`set server web/${server?.name} weight 3`);
    expect(await rig.settle(desired)).toEqual([
      expect.stringMatching(/reload: web\/web2-\w+ has the weight 3 in HAProxy, 100 in the file/),
    ]);
    expect(await rig.settle(desired)).toEqual([]);
    expect(rig.steps).toBe(0);
  },
);
