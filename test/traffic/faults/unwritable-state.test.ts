import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect } from "vitest";
import { agentTest, waitForOutput } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { canMount, mountTmpfs, remount } from "../harness/mounts.ts";

const test = agentTest.skipIf(!canMount());

const faults = [
  {
    name: "full",
    inject: (disk: string) =>
      void spawnSync("dd", [
        "if=/dev/zero",
        `of=${disk}/filler`,
        "bs=1k",
        "oflag=append",
        "conv=notrunc",
      ]),
    repair: (disk: string) => rmSync(join(disk, "filler")),
  },
  {
    name: "read-only",
    inject: (disk: string) => remount(disk, "ro"),
    repair: (disk: string) => remount(disk, "rw"),
  },
];

function waitForText(path: string, text: string): Promise<unknown> {
  const read = (): string => (existsSync(path) ? readFileSync(path, "utf8") : "");
  return eventually(`${path} contains ${text}`, () => read().includes(text), { last: read });
}

/** Writes an `-lb` file for a proxy that fails to reload a member named `bad`, and returns its path. */
function writeLbFile(directory: string, disk: string, changes: object = {}): string {
  const balancer = {
    kind: "command",
    config: join(directory, "proxy.cfg"),
    reload: ["sh", "-c", `! grep -q bad ${directory}/proxy.cfg`],
    governor: { reload_gap: "0s" },
    pools: [{ members: "role=web", port: 80, probe: false }],
    ...changes,
  };
  const path = join(directory, "lb.json");
  writeFileSync(path, JSON.stringify({ state_dir: join(disk, "lb"), balancers: [balancer] }));
  return path;
}

const joinAsServer = ({ ip }: Agent): string[] => [`-join=${ip}`, "-tag=role=web"];

describe.for(faults)("with its state on a $name disk", ({ inject, repair }) => {
  test("an agent runs its handler pool, and saves the journal once it can", async ({
    directory,
    start,
  }) => {
    const disk = mountTmpfs(256);
    inject(disk);
    const flags = ["-handler-pool=role=web", "-event-handler=*=cat >>runs"];
    const lb = await start([...flags, `-handler-journal=${disk}/journal`], {
      name: "lb",
      cwd: directory,
    });
    await waitForOutput(lb, "keeping the state in memory");
    await waitForOutput(lb, "failed to write handler journal");
    await start(joinAsServer(lb), { name: "web1" });
    await waitForText(join(directory, "runs"), "web1");
    repair(disk);
    await lb.stop();
    await waitForText(join(disk, "journal"), "web1");
  });

  test("a balancer updates its proxy, reports its status and rolls back", async ({
    directory,
    start,
  }) => {
    const disk = mountTmpfs(256);
    const config = join(directory, "proxy.cfg");
    writeFileSync(config, "# gossipd begin\n# gossipd end\n");
    const flags = [`-lb=${writeLbFile(directory, disk, { line: "server %n" })}`];
    await (await start(flags, { name: "lb" })).stop();
    inject(disk);
    const lb = await start(flags, { name: "lb" });
    await waitForOutput(lb, "keeping the state in memory");
    await start(joinAsServer(lb), { name: "web1" });
    expect((await lb.cli(["wait", "-name=web1", "-lb-applied"])).code).toBe(0);
    expect(await lb.cli(["lb", "status"])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("web1"),
    });
    await start(joinAsServer(lb), { name: "bad" });
    await waitForOutput(lb, "sync failed");
    await eventually("the file is rolled back", () => {
      const text = readFileSync(config, "utf8");
      return text.includes("server web1") && !text.includes("bad");
    });
  });

  test("a template does not destroy the file that it replaces", async ({ directory, start }) => {
    const disk = mountTmpfs(256);
    inject(disk);
    const template = join(directory, "template");
    writeFileSync(template, "generated\n");
    writeFileSync(join(directory, "proxy.cfg"), "written by hand\n");
    const lb = await start([`-lb=${writeLbFile(directory, disk, { template })}`], { name: "lb" });
    await start(joinAsServer(lb), { name: "web1" });
    await waitForText(join(directory, "proxy.cfg"), "generated");
    expect(readFileSync(join(directory, ".proxy.cfg.edited"), "utf8")).toBe("written by hand\n");
  });

  test("a running balancer survives a reload, but a one-shot sync is refused", async ({
    directory,
    start,
  }) => {
    const disk = mountTmpfs(256);
    const config = join(directory, "proxy.cfg");
    writeFileSync(config, "# gossipd begin\n# gossipd end\n");
    const file = writeLbFile(directory, disk, { line: "server %n" });
    const lb = await start([`-lb=${file}`], { name: "lb" });
    await start(joinAsServer(lb), { name: "web1" });
    await waitForText(config, "server web1");
    await eventually("the disk is unwritable", () => {
      try {
        inject(disk);
        return true;
      } catch {
        // A file system cannot be made read-only while a file is being written.
        return false;
      }
    });
    writeLbFile(directory, disk, { line: "backend %n" });
    lb.signal("SIGHUP");
    await waitForText(config, "backend web1");
    const web = await start(joinAsServer(lb), { name: "web2" });
    await lb.stop();
    inject(disk);
    const { code, stderr, stdout } = await web.cli(["lb", "apply", `-lb=${file}`]);
    expect(code).not.toBe(0);
    expect(stdout + stderr).toContain("cannot use state directory");
  });
});
