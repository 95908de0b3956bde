import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest, getOutputLines, waitForOutput } from "../../support/agent/agent-fixture.ts";

const test = agentTest.concurrent;

test("applies the new log level, handlers and tags on reload without losing tags set at runtime", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  const out = join(directory, "out");
  writeFileSync(config, JSON.stringify({ log_level: "warn", tags: { a: "1", b: "1" } }));
  const agent = await start(["-log-level=", `-config-file=${config}`]);
  expect(agent.output).not.toContain("[INFO]");
  await agent.cli(["tags", "-set=mine=run", "-delete=b"]);
  const handler = `user:go=echo "$SERF_TAG_A" > ${out}`;
  const changed = { log_level: "debug", tags: { a: "2", b: "1" }, event_handlers: [handler] };
  writeFileSync(config, JSON.stringify(changed));
  agent.signal("SIGHUP");
  await waitForOutput(agent, "EventMemberUpdate: a");
  expect(getOutputLines(agent)).toEqual(
    expect.arrayContaining(["==> Caught signal: hangup", "==> Reloading configuration..."]),
  );
  expect((await agent.members())[0]?.tags).toEqual({ a: "2", mine: "run" });
  const info = (await agent.cli(["info"])).stdout;
  expect(info).toContain(`user:go = ${handler.slice("user:go=".length)}`);
});

test("applies a less verbose log level immediately on reload", async ({ directory, start }) => {
  const config = join(directory, "c.json");
  writeFileSync(config, '{"log_level":"debug"}');
  const agent = await start(["-log-level=", `-config-file=${config}`]);
  await waitForOutput(agent, "EventMemberJoin: a");
  writeFileSync(config, '{"log_level":"warn"}');
  agent.signal("SIGHUP");
  await waitForOutput(agent, "==> Reloading configuration...");
  await agent.cli(["tags", "-set=b=1"]);
  agent.signal("SIGTERM");
  await agent.exited;
  expect(agent.output).not.toContain("EventMemberUpdate");
});

test("keeps the old configuration when the reloaded one is invalid", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  writeFileSync(config, '{"tags":{"a":"1"}}');
  const agent = await start([`-config-file=${config}`]);
  writeFileSync(config, '{"tags":{"a":"2"},"bogus":1}');
  agent.signal("SIGHUP");
  await waitForOutput(agent, "==> Failed to reload configs");
  expect(agent.output).toContain(`==> Error decoding '${config}': '' has invalid keys: bogus`);
  writeFileSync(config, '{"tags":{"a":"3"},"event_handlers":["bogus=x"]}');
  agent.signal("SIGHUP");
  await waitForOutput(agent, "==> Invalid event script: Event 'bogus' invoking 'x'");
  expect((await agent.members())[0]?.tags).toEqual({ a: "1" });
});

test("applies the other reloaded settings when the new log level is invalid", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  writeFileSync(config, "{}");
  const agent = await start([`-config-file=${config}`]);
  writeFileSync(config, '{"log_level":"loud","tags":{"a":"2"},"leave_on_terminate":false}');
  agent.signal("SIGHUP");
  await waitForOutput(agent, "EventMemberUpdate: a");
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(1);
});

test("preserves the tags file across a reload and reads it on the next start", async ({
  directory,
  start,
}) => {
  const file = join(directory, "tags.json");
  const agent = await start([`-tags-file=${file}`]);
  await agent.cli(["tags", "-set=b=1", "-set=a=1"]);
  agent.signal("SIGHUP");
  await waitForOutput(agent, "==> Reloading configuration...");
  expect((await agent.members())[0]?.tags).toEqual({ a: "1", b: "1" });
  expect(readFileSync(file, "utf8")).toBe('{\n  "a": "1",\n  "b": "1"\n}');
  agent.signal("SIGINT");
  await agent.exited;
  const restarted = await start([`-tags-file=${file}`]);
  expect((await restarted.members())[0]?.tags).toEqual({ a: "1", b: "1" });
});

test("on SIGHUP, logs which settings changed, which need a restart, or that nothing changed", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  writeFileSync(config, JSON.stringify({ log_level: "info", tags: { a: "1" } }));
  const agent = await start(["-log-level=", `-config-file=${config}`]);
  agent.signal("SIGHUP");
  await waitForOutput(agent, "[INFO] agent: configuration is unchanged");
  const changed = {
    log_level: "warn",
    tags: { a: "1", b: "2" },
    event_handlers: ["user:go=true"],
    rpc_auth: "s3cret",
  };
  writeFileSync(config, JSON.stringify(changed));
  agent.signal("SIGHUP");
  await waitForOutput(agent, "require a restart to take effect settings=rpc_auth");
  // The change is logged even though the new level hides INFO lines.
  expect(agent.output).toContain(
    "[INFO] agent: setting changed setting=log_level from=info to=warn",
  );
  expect(agent.output).toContain('[INFO] agent: event handler added handler="user:go=true"');
  expect(agent.output).not.toContain("s3cret");
  writeFileSync(config, JSON.stringify({ ...changed, log_level: "info", tags: { b: "2" } }));
  agent.signal("SIGHUP");
  await waitForOutput(agent, "[INFO] agent: configured tag changed tag=a from=1");
});

test("merges the environment with the config files again on reload", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  writeFileSync(config, '{"tags":{"f":"1"}}');
  const agent = await start([], { env: { GOSSIPD_CONFIG: config, GOSSIPD_TAGS: "e=1" } });
  expect((await agent.members())[0]?.tags).toEqual({ e: "1", f: "1" });
  writeFileSync(config, '{"tags":{"f":"2","e":"0"}}');
  agent.signal("SIGHUP");
  await waitForOutput(agent, "configured tag changed tag=f from=1 to=2");
  expect((await agent.members())[0]?.tags).toEqual({ e: "1", f: "2" });
});

test("warns about handler scripts that cannot work, at start-up and on reload", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  const setHandler = (name: string, text: string): void => {
    writeFileSync(join(directory, name), text);
    writeFileSync(config, JSON.stringify({ event_handlers: [`user=sh ${name}`] }));
  };
  setHandler("crlf.sh", "echo >out\r\n");
  const agent = await start([`-config-file=${config}`], { cwd: directory });
  await waitForOutput(agent, "the file has Windows line endings");
  setHandler("bom.sh", "\ufeffecho >out\n");
  agent.signal("SIGHUP");
  await waitForOutput(agent, "the file starts with a byte order mark");
  expect(agent.output).toMatch(/\[WARN\].*event handler may not work script=sh .*sed -i.*crlf\.sh/);
  expect(agent.output).toMatch(/byte order mark.*bom\.sh/);
});
