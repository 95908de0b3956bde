import { chmodSync, mkdirSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { Sandbox, type Shell, shells } from "../../support/handlers/handler-sandbox.ts";

function createRouterSandbox(shell?: Shell): Sandbox {
  const sandbox = new Sandbox(shell);
  mkdirSync(sandbox.path("on"));
  for (const name of ["member-join", "member-failed", "state", "user-deploy", "query-load.1_x-y"]) {
    sandbox.writeScript(`on/${name}.sh`, `echo "${name}:$SERF_EVENT"; cat; exit 7`);
  }
  sandbox.writeScript("canary.sh", "echo caught");
  sandbox.writeScript("on/user-.sh", "echo caught");
  return sandbox;
}

describe.for(shells)("router.sh in $name", (shell) => {
  test("passes a failure to the leave script only in a handler pool", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.writeScript("member-leave.sh", 'echo "$SERF_EVENT"');
    const environment = { SERF_EVENT: "member-failed", ROUTER_DIR: sandbox.path("") };
    expect((await sandbox.run("router.sh", environment)).stdout).toBe("");
    const inPool = { ...environment, SERF_POOL_SERVERS: "" };
    expect((await sandbox.run("router.sh", inPool)).stdout).toBe("member-leave\n");
  });

  test.for([
    { event: { SERF_EVENT: "member-join" }, script: "member-join" },
    { event: { SERF_EVENT: "member-failed" }, script: "member-failed" },
    { event: { SERF_EVENT: "state" }, script: "state" },
    { event: { SERF_EVENT: "user", SERF_USER_EVENT: "deploy" }, script: "user-deploy" },
    { event: { SERF_EVENT: "query", SERF_QUERY_NAME: "load.1_x-y" }, script: "query-load.1_x-y" },
  ])(
    "routes $event to its script with stdin and returns its exit status",
    async ({ event, script }) => {
      const sandbox = createRouterSandbox(shell);
      const environment = { ...event, ROUTER_DIR: sandbox.path("on") };
      expect(await sandbox.run("router.sh", environment, "a\nb\n")).toEqual({
        status: 7,
        stdout: `${script}:${event.SERF_EVENT}\na\nb\n`,
        stderr: "",
      });
    },
  );

  test.for([
    { SERF_EVENT: "member-leave" },
    { SERF_EVENT: "user", SERF_USER_EVENT: "load.1_x-y" },
    { SERF_EVENT: "query", SERF_QUERY_NAME: "deploy" },
    { SERF_EVENT: "query", SERF_QUERY_NAME: "x".repeat(10_000) },
    { SERF_EVENT: "member-join", SERF_USER_EVENT: "deploy", ROUTER_DIR: "/no/such" },
  ])("silently ignores %j, which has no script", async (event) => {
    const sandbox = createRouterSandbox(shell);
    const environment = { ROUTER_DIR: sandbox.path("on"), ...event };
    expect(await sandbox.run("router.sh", environment)).toEqual({
      status: 0,
      stdout: "",
      stderr: "",
    });
  });

  test.for([
    "",
    "../canary",
    "x/../../canary",
    "/etc/passwd",
    "a b",
    "a\nb",
    "$(touch canary)",
    "`touch canary`",
    "deploy;touch canary",
    "deploy\u0007",
    "*",
    "deploy?",
    "déploy",
  ])("rejects the event or query name %j", async (name) => {
    const sandbox = createRouterSandbox(shell);
    for (const event of [
      { SERF_EVENT: "user", SERF_USER_EVENT: name },
      { SERF_EVENT: "query", SERF_QUERY_NAME: name },
    ]) {
      const result = await sandbox.run("router.sh", { ...event, ROUTER_DIR: sandbox.path("on") });
      expect(result).toEqual({
        status: 1,
        stdout: "",
        stderr: "router.sh: no script is installed for this name\n",
      });
    }
    expect(sandbox.files("canary")).toEqual(["canary.sh"]);
  });

  test.for(["", "deploy", "member-join/../canary", "../canary"])(
    "rejects the event type %j",
    async (event) => {
      const result = await createRouterSandbox(shell).run("router.sh", { SERF_EVENT: event });
      expect(result).toMatchObject({ status: 1, stdout: "" });
    },
  );

  test("ignores a script that is not executable", async () => {
    const sandbox = createRouterSandbox(shell);
    chmodSync(sandbox.path("on/member-join.sh"), 0o644);
    const environment = { SERF_EVENT: "member-join", ROUTER_DIR: sandbox.path("on") };
    expect(await sandbox.run("router.sh", environment)).toMatchObject({ status: 0, stdout: "" });
  });
});

test("router.sh looks for handler scripts in its own directory by default", async () => {
  const sandbox = new Sandbox();
  const environment = { SERF_EVENT: "member-join", HAPROXY_CFG: "/no/such.cfg" };
  expect(await sandbox.run("router.sh", environment)).toMatchObject({
    status: 1,
    stderr: "update-block.sh: file not found: /no/such.cfg\n",
  });
});
