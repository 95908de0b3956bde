import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { InProcessBalancer } from "../harness/in-process-balancer.ts";
import type { HaproxyLayout } from "../support/haproxy.ts";
import { expectNoLossDuring, print, startHaproxy, startWebServer } from "./helpers.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

/** Inserts a frontend line and saves the config by rename, as an editor does. */
function insertFrontendLine({ config }: HaproxyLayout, line: string): string {
  const text = readFileSync(config, "utf8").replace(
    "frontend users\n",
    `frontend users\n    ${line}\n`,
  );
  writeFileSync(`${config}.edited`, text);
  renameSync(`${config}.edited`, config);
  return text;
}

testWithHaproxy(
  "does not revert a manual edit that makes the reload fail, and reports the error without losing requests",
  async () => {
    const web = await startWebServer("web1", 11);
    const haproxy = await startHaproxy();
    const { layout } = haproxy;
    const balancer = await InProcessBalancer.open({
      kind: "haproxy",
      config: layout.config,
      master_socket: layout.masterSocket,
      allow_bind_changes: true,
    });
    balancer.setMembers([web]);
    await balancer.waitForSync();
    await expectNoLossDuring(haproxy, async () => {
      const line = "bind unix@/no/such/folder/x";
      insertFrontendLine(layout, line);
      const expectedError = /failed to load .*haproxy\.cfg: /;
      await eventually(
        "the reload has failed",
        () => expectedError.test(balancer.status.reason ?? ""),
        {
          last: () => balancer.status,
        },
      );
      const edited = readFileSync(layout.config, "utf8");
      expect(edited).toContain(line);
      writeFileSync(layout.config, edited.replace(line, "maxconn 500"));
      await eventually("the config is loaded", () => balancer.status.ok, {
        last: () => balancer.status,
      });
    });
    print(balancer.status.last?.lastError ?? "");
    expect(balancer.status).toMatchObject({ ok: true, reason: null });
    expect((await haproxy.master()).failed).toBe(0);
    expect(readFileSync(layout.config, "utf8")).toContain(web.address);
  },
);

testWithHaproxy(
  "reports an invalid manual edit without loading it, and loads it once fixed",
  async () => {
    const web = await startWebServer("web1", 12);
    const haproxy = await startHaproxy();
    const { layout } = haproxy;
    const balancer = await InProcessBalancer.open({
      kind: "haproxy",
      config: layout.config,
      master_socket: layout.masterSocket,
    });
    balancer.setMembers([web]);
    await balancer.waitForSync();
    const { worker } = await haproxy.master();
    await expectNoLossDuring(haproxy, async () => {
      insertFrontendLine(layout, "garbage here");
      print(await balancer.waitForFailure("unknown keyword 'garbage'"));
      expect(await haproxy.master()).toMatchObject({ worker, failed: 0 });
      const fixed = readFileSync(layout.config, "utf8").replace("garbage here", "maxconn 500");
      writeFileSync(`${layout.config}.edited`, fixed);
      renameSync(`${layout.config}.edited`, layout.config);
      await eventually(
        "the config is loaded",
        () => balancer.status.ok && balancer.status.last?.way === "reload",
        {
          last: () => balancer.status,
        },
      );
    });
    expect((await haproxy.master()).worker).not.toBe(worker);
  },
);
