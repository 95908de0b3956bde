import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";

const test = agentTest.concurrent;
const [oldKey, newKey] = [1, 2].map((fill) => Buffer.alloc(16, fill).toString("base64")) as [
  string,
  string,
];

const connectClient = (agent: Agent): Promise<RpcClient> =>
  RpcClient.connect({ host: agent.ip, port: 7_373, authKey: "" });

test("writes an installed key to the keyring file before responding", async ({
  start,
  directory,
}) => {
  const file = join(directory, "keys.json");
  writeFileSync(file, JSON.stringify([oldKey]));
  const client = await connectClient(await start([`-keyring-file=${file}`]));
  expect(await client.keys("install", newKey)).toMatchObject({ error: undefined, numResponses: 1 });
  expect(readFileSync(file, "utf8")).toBe(`[\n  "${oldKey}",\n  "${newKey}"\n]`);
  await client.keys("use", newKey);
  expect(readFileSync(file, "utf8")).toBe(`[\n  "${newKey}",\n  "${oldKey}"\n]`);
  client.close();
});

test("does not install a key if the keyring file cannot be written", async ({
  start,
  directory,
}) => {
  const file = join(directory, "keys.json");
  writeFileSync(file, JSON.stringify([oldKey]));
  const agent = await start([`-keyring-file=${file}`]);
  rmSync(file);
  mkdirSync(file);
  const client = await connectClient(agent);
  const reason = `Failed to write keyring file: open ${file}: is a directory`;
  expect(await client.keys("install", newKey)).toMatchObject({
    error: "1/1 nodes reported failure",
    messages: new Map([["a", reason]]),
  });
  expect((await client.keys("list")).keys).toEqual(new Map([[oldKey, 1]]));
  expect(agent.output).toContain(`[ERR] serf: Failed to install key: ${reason}`);
  expect(agent.output).not.toContain(newKey);
  client.close();
});

test("installs keys in memory when there is no keyring file", async ({ start }) => {
  const client = await connectClient(await start([`-encrypt=${oldKey}`]));
  expect(await client.keys("install", newKey)).toMatchObject({ error: undefined });
  expect((await client.keys("list")).keys).toEqual(
    new Map([
      [oldKey, 1],
      [newKey, 1],
    ]),
  );
  client.close();
});
