import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { getInfoField } from "../../src/lb/haproxy/answers.js";
import { estimateFileDescriptors } from "../../src/lb/haproxy/check.js";
import { ParsedConfig } from "../../src/lb/haproxy/config-text.js";
import { missingPrograms } from "../support/programs.js";
import { configFor, desiredOf, Rig } from "./haproxy-rig.js";
import { memberOf, print, running, webServer, withoutLoss } from "./haproxy-stage.js";
import type { HaproxyPlace } from "./support/haproxy.js";

const real = test.skipIf(missingPrograms("haproxy").length > 0);

real.for<{
  title: string;
  text?: (place: HaproxyPlace) => string;
  config?: Readonly<Record<string, unknown>>;
  break: (text: string, place: HaproxyPlace) => string;
  says: RegExp;
}>([
  {
    title: "a directive that does not exist",
    break: (text) => text.replace("\nbackend web\n", "\nbackend web\n    garbage here\n"),
    says: /refuses .*haproxy\.cfg \(status 1\): parsing \[.*haproxy\.cfg:\d+\] : unknown keyword 'garbage'/,
  },
  {
    title: "two servers of one name",
    break: (text) =>
      text.replace(
        "    # gossipd begin web\n",
        "    server twin 127.0.0.1:9\n    server twin 127.0.0.1:9\n    # gossipd begin web\n",
      ),
    says: /same name|twin/,
  },
  {
    title: "a host that does not exist",
    break: (text) =>
      text.replace("\nbackend web\n", "\nbackend web\n    server a nowhere.invalid:80\n"),
    says: /nowhere\.invalid/,
  },
  {
    title: "a bind line unasked",
    break: (text) => text.replace("frontend users\n", "frontend users\n    bind 127.0.0.1:1\n"),
    says: /"bind 127\.0\.0\.1:1" is new: bind lines are not changed unless "allow_bind_changes"/,
  },
  {
    title: "more connections than file descriptors",
    break: (text) => text.replace(/maxconn \d+/, "maxconn 600000000"),
    says: /needs about \d+ file descriptors .*, and HAProxy may have \d+/,
  },
  {
    title: "no checker",
    config: { binary: "/no/such/haproxy" },
    break: (text) => text.replace("\nbackend web\n", "\nbackend web\n    option httplog\n"),
    says: /there is no program \/no\/such\/haproxy/,
  },
  {
    title: "a checker that hangs",
    config: { binary: "HANGS", check_timeout: "300ms" },
    break: (text) => text.replace("\nbackend web\n", "\nbackend web\n    option httplog\n"),
    says: /did not end within 300 ms/,
  },
])("rejects $title without losing requests", async ({ break: damage, config = {}, says }) => {
  const web = await webServer("web1", 51);
  const haproxy = await running();
  const { place } = haproxy;
  const hanging = join(place.folder, "hangs");
  writeFileSync(hanging, "#!/bin/sh\nexec sleep 600\n", { mode: 0o755 });
  const own = JSON.parse(JSON.stringify(config).replace("HANGS", hanging));
  const rig = new Rig(place);
  const desired = desiredOf([memberOf(web)]);
  await rig.settle(desired);
  const before = rig.text;
  const worker = (await haproxy.master()).worker;
  const faulty = new Rig(place, configFor(place, own), rig.notes);
  await faulty.observe();
  await withoutLoss(haproxy, async () => {
    await expect(faulty.put(damage(before, place))).rejects.toThrow(says);
  });
  expect(rig.text).toBe(before);
  expect(await haproxy.master()).toMatchObject({ worker, failed: 0 });
});

real("rejects a bind address that is in use even with allow_bind_changes", async () => {
  const web = await webServer("web1", 61);
  const haproxy = await running();
  const { place } = haproxy;
  const rig = new Rig(place, configFor(place, { allow_bind_changes: true }));
  const desired = desiredOf([memberOf(web)]);
  await rig.settle(desired);
  const before = rig.text;
  const bind = `    bind ${web.address}\n`;
  const text = before.replace("frontend users\n", `frontend users\n${bind}`);
  const reason = `cannot listen on ${web.address}: another program has it`;
  await withoutLoss(haproxy, async () => {
    await expect(rig.put(text)).rejects.toThrow(reason);
    // The reload is also rejected if an operator has already written the change to disk.
    rig.write(text);
    expect((await rig.plan(desired)).reload).toMatch(/the file has changed/);
    await expect(rig.proxy.reload(desired, text)).rejects.toThrow(reason);
  });
  expect((await haproxy.master()).failed).toBe(0);
  // The config loads once the conflict is gone. The port is free because this test owns the address
  // and its web server listens above 20,000.
  const port = 8_081;
  const free = text.replace(bind, `    bind ${web.ip}:${port}\n`);
  await withoutLoss(haproxy, async () => {
    rig.write(free);
    expect(await rig.settle(desired)).toHaveLength(1);
  });
  const answer = await fetch(`http://${web.ip}:${port}/`);
  expect(await answer.text()).toBe("web1\n");
});

real(
  "reports a failure that only the reload reveals and recovers with the next valid config",
  async () => {
    const web = await webServer("web1", 71);
    const haproxy = await running();
    const rig = new Rig(haproxy.place);
    const desired = desiredOf([memberOf(web)]);
    await rig.settle(desired);
    const good = rig.text;
    const { worker } = await haproxy.master();
    // Validation passes because it does not bind, and our trial bind cannot detect that the socket's
    // directory is missing.
    const bad = good.replace(
      "frontend users\n",
      "frontend users\n    bind unix@/no/such/folder/x\n",
    );
    await withoutLoss(haproxy, async () => {
      rig.write(bad);
      await expect(rig.proxy.reload(desired, bad)).rejects.toThrow(
        new RegExp(
          `^HAProxy did not load .*haproxy\\.cfg: process ${worker} goes on with the old one \\(1 failed in a row\\), and if it ended now, so would the master`,
        ),
      );
      expect(await haproxy.master()).toMatchObject({ worker, failed: 1 });
      // Even a freshly started agent must not leave HAProxy in this state.
      const started = new Rig(haproxy.place, configFor(haproxy.place), rig.notes);
      started.write(good);
      expect((await started.plan(desired)).reload).toMatch(/the last reload failed \(1 in a row\)/);
      expect(await started.settle(desired)).toHaveLength(1);
      expect(await haproxy.master()).toMatchObject({ failed: 0 });
    });
    expect(existsSync(haproxy.place.stateFile)).toBe(false);
  },
);

real("estimates the file descriptor limit to within 20 of what HAProxy uses", async () => {
  const haproxy = await running();
  const info = () => haproxy.ask("show info");
  const rig = new Rig(haproxy.place);
  const desired = desiredOf([]);
  await rig.settle(desired);
  const before = rig.text;
  const text = before
    .replace("maxconn 2000", "maxconn 3000")
    .replace("frontend users\n", `frontend users\n    bind ${haproxy.place.folder}/more.sock\n`)
    .replace(
      "\nbackend web\n",
      "\nbackend web\n    server a 127.0.0.1:9\n    server b 127.0.0.1:9\n",
    );
  const needed = estimateFileDescriptors(
    await info(),
    new ParsedConfig(before),
    new ParsedConfig(text),
  );
  rig.write(text);
  await rig.settle(desired);
  const used = Number(getInfoField(await info(), "Ulimit-n"));
  print(`file descriptors: ${needed} foreseen, ${used} needed`);
  expect(Math.abs((needed ?? 0) - used)).toBeLessThan(20);
});
