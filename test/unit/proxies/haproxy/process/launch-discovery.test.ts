import { spawn } from "node:child_process";
import { once } from "node:events";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import {
  findHaproxyLaunchInfo,
  selectVariables,
} from "../../../../../src/proxies/haproxy/process/launch-discovery.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

/** Spawns an idle process that looks like HAProxy started with `args`. */
async function spawnFakeHaproxy(directory: string, ...args: readonly string[]): Promise<number> {
  const child = spawn(join(directory, "haproxy"), [join(directory, "wait"), ...args], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  onTestFinished(() => void child.stdin.end());
  await once(child.stdout, "data");
  return child.pid ?? 0;
}

test("finds the HAProxy process that uses a config file and ignores a haproxy -c process", async () => {
  const directory = tempDir();
  symlinkSync("/bin/sh", join(directory, "haproxy"));
  writeFileSync(join(directory, "wait"), "echo ready; read end\n");
  const file = join(directory, "some.cfg");
  writeFileSync(file, "");
  await spawnFakeHaproxy(directory, "-c", "-f", file);
  expect((await findHaproxyLaunchInfo(file)).process).toBeUndefined();
  const pid = await spawnFakeHaproxy(directory, "-W", "-S", "/run/some.sock,mode,600", "-f", file);
  expect(await findHaproxyLaunchInfo(file)).toMatchObject({
    process: { pid },
    masterSocket: "/run/some.sock",
  });
});

test("keeps only those variables of an untrusted environment that the config uses as plain values", () => {
  const variables = { PORT: "80", SITE: "a", SCRIPT: "/x.lua", LD_PRELOAD: "/x.so", UNUSED: "1" };
  const config = 'lua-load "$SCRIPT"\n.if defined(SITE)\nbind ":$PORT" # $LD_PRELOAD\n.endif\n';
  const runAs = { uid: 99, gid: 99, groups: [] };
  expect(selectVariables({ variables, runAs, hasUntrustedVariables: true }, [config])).toEqual({
    PORT: "80",
    SITE: "a",
  });
});
