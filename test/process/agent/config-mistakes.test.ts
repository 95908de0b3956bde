import { readdirSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { defaultSettings } from "../../../src/agent/config/merge.ts";
import { loadInitialTagsAndKeyring } from "../../../src/agent/disk/agent-files.ts";
import {
  resolveAdvertiseFlag,
  resolveBindAddress,
} from "../../../src/agent/net/sockets/addresses.ts";
import { formatAddress, parseIp } from "../../../src/base/cluster/address.ts";
import { OperatorError } from "../../../src/base/errors.ts";
import { runCommandLine } from "../../../src/cli/main.ts";
import { renderMembersTemplate } from "../../../src/cli/members/formats.ts";
import { readRegularFileAsync } from "../../../src/system/files/read-text.ts";
import { agentTest, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { FakeTerminal } from "../../support/cli/fake-terminal.ts";
import { tempDir } from "../../support/temp-dir.ts";

async function run(...args: string[]): Promise<{ code: number; output: string }> {
  const terminal = new FakeTerminal({});
  const code = await runCommandLine(args, terminal);
  return { code, output: terminal.stdout + terminal.stderr };
}

agentTest(
  "warnings appear in config check, at start-up, on reload and in doctor",
  async ({ directory, start }) => {
    const file = join(directory, "agent.json");
    writeFileSync(file, '{"tags": {"a": "1", "a": "2"}}');
    const flags = [`-config-file=${file}`, "-tag=role=web,port=80", "-log-level=err"];
    const check = await run("config", "check", "-bind=127.0.0.1", ...flags);
    expect(check).toEqual({ code: 0, output: expect.not.stringContaining("is valid") });
    const agent = await start(flags);
    const runDoctor = async () => (await run("doctor", `-rpc-addr=${agent.rpc}`)).output;
    for (const output of [check.output, agent.output, await runDoctor()]) {
      expect(output).toContain('duplicate key "a"');
      expect(output).toContain('sets the single tag "role"');
    }

    writeFileSync(file, `{"log_level": ${"[".repeat(20_000)}${"]".repeat(20_000)}}`);
    agent.signal("SIGHUP");
    await waitForOutput(agent, "nested more than 100 levels deep");

    writeFileSync(file, '{"tags": {"b": "1", "b": "2"}}');
    agent.signal("SIGHUP");
    await waitForOutput(agent, 'duplicate key "b"');
    const afterReload = await runDoctor();
    expect(afterReload).toContain('duplicate key "b"');
    expect(afterReload).not.toContain('duplicate key "a"');

    const tags = await run("tags", `-rpc-addr=${agent.rpc}`, "-set=role=web,b=2");
    expect(tags.code).toBe(0);
    expect(tags.output.match(/^Warning: .*/gm)).toEqual([expect.stringContaining("repeat -set")]);
  },
);

agentTest("doctor reports the size of oversized configuration files", async ({ start }) => {
  const agent = await start([]);
  const file = join(tempDir({ large: "" }), "large");
  truncateSync(file, 3 * 2 ** 30);
  for (const flag of ["-proxy-config", "-keepalived"]) {
    const { output } = await run("doctor", `-rpc-addr=${agent.rpc}`, flag, file);
    expect(output).toContain(`${file}: file is larger than 16 MiB`);
  }
  await expect(readRegularFileAsync(file)).rejects.toThrow("larger than 16 MiB");
  await expect(readRegularFileAsync("/dev/zero")).rejects.toThrow("not a regular file");
});

test("a members template is rejected if it has too many tags or is nested too deeply", async () => {
  const nest = (depth: number) => "{% if true %}".repeat(depth) + "{% endif %}".repeat(depth);
  await expect(renderMembersTemplate([], nest(5_001))).rejects.toThrow("more than 10000 Liquid");
  await expect(renderMembersTemplate([], nest(5_000))).rejects.toBeInstanceOf(OperatorError);
});

test("-bind and -advertise accept an IPv6 address without brackets", async () => {
  const { address } = await resolveBindAddress({ bind: "::1", interface: "" });
  expect(formatAddress(address)).toBe("[::1]:7946");
  expect(await resolveAdvertiseFlag("fd00::1")).toEqual({ ip: parseIp("fd00::1") });
});

test("start-up deletes only the temporary files of the keyring, next to the target of a link", () => {
  const keys = JSON.stringify([Buffer.alloc(16).toString("base64")]);
  const kept = ["keys.json", "keys.json.old.tmp", "other.json.12.tmp"];
  const names = [...kept, "keys.json.12.tmp", "keys.json.345.tmp"];
  const directory = tempDir(Object.fromEntries(names.map((name) => [name, keys])));
  const keyringFile = join(tempDir(), "link");
  symlinkSync(join(directory, "keys.json"), keyringFile);
  loadInitialTagsAndKeyring({ ...defaultSettings, keyringFile });
  expect(readdirSync(directory).sort()).toEqual(kept);
});
