import { execFileSync } from "node:child_process";
import {
  closeSync,
  constants,
  existsSync,
  openSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { runTest } from "../../support/agent/run-fixture.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

function writeConfig(directory: string, config: object): string {
  const path = join(directory, "agent.json");
  writeFileSync(path, JSON.stringify(config));
  return `-config-file=${path}`;
}

runTest(
  "applies the changes, names those that need a restart, and sends no signal",
  async ({ directory, expect, script }) => {
    const app = script("trap 'touch signalled' HUP; echo trapped; while :; do sleep 0.1; done", {
      flags: [writeConfig(directory, {})],
      cwd: directory,
    });
    await app.waitForOutput("trapped\n");
    writeConfig(directory, { tags: { version: "2" }, reconnect_interval: "7s" });
    expect(await app.cli("reload")).toEqual({
      code: 0,
      stdout: "Configuration reloaded\n",
      stderr: "Warning: restart the agent to apply the changes to reconnect_interval.\n",
    });
    expect((await app.cli("members")).stdout).toContain("version=2");
    expect(existsSync(join(directory, "signalled"))).toBe(false);
  },
);

test("applies no part of an invalid configuration", async ({ directory, expect, start }) => {
  const agent = await start(["-log-level=", writeConfig(directory, { tags: { version: "1" } })]);
  // Only opening the load balancer reveals that its state directory is below a file.
  const unusable = {
    state_dir: "agent.json/state",
    balancers: [
      {
        name: "edge",
        kind: "command",
        config: "list",
        line: "%a",
        reload: ["true"],
        pools: [{ name: "web", members: "role=web", port: 80 }],
      },
    ],
  };
  for (const [mistake, error] of [
    [{ log_level: "loud" }, /log level/i],
    [{ load_balancer: unusable }, /cannot use state directory/],
  ] as const) {
    writeConfig(directory, { tags: { version: "2" }, ...mistake });
    const { code, stdout } = await agent.cli(["reload"]);
    expect(stdout).toMatch(error);
    expect(stdout).toContain("keeps its previous configuration");
    expect(code).toBe(1);
    expect((await agent.members())[0]?.tags).toEqual({ version: "1" });
  }
});

test("fails if the new tags do not fit beside those set at runtime", async ({
  directory,
  expect,
  start,
}) => {
  const agent = await start([writeConfig(directory, {})]);
  await agent.cli(["tags", `-set=a=${"x".repeat(300)}`]);
  writeConfig(directory, { tags: { b: "x".repeat(300) } });
  expect(await agent.cli(["reload"])).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(
      /tags exceeds limit.*\nThe agent keeps its previous configuration/,
    ),
  });
});

test("prints each warning of config check once, and succeeds", async ({
  directory,
  expect,
  start,
}) => {
  const tagsFile = join(directory, "tags");
  const flag = writeConfig(directory, { tags_file: tagsFile });
  const agent = await start([flag]);
  writeFileSync(join(directory, "plain.sh"), "#!/bin/sh\n", { mode: 0o644 });
  writeFileSync(tagsFile, "{} {}");
  const handlers = ["plain.sh", "missing.sh"].map((name) => `user=${join(directory, name)}`);
  writeConfig(directory, { tags_file: tagsFile, event_handlers: handlers, retry_interval: "1ms" });
  const check = await runCli("gossipd", ["config", "check", "-bind=127.0.0.1", flag]);
  const expected = check.stdout.match(/^Warning: .*/gm);
  expect(expected).toHaveLength(4);
  const { code, stderr } = await agent.cli(["reload"]);
  expect(stderr.match(/^Warning: (?!restart).*/gm)).toEqual(expected);
  expect(code).toBe(0);
});

const [oldKey, newKey, thirdKey] = [1, 2, 3].map((byte) =>
  Buffer.alloc(16, byte).toString("base64"),
);
const reloaded = { code: 0, stdout: "Configuration reloaded\n", stderr: "" };

function writeKeyring(directory: string, keys: readonly unknown[]): string {
  const path = join(directory, "keyring");
  writeFileSync(path, JSON.stringify(keys), { mode: 0o600 });
  return path;
}

test("names a keyring file whose keys differ, and keeps the keys in use", async ({
  directory,
  expect,
  start,
}) => {
  const path = writeKeyring(directory, [oldKey, newKey, thirdKey]);
  const agent = await start([`-keyring-file=${path}`]);
  for (const keys of [[newKey, oldKey, thirdKey], [oldKey, newKey], [newKey]]) {
    writeKeyring(directory, keys);
    const result = await agent.cli(["reload"]);
    expect(result).toEqual({ ...reloaded, stderr: expect.stringContaining(`${path}: the keys`) });
    for (const key of keys) expect(result.stderr).not.toContain(key);
  }
  expect((await agent.cli(["keys", "-list"])).stdout).toContain(oldKey);
  writeKeyring(directory, [oldKey, thirdKey, newKey, newKey]);
  expect(await agent.cli(["reload"])).toEqual(reloaded);
});

test("names a tags file whose tags differ, and keeps the tags in use", async ({
  directory,
  expect,
  start,
}) => {
  const path = join(directory, "tags");
  writeFileSync(path, '{"a": "1", "b": "1", "c": "1"}');
  const agent = await start([`-tags-file=${path}`]);
  const warning = (names: string) =>
    `${path}: the tags in this file differ from those in use (${names})`;
  writeFileSync(path, '{"a": "1", "b": "2", "d": "1"}');
  expect(await agent.cli(["reload"])).toEqual({
    ...reloaded,
    stderr: expect.stringContaining(warning("b, c, d")),
  });
  rmSync(path);
  expect((await agent.cli(["reload"])).stderr).toContain(warning("a, b, c"));
  expect((await agent.members())[0]?.tags).toEqual({ a: "1", b: "1", c: "1" });
});

