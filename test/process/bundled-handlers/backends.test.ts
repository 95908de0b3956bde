import { describe, expect, test } from "vitest";
import { Sandbox, shells } from "../../support/handlers/handler-sandbox.ts";
import {
  hostileMembers,
  membersWithHostileTags,
  unrelatedMembers,
} from "../../support/handlers/hostile-members.ts";

describe.for(shells)("backends.sh in $name", (shell) => {
  test("lists the alive members with the role, sorted by name", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers([
      { name: "web2", ip: "10.0.0.2", tags: { port: "8080", role: "web", zone: "x" } },
      { name: "db1", ip: "10.0.0.3", tags: { role: "db" } },
      { name: "web1", ip: "10.0.0.1", tags: { role: "web" } },
      { name: "web3", ip: "10.0.0.4", status: "failed" },
      { name: "web4", ip: "10.0.0.5", status: "left" },
      { name: "web5", ip: "10.0.0.6", status: "leaving" },
      { name: "web6", ip: "10.0.0.7", status: "none" },
      { name: "6.web_X-1", ip: "[2001:db8::5]", tags: { port: "65535", role: "web" } },
    ]);
    const { status, stdout, stderr } = await sandbox.run("backends.sh");
    expect(stdout.split("\n")).toEqual([
      "6.web_X-1 [2001:db8::5] 65535",
      "web1 10.0.0.1 80",
      "web2 10.0.0.2 8080",
      "",
    ]);
    expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
    expect(sandbox.read("asked")).toBe("members -format=json\n");
  });

  test("omits members whose state tag is not ready, and exits with 3 if the only member is still starting", async () => {
    const sandbox = new Sandbox(shell);
    const member = (name: string, state: string) => ({ name, tags: { role: "web", state } });
    const notReady = [member("a", "draining"), member("b", "maint"), member("c", "whatever")];
    sandbox.setMembers([...notReady, member("d", "ready"), member("e", "")]);
    expect((await sandbox.run("backends.sh")).stdout).toBe("d 10.0.0.1 80\ne 10.0.0.1 80\n");
    sandbox.setMembers(notReady);
    expect(await sandbox.run("backends.sh")).toEqual({ status: 0, stdout: "", stderr: "" });
    // The only member is still starting, so the current list must be kept.
    sandbox.setMembers([member("a", "starting")]);
    expect(await sandbox.run("backends.sh")).toEqual({ status: 3, stdout: "", stderr: "" });
  });

  test("lists the servers of the handler pool instead of the alive members", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers([{ name: "silent" }]);
    const pool = { SERF_POOL_SERVERS: "a\t10.0.0.2\t\tapi\nb\t2001:db8::5\t81\tweb" };
    const run = (environment = {}) => sandbox.run("backends.sh", { ...pool, ...environment });
    expect((await run()).stdout).toBe("a 10.0.0.2 80\nb [2001:db8::5] 81\n");
    expect((await run({ BACKEND_ROLE: "api" })).stdout).toBe("a 10.0.0.2 80\n");
    expect(await run({ SERF_POOL_SERVERS: "" })).toMatchObject({ status: 0, stdout: "" });
    expect(await run({ SERF_POOL_SERVERS_OMITTED: "1" })).toMatchObject({ status: 1, stdout: "" });
  });

  test("honours BACKEND_ROLE and BACKEND_PORT", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers([
      { name: "db1", tags: { role: "d.b" } },
      { name: "web1" },
      { name: "x", tags: { role: "dxb" } },
    ]);
    const { stdout } = await sandbox.run("backends.sh", {
      BACKEND_ROLE: "d.b",
      BACKEND_PORT: "5432",
    });
    expect(stdout).toBe("db1 10.0.0.1 5432\n");
  });

  test("matches the role literally, not as a pattern", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers([
      { name: "a", tags: { role: "c++" } },
      { name: "b", tags: { role: "cc" } },
    ]);
    const { stdout } = await sandbox.run("backends.sh", { BACKEND_ROLE: "c++" });
    expect(stdout).toBe("a 10.0.0.1 80\n");
  });

  test("skips every member whose name, address or port contains unsafe characters", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers([...hostileMembers, ...unrelatedMembers, ...membersWithHostileTags]);
    const { status, stdout, stderr } = await sandbox.run("backends.sh");
    expect(stdout.trimEnd().split("\n")).toEqual(
      membersWithHostileTags.map(({ name, ip, tags }) => `${name} ${ip} ${tags?.port}`),
    );
    expect(status).toBe(0);
    expect(sandbox.files("canary")).toEqual([]);
    const warnings = stderr.trimEnd().split("\n");
    expect(warnings).toHaveLength(hostileMembers.length);
    for (const line of warnings) {
      expect(line).toMatch(/^backends\.sh: skipping [a-z, ]*: [A-Za-z0-9._?-]{0,60}$/);
    }
  });

  test.for([
    { what: "the member list is empty", members: [], status: 3 },
    { what: "all failed", members: [{ name: "a", status: "failed" }], status: 3 },
    {
      what: "one failed and the others left",
      members: [
        { name: "a", status: "left" },
        { name: "b", status: "failed" },
      ],
      status: 3,
    },
    {
      what: "all left",
      members: [
        { name: "a", status: "left" },
        { name: "b", status: "leaving" },
        { name: "c", status: "alive", tags: { role: "db" } },
      ],
      status: 0,
    },
  ])("exits with $status when no member is alive because $what", async ({ members, status }) => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers(members);
    expect(await sandbox.run("backends.sh")).toEqual({ status, stdout: "", stderr: "" });
  });

  test("exits with 1 when the agent is unreachable", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.write("unable", "");
    sandbox.write("members", "Error connecting to Serf agent: dial tcp\n");
    const { status, stdout, stderr } = await sandbox.run("backends.sh");
    expect({ status, stdout }).toEqual({ status: 1, stdout: "" });
    expect(stderr).toBe("backends.sh: Error connecting to Serf agent: dial tcp\n");
  });

  test.for(["", "\n", "web1  10.0.0.1:7946  alive  role=web\n", "{}\n"])(
    "exits with 2 for the malformed member list %j",
    async (text) => {
      const sandbox = new Sandbox(shell);
      sandbox.write("members", text);
      expect(await sandbox.run("backends.sh")).toMatchObject({ status: 2, stdout: "" });
    },
  );

  test("lists all backends of a 5,000-member cluster", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.setMembers(
      Array.from({ length: 5_000 }, (_, index) => ({ name: `w${String(index).padStart(4, "0")}` })),
    );
    const { stdout } = await sandbox.run("backends.sh");
    expect(stdout.split("\n")).toHaveLength(5_001);
  });
});
