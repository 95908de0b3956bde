import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { handlersDir, Sandbox } from "../../support/handlers/handler-sandbox.ts";

const scripts = readdirSync(handlersDir, { recursive: true, encoding: "utf8" }).filter((name) =>
  name.endsWith(".sh"),
);

test("ships the documented handler scripts", () => {
  expect(scripts).toEqual(
    expect.arrayContaining([
      "haproxy.sh",
      "log.sh",
      "member-join.sh",
      "member-leave.sh",
      "nginx.sh",
      "reload-haproxy.sh",
      "reload-nginx.sh",
      "router.sh",
    ]),
  );
});

test.for(scripts)("%s is an executable POSIX sh script", (name) => {
  const text = readFileSync(join(handlersDir, name), "utf8");
  expect(statSync(join(handlersDir, name)).mode & 0o111).toBe(0o111);
  expect(text.startsWith("#!/bin/sh\n")).toBe(true);
  expect(Math.max(...text.split("\n").map(({ length }) => length))).toBeLessThanOrEqual(110);
});

test.for(scripts)("%s calls none of the GNU tools that macOS lacks", (name) => {
  const code = readFileSync(join(handlersDir, name), "utf8").replaceAll(/^\s*#.*/gm, "");
  expect(code).not.toMatch(/\b(tac|shuf|nproc|flock|timeout \d+|stat -c|date -d|grep -P|sed -i)\b/);
});

describe.for(["member-join.sh", "member-leave.sh"])("%s", (name) => {
  test("updates the managed block in the HAProxy config, as haproxy.sh does", async () => {
    const sandbox = new Sandbox();
    sandbox.setMembers([{ name: "web1" }]);
    sandbox.write("proxy.cfg", "# gossipd begin\n# gossipd end\n");
    const environment = {
      SERF_EVENT: name.slice(0, -3),
      HAPROXY_CFG: sandbox.path("proxy.cfg"),
      HAPROXY_CHECK: "true",
      HAPROXY_RELOAD: "true",
    };
    expect(await sandbox.run(name, environment)).toEqual({ status: 0, stdout: "", stderr: "" });
    expect(sandbox.read("proxy.cfg")).toContain("server web1 10.0.0.1:80\n");
  });
});

test.for([
  ["haproxy.sh", "HAPROXY"],
  ["nginx.sh", "NGINX"],
] as const)("%s accepts the markers that end with the role", async ([name, prefix]) => {
  const sandbox = new Sandbox();
  sandbox.setMembers([{ name: "web1" }]);
  const other = "# gossipd begin db\n# gossipd end db\n";
  sandbox.write("proxy.cfg", `${other}  # gossipd begin web\n  # gossipd end web\n`);
  await sandbox.run(name, {
    [`${prefix}_CFG`]: sandbox.path("proxy.cfg"),
    [`${prefix}_CHECK`]: "true",
    [`${prefix}_RELOAD`]: "true",
  });
  expect(sandbox.read("proxy.cfg")).toMatch(new RegExp(`^${other}.*begin web\n.*10.0.0.1:80`));
});
