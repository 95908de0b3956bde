import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { missingPrograms } from "../support/programs.js";
import { configFor, desiredOf, Rig } from "./haproxy-rig.js";
import { memberOf, running, webServer, withoutLoss } from "./haproxy-stage.js";
import { type HaproxyOptions, type HaproxyPlace, recommendedConfig } from "./support/haproxy.js";

const real = test.skipIf(missingPrograms("haproxy").length > 0);

/** Writes everything before the frontend section to base.cfg and returns the rest. */
function split(place: HaproxyPlace): string {
  const text = recommendedConfig(place);
  const at = text.indexOf("\nfrontend ");
  writeFileSync(join(place.folder, "base.cfg"), text.slice(0, at + 1));
  return text.slice(at + 1);
}

real.for<{ title: string } & Pick<HaproxyOptions, "start" | "text">>([
  {
    title: "a master that has a socket",
    start: ({ config, masterSocket }) => ({ args: ["-W", "-S", masterSocket, "-f", config] }),
  },
  {
    title: "a master that only a signal reaches",
    start: ({ config }) => ({ args: ["-W", "-db", "-f", config] }),
  },
  {
    title: "several files, and paths that are relative",
    text: split,
    start: ({ folder }) => ({
      args: ["-W", "-C", folder, "-S", "unix@own.sock", "-f", "base.cfg", "-f", "haproxy.cfg"],
    }),
  },
  {
    title: "a folder of files",
    text: split,
    start: ({ folder }) => ({ args: ["-W", "-f", folder] }),
  },
  {
    title: "variables of its own",
    text: (place) => recommendedConfig(place).replace("maxconn 2000", `maxconn "\${CONNECTIONS}"`),
    start: ({ config }) => ({ args: ["-W", "-f", config], env: { CONNECTIONS: "1999" } }),
  },
])(
  "discovers how to validate, update and reload an HAProxy started with $title",
  async (options) => {
    const [one, other] = [await webServer("web1", 11), await webServer("web2", 12)];
    const haproxy = await running(options);
    const rig = new Rig(haproxy.place, configFor(haproxy.place, { master_socket: undefined }));
    await rig.settle(desiredOf([memberOf(one)]));
    const before = await haproxy.ask("show info");
    await withoutLoss(haproxy, async () => {
      rig.write(rig.text.replace("balance roundrobin", "balance leastconn"));
      const done = await rig.settle(desiredOf([memberOf(one), memberOf(other)]));
      expect(done.join()).toMatch(/reload: the file has changed/);
    });
    expect(/^Pid: \d+/m.exec(await haproxy.ask("show info"))).not.toEqual(
      /^Pid: \d+/m.exec(before),
    );
  },
);
