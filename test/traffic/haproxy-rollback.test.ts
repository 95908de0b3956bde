import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { eventually } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { print, running, webServer, withoutLoss } from "./haproxy-stage.js";
import { KeptByBalancer } from "./kept-by-balancer.js";
import type { HaproxyPlace } from "./support/haproxy.js";

const real = test.skipIf(missingPrograms("haproxy").length > 0);

/** Inserts a frontend line and saves the config by rename, as an editor does. */
function edit({ config }: HaproxyPlace, line: string): string {
  const text = readFileSync(config, "utf8").replace(
    "frontend users\n",
    `frontend users\n    ${line}\n`,
  );
  writeFileSync(`${config}.edited`, text);
  renameSync(`${config}.edited`, config);
  return text;
}

real(
  "keeps a manual edit that fails on reload, reports the error and loses no requests",
  async () => {
    const web = await webServer("web1", 11);
    const haproxy = await running();
    const { place } = haproxy;
    const kept = await KeptByBalancer.open({
      kind: "haproxy",
      config: place.config,
      master_socket: place.masterSocket,
      allow_bind_changes: true,
    });
    kept.tell([web]);
    await kept.inStep();
    await withoutLoss(haproxy, async () => {
      const line = "bind unix@/no/such/folder/x";
      edit(place, line);
      const says = /did not load .*haproxy\.cfg: /;
      await eventually("it has failed", () => says.test(kept.status.reason ?? ""), {
        last: () => kept.status,
      });
      const edited = readFileSync(place.config, "utf8");
      expect(edited).toContain(line);
      writeFileSync(place.config, edited.replace(line, "maxconn 500"));
      await eventually("it is loaded", () => kept.status.ok, { last: () => kept.status });
    });
    print(kept.status.last?.lastError ?? "");
    expect(kept.status).toMatchObject({ ok: true, reason: null });
    expect((await haproxy.master()).failed).toBe(0);
    expect(readFileSync(place.config, "utf8")).toContain(web.address);
  },
);

real("reports an invalid manual edit without loading it, and loads it once fixed", async () => {
  const web = await webServer("web1", 12);
  const haproxy = await running();
  const { place } = haproxy;
  const kept = await KeptByBalancer.open({
    kind: "haproxy",
    config: place.config,
    master_socket: place.masterSocket,
  });
  kept.tell([web]);
  await kept.inStep();
  const { worker } = await haproxy.master();
  await withoutLoss(haproxy, async () => {
    edit(place, "garbage here");
    print(await kept.fails("unknown keyword 'garbage'"));
    expect(await haproxy.master()).toMatchObject({ worker, failed: 0 });
    const mended = readFileSync(place.config, "utf8").replace("garbage here", "maxconn 500");
    writeFileSync(`${place.config}.edited`, mended);
    renameSync(`${place.config}.edited`, place.config);
    await eventually("it is loaded", () => kept.status.ok && kept.status.last?.way === "reload", {
      last: () => kept.status,
    });
  });
  expect((await haproxy.master()).worker).not.toBe(worker);
});
