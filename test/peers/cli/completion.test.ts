import { execFile } from "node:child_process";
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, runCli } from "../../support/agent/agents.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { freshIp, freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const run = promisify(execFile);
const support = join(import.meta.dirname, "../../support/cli");

type Shell = "bash" | "zsh" | "fish";

describe.for<Shell>(["bash", "zsh", "fish"])("%s completion", (shell) => {
  const missing = missingPrograms(shell).length > 0;
  let directory = "";
  const environment: Record<string, string> = {};

  beforeAll(async () => {
    if (missing) return;
    directory = createTempDir();
    const { stdout } = await runCli("gossipd", ["completion", shell]);
    writeFileSync(join(directory, "script"), stdout);
    mkdirSync(join(directory, "bin"));
    mkdirSync(join(directory, "files"));
    for (const name of ["one.json", "two.json"])
      writeFileSync(join(directory, "files", name), "{}");
    const program = join(directory, "bin/gossipd");
    writeFileSync(program, `#!/bin/sh\nexec "${process.execPath}" "${gossipdBin}" "$@"\n`);
    chmodSync(program, 0o755);
    // The scripts give the agent two seconds, which a loaded machine can spend on starting Node.js.
    writeFileSync(join(directory, "bin/timeout"), '#!/bin/sh\nshift\nexec "$@"\n', { mode: 0o755 });
    const path = `${join(directory, "bin")}:${process.env.PATH}`;
    // No agent listens at SERF_RPC_ADDR, so completions that query one must fail silently.
    Object.assign(environment, process.env, { HOME: directory, PATH: path, TERM: "xterm" });
    environment.SERF_RPC_ADDR = `${freshIp()}:7373`;
  });

  afterAll(() => {
    if (directory !== "") removeTempDir(directory);
  });

  /**
   * Returns the sorted completions at the end of `line`. `FILES` stands for a fixture directory.
   */
  async function complete(line: string, env: Record<string, string> = {}): Promise<string[]> {
    const files = join(directory, "files");
    const typed = line.replace("FILES", files);
    const [program, ...args] = completionCommand(shell, typed);
    const { stdout, stderr } = await run(program as string, args, {
      cwd: directory,
      env: { ...environment, ...env },
      timeout: 60_000,
    });
    expect(stderr).toBe("");
    return stdout
      .split("\n")
      .map((text) => text.replace(/\t.*/, ""))
      .filter((text) => text !== "")
      .map((text) => text.replace(`${files}/`, "").replace(/^-[a-z-]+=/, ""))
      .sort();
  }

  function completionCommand(kind: Shell, line: string): string[] {
    const script = join(directory, "script");
    switch (kind) {
      case "bash":
        return ["bash", "--norc", join(support, "complete.bash"), script, line];
      case "zsh":
        return ["zsh", "-f", join(support, "complete.zsh"), script, line, join(directory, "setup")];
      case "fish":
        return ["fish", "-N", "-c", 'source $argv[1]; complete -C "$argv[2]"', script, line];
    }
  }

  test.skipIf(missing).for<[line: string, expected: readonly string[]]>([
    ["gossipd mem", ["members"]],
    ["gossipd k", ["keygen", "keys"]],
    ["gossipd members -f", ["-format"]],
    ["gossipd members -format ", ["csv", "env", "hosts", "json", "template", "text"]],
    ["gossipd members -format=j", ["json"]],
    ["gossipd members -detailed -format t", ["template", "text"]],
    ["gossipd members -name x -st", ["-status"]],
    ["gossipd members -name ", []],
    ["gossipd why web1 -form", ["-format"]],
    ["gossipd agent -profile ", ["lan", "local", "wan"]],
    ["gossipd agent -replay -pro", ["-profile", "-protocol"]],
    ["gossipd agent -log-level=", ["debug", "err", "info", "trace", "warn"]],
    ["gossipd agent -config-file FILES/", ["one.json", "two.json"]],
    ["gossipd agent -tag a=b -node n -prof", ["-profile"]],
    ["gossipd config ", ["check", "show"]],
    ["gossipd config show -prof", ["-profile"]],
    ["gossipd config show -format ", ["json", "text"]],
    ["gossipd config check -profile w", ["wan"]],
    ["gossipd completion ", ["bash", "fish", "zsh"]],
    ["gossipd tags -set ", []],
    ["gossipd force-leave ", []],
    ["gossipd nonsense ", []],
  ])("completes '%s'", async ([line, expected]) => {
    expect(await complete(line)).toEqual(expected);
  });

  test.skipIf(missing)("completes member names from the agent", async () => {
    const ip = freshNet();
    const agent = await Agent.start({ kind: "gossipd", name: "web-1", ip: ip(1) });
    const peer = await Agent.start({ kind: "gossipd", name: "db 1", ip: ip(2) });
    try {
      await agent.cli(["join", ip(2)]);
      await eventually("both are members", async () => (await agent.members()).length === 2);
      // Names that would need quoting are omitted.
      expect(await complete("gossipd force-leave ", { SERF_RPC_ADDR: agent.rpc })).toEqual([
        "web-1",
      ]);
      for (const line of [
        "gossipd force-leave -prune we",
        "gossipd rtt w",
        "gossipd query -node=",
      ]) {
        expect(await complete(line, { SERF_RPC_ADDR: agent.rpc })).toEqual(["web-1"]);
      }
    } finally {
      await Promise.all([agent.end(), peer.end()]);
    }
  });
});
