import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { tempDir } from "../../../support/temp-dir.ts";

async function runTestCommand(...args: string[]) {
  const terminal = new FakeTerminal({ PATH: process.env.PATH });
  const code = await runCommandLine(["handlers", "test", "-format=json", ...args], terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

async function showInput(...args: string[]) {
  const { stdout, stderr } = await runTestCommand("-show", ...args, "true");
  const { environment, stdin } = JSON.parse(stdout);
  return { pool: environment.SERF_POOL_SERVERS, names: stdin.match(/^\w+/gm) ?? [], stderr };
}

describe("handlers test -handler-pool", () => {
  const [web1, web2] = ["web1\t192.0.2.1\t8080\tweb", "web2\t192.0.2.2\t8080\tweb"];

  test.for([
    { selector: "", event: "member-join", pool: undefined, names: ["web1", "web2"] },
    {
      selector: "role=web",
      event: "member-join",
      pool: `${web1}\n${web2}`,
      names: ["web1", "web2"],
    },
    { selector: "zone=b", event: "member-update", pool: web2, names: ["web2"] },
    { selector: "role=web", event: "member-leave", pool: web1, names: ["web2"] },
    { selector: "zone=b", event: "member-failed", pool: "", names: ["web2"] },
    { selector: "role=db", event: "state", pool: "", names: [] },
    { selector: "zone=b", event: "user:deploy", pool: web2, names: [] },
  ])("builds the input of $event for $selector", async ({ selector, event, ...expected }) => {
    const input = await showInput(`-handler-pool=${selector}`, `-event=${event}`);
    expect(input).toEqual({ ...expected, stderr: "" });
  });

  test("applies the agent's rules to the members of a file", async () => {
    const file = join(tempDir(), "members.json");
    const members = [
      { name: "a", ip: "10.0.0.1", tags: { role: "web", lb_addr: "10.1.0.1" } },
      { name: "b", ip: "10.0.0.2", tags: { role: "web", state: "draining" } },
      { name: "c", ip: "10.0.0.3", tags: { role: "web" }, status: "left" },
      { name: "d", ip: "10.0.0.4", tags: { role: "web", port: "http" } },
      { name: "e", ip: "10.0.0.5", tags: { role: "db" } },
    ];
    writeFileSync(file, JSON.stringify(members));
    const flags = ["-handler-pool=role=web", `-members=${file}`];
    const common = {
      pool: "a\t10.1.0.1\t\tweb",
      stderr: expect.stringContaining("rejects d: tag port"),
    };
    expect(await showInput(...flags)).toEqual({ ...common, names: ["a"] });
    expect(await showInput(...flags, "-event=member-leave")).toEqual({
      ...common,
      names: ["b", "c"],
    });
  });

  test.for([
    { flags: ["-handler-pool=role=db"], error: 'no ready member matches "role=db"' },
    { flags: ["-handler-pool=role=a|b"], error: "invalid selector" },
    { flags: ["-handler-pool=*", "-event=member-reap"], error: "never delivered" },
  ])("rejects $flags", async ({ flags, error }) => {
    const { code, stdout, stderr } = await runTestCommand(...flags, "true");
    expect([code, stdout + stderr]).toEqual([1, expect.stringContaining(error)]);
  });

  test.for([
    { selector: "role=web", script: 'printf %s "$SERF_POOL_SERVERS"', ids: [] },
    // The pool rejects a hostile port, and this selector does not match a hostile role.
    { selector: "role=web", script: "echo $SERF_POOL_SERVERS", ids: [] },
    { selector: "*", script: "echo $SERF_POOL_SERVERS", ids: ["value-globbed", "value-split"] },
    { selector: "role=web", script: "echo $(cat)", ids: ["value-globbed", "value-split"] },
    { selector: "role=web", script: "read -r line", ids: ["stdin-unread"] },
  ])("reports $ids for $script with $selector", async ({ selector, script, ids }) => {
    const cwd = vi.spyOn(process, "cwd").mockReturnValue(tempDir());
    onTestFinished(() => cwd.mockRestore());
    const { warnings } = JSON.parse(
      (await runTestCommand(`-handler-pool=${selector}`, script)).stdout,
    );
    // A loaded machine can make any script slow.
    expect(warnings.map(({ id }) => id).filter((id) => id !== "slow")).toEqual(ids);
  });
});
