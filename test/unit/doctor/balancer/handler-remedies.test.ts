import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { createProxyRemedies } from "../../../../src/doctor/balancer/handler-remedies.ts";
import { TestDirectory } from "../helpers.ts";

/** Returns the remedies for a script, with DIR in place of a directory that contains master.sock. */
async function getRemedies(line: string, handlerEnv = {}) {
  const dir = new TestDirectory();
  dir.writeFile("update.sh", `#!/bin/sh\n${line}\n`);
  const server = createServer().listen(`${dir.path}/master.sock`);
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const source = { directory: dir.path, file: `${dir.path}/haproxy.cfg` };
  const remedies = createProxyRemedies(source, { cwd: dir.path, handlerEnv }, "./update.sh");
  const format = (steps: unknown): string => String(steps).replaceAll(dir.path, "DIR");
  return { start: format(remedies.startRemedy), reload: format(remedies.reloadRemedy) };
}

test.for([
  ["./reload-haproxy.sh master.sock  # Fails unless HAProxy accepts it.", {}, "DIR/master.sock"],
  ['/etc/reload-haproxy.sh "/run/m.sock"', {}, "/run/m.sock"],
  ["reload", { HAPROXY_MASTER_SOCKET: "/run/env.sock" }, "/run/env.sock"],
] as const)("starts and reloads HAProxy with the socket of %j %j", async ([line, env, socket]) => {
  const { reload, start } = await getRemedies(line, env);
  expect(start).toContain(`haproxy -W -D -f DIR -S ${socket},mode,600`);
  expect(reload).toBe(`echo reload | socat - ${socket}`);
});

test.for([
  "./reload-haproxy.sh elsewhere.sock",
  './reload-haproxy.sh "$socket"',
  "./reload-haproxy.sh /run/$name.sock",
  "# ./reload-haproxy.sh master.sock",
  "echo reload | socat - /run/m.sock",
])("asks for -S, but does not guess the socket or a PID file, for %j", async (line) => {
  const { reload, start } = await getRemedies(line);
  expect(start).toContain("-S SOCKET,mode,600");
  expect(reload).not.toContain("/run/");
});
