import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect } from "vitest";
import { runTest as test } from "../../support/agent/run-fixture.js";

const makeKey = (byte) => Buffer.alloc(32, byte).toString("base64");
const countThreads = ({ pid }) => readdirSync(`/proc/${pid}/task`).length;

describe.runIf(process.platform === "linux")("the threads of an agent", () => {
  test.for([
    ["-tags-file", {}, ["tags", "-set", "a=b"]],
    ["-keyring-file", [makeKey(1)], ["keys", "-install", makeKey(2)]],
  ])(
    "the first write to %s needs no new thread",
    async ([flag, content, command], { directory, script }) => {
      const file = join(directory, "file.json");
      writeFileSync(file, JSON.stringify(content));
      const agent = script("exec sleep 300", { flags: [flag, file] });
      await agent.waitForState("ready");
      const before = countThreads(agent);
      expect(await agent.cli(...command)).toMatchObject({ code: 0 });
      expect(countThreads(agent)).toBe(before);
    },
  );

  test("the first write of gossipd agent needs no new thread", async ({ directory, peer }) => {
    const agent = await peer(["-tags-file", join(directory, "tags.json")]);
    const before = countThreads(agent);
    expect(await agent.cli(["tags", "-set", "a=b"])).toMatchObject({ code: 0 });
    expect(countThreads(agent)).toBe(before);
  });

  test("a pool with the application's size is not started early", async ({ directory, script }) => {
    const flags = ["-tags-file", join(directory, "tags.json")];
    const agent = script("exec sleep 300", { flags, env: { UV_THREADPOOL_SIZE: "128" } });
    await agent.waitForState("ready");
    expect(countThreads(agent)).toBeLessThan(128);
  });
});