runTest(
  "says nothing about files that the agent has written, or about the application's state",
  async ({ directory, expect, script }) => {
    const tagsFile = join(directory, "tags");
    writeFileSync(tagsFile, '{"state": "ready"}');
    const app = script("echo started; exec sleep 100", {
      flags: [`-tags-file=${tagsFile}`, `-keyring-file=${writeKeyring(directory, [oldKey])}`],
    });
    await app.waitForOutput("started\n");
    expect(await app.cli("reload")).toEqual(reloaded);
    for (const command of [
      ["tags", "-set=zone=a"],
      ["keys", `-install=${newKey}`],
      ["keys", `-use=${newKey}`],
      ["maint"],
    ]) {
      expect((await app.cli(...command)).code).toBe(0);
      expect(await app.cli("reload")).toEqual(reloaded);
    }
  },
);

test("names an encrypt_key that a rotation has replaced", async ({ expect, start }) => {
  const agent = await start([`-encrypt=${oldKey}`]);
  await agent.cli(["keys", `-install=${newKey}`]);
  expect(await agent.cli(["reload"])).toEqual(reloaded);
  await agent.cli(["keys", `-use=${newKey}`]);
  expect((await agent.cli(["reload"])).stderr).toContain(
    "encrypt_key (flag -encrypt) is not the key in use",
  );
});

test("names only the setting if keyring_file refers to another file", async ({
  directory,
  expect,
  start,
}) => {
  const agent = await start([
    writeConfig(directory, { keyring_file: writeKeyring(directory, [oldKey]) }),
  ]);
  const moved = join(directory, "moved");
  renameSync(writeKeyring(directory, [newKey]), moved);
  writeConfig(directory, { keyring_file: moved });
  expect((await agent.cli(["reload"])).stderr).toBe(
    "Warning: restart the agent to apply the changes to keyring_file.\n",
  );
});

test("logs a changed or invalid keyring file on SIGHUP, and does not read a pipe", async ({
  directory,
  start,
}) => {
  const path = writeKeyring(directory, [oldKey]);
  const agent = await start(["-log-level=info", `-keyring-file=${path}`]);
  const reloadUntil = async (text: string): Promise<void> => {
    agent.signal("SIGHUP");
    await eventually(text, () => agent.output.includes(text), { last: () => agent.output });
  };
  writeKeyring(directory, [newKey]);
  await reloadUntil(`${path}: the keys in this file differ`);
  writeKeyring(directory, []);
  await reloadUntil(`${path}: the agent cannot restart until this file is corrected`);
  rmSync(path);
  execFileSync("mkfifo", [path]);
  await reloadUntil("configuration is unchanged");
});

test.for([
  ["keyring-file", JSON.stringify([newKey])],
  ["tags-file", '{"role":"web"}'],
  ["config-file", '{"tags":{"role":"web"}}'],
])(
  "reuses what a named pipe supplied as -%s",
  async ([flag, text], { directory, expect, start }) => {
    const path = join(directory, "pipe");
    execFileSync("mkfifo", [path]);
    const [agent] = await Promise.all([start([`-${flag}=${path}`]), writeFile(path, text)]);
    const before = await agent.cli(["members"]);
    expect(await agent.cli(["reload"])).toEqual({
      code: 0,
      stdout: "Configuration reloaded\n",
      stderr: `Warning: ${path} is a pipe with no new data, so the reload uses its earlier contents.\n`,
    });
    expect(await agent.cli(["members"])).toEqual(before);
  },
);

test("applies a configuration that was written to its pipe again", async ({
  directory,
  expect,
  onTestFinished,
  start,
}) => {
  const path = join(directory, "pipe");
  execFileSync("mkfifo", [path]);
  const [agent] = await Promise.all([start([`-config-file=${path}`]), writeFile(path, "{}")]);
  // An idle reader keeps the data in the pipe, so that the write is complete before the reload.
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  onTestFinished(() => closeSync(reader));
  writeFileSync(path, '{"tags":{"role":"api"}}');
  expect(await agent.cli(["reload"])).toMatchObject({ code: 0, stderr: "" });
  expect((await agent.cli(["members"])).stdout).toContain("role=api");
});

test("refuses a named pipe that it has not read at start-up", async ({
  directory,
  expect,
  start,
}) => {
  const agent = await start([writeConfig(directory, {})]);
  const path = join(directory, "pipe");
  execFileSync("mkfifo", [path]);
  writeConfig(directory, { keyring_file: path });
  expect(await agent.cli(["reload"])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("restart the agent to read a new pipe"),
  });
});

runTest("requires the RPC token", async ({ expect, script }) => {
  const app = script("echo started; exec sleep 100", { env: { GOSSIPD_RPC_AUTH: "secret" } });
  await app.waitForOutput("started\n");
  expect((await app.cli("reload")).code).toBe(1);
  expect(app.stdout + app.stderr).not.toContain("Reloading");
  expect((await app.cli("reload", "-rpc-auth=secret")).code).toBe(0);
});

agentTest("is refused by an embedded agent", async ({ expect }) => {
  const rpcAddr = `${freshIp()}:7373`;
  await startEmbeddedAgent({ rpcAddr });
  expect(await runCli("gossipd", ["reload", `-rpc-addr=${rpcAddr}`])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("the agent is embedded in another program"),
  });
});
