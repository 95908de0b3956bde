import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ConfigStore } from "../../../../src/proxies/file/config-store.ts";
import { requireFinishedFile } from "../../../../src/proxies/file/external-writes.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const testOnLinux = test.runIf(process.platform === "linux");

function createFile(text: string) {
  const root = tempDir();
  const options = { file: join(root, "proxy.cfg"), directory: join(root, "state"), backups: 3 };
  writeFileSync(options.file, text);
  return options;
}

testOnLinux(
  "neither reads nor restores a file that another program has open for writing",
  async () => {
    const options = createFile("good\n");
    const store = await ConfigStore.open(options);
    await store.read();
    await store.confirm();
    const writer = await open(options.file, "w");
    onTestFinished(() => writer.close());
    await writer.write("first half\n");
    const message = `is still being written by process ${process.pid}`;
    await expect(store.read()).rejects.toThrow(message);
    await expect(store.restore()).rejects.toThrow(message);
    await writer.write("second half\n");
    await writer.close();
    expect(await store.read()).toBe("first half\nsecond half\n");
  },
);

test("reads a file that another program has open only for reading", async () => {
  const options = createFile("text\n");
  const reader = await open(options.file, "r");
  onTestFinished(() => reader.close());
  expect(await (await ConfigStore.open(options)).read()).toBe("text\n");
});

test("rejects a file that grows during the quiet period", async () => {
  const { file } = createFile("first half\n");
  const check = requireFinishedFile(file, readFileSync(file), true);
  appendFileSync(file, "second half\n");
  await expect(check).rejects.toThrow("is still being written by another process");
});

test.for([
  { found: "new old\n", expected: "new new new\n" },
  { found: "by hand\n", expected: "by hand\n" },
  { found: "old old\nadded by hand\n", expected: "old old\nadded by hand\n" },
])("recovers $found as $expected after an interrupted write", async ({ found, expected }) => {
  const options = createFile(found);
  mkdirSync(join(options.directory, "backups"), { recursive: true });
  writeFileSync(join(options.directory, "backups", "000001-good"), "old old\n");
  writeFileSync(join(options.directory, "rewrite"), "new new new\n");
  expect(await (await ConfigStore.open(options)).read()).toBe(expected);
});
