import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { ConfigStore } from "../../../../src/proxies/file/config-store.ts";
import type { FileSystemOps } from "../../../../src/rotation/state-dir/disk.ts";
import {
  type DiskFaultOptions,
  FaultyDisk,
  SimulatedCrash,
} from "../../../support/lb/faulty-disk.ts";
import { tempDir } from "../../../support/temp-dir.ts";

interface Fixture {
  readonly file: string;
  readonly directory: string;
  open(disk?: FileSystemOps): Promise<ConfigStore>;
  text(): string;
}

function createFixture(text: string | undefined = "old\n", backups = 3): Fixture {
  const root = tempDir();
  const [etc, directory] = [join(root, "etc"), join(root, "state")];
  mkdirSync(etc);
  const file = join(etc, "proxy.cfg");
  if (text !== undefined) writeFileSync(file, text);
  return {
    file,
    directory,
    open: (disk) =>
      ConfigStore.open({
        file,
        directory,
        backups,
        requireFinished: async () => {},
        ...(disk && { disk }),
      }),
    text: () => readFileSync(file, "utf8"),
  };
}

async function replace(store: ConfigStore, text: string): Promise<void> {
  await store.read();
  await store.stage(text);
  await store.commit();
}

test("replaces the file atomically, preserves owner and mode, and leaves no temporary files", async () => {
  const { file, open, text } = createFixture();
  chmodSync(file, 0o640);
  if (process.getuid?.() === 0) chownSync(file, 65_534, 65_534);
  const before = statSync(file);
  const store = await open();
  expect(await store.read()).toBe("old\n");
  const staged = await store.stage("new\n");
  expect(readFileSync(staged, "utf8")).toBe("new\n");
  expect(staged).toMatch(/\/etc\/\.proxy\.cfg\.gossipd-staged$/);
  expect(text()).toBe("old\n");
  await store.commit();
  expect(text()).toBe("new\n");
  const { mode, uid, gid, ino } = statSync(file);
  expect({ mode, uid, gid }).toEqual({ mode: before.mode, uid: before.uid, gid: before.gid });
  expect(ino).not.toBe(before.ino);
  expect(readdirSync(join(file, ".."))).toEqual(["proxy.cfg"]);
});

test.for([
  ["a byte order mark", Buffer.from("\ufeffZürich\r\n")],
  ["Latin-1", Buffer.from("Zürich\r\n", "latin1")],
] as const)("preserves the bytes of a file with %s, and adds text as UTF-8", async ([, bytes]) => {
  const { file, open } = createFixture();
  writeFileSync(file, bytes);
  const store = await open();
  await replace(store, `${await store.read()}日本 💀\r\n`);
  expect(readFileSync(file)).toEqual(Buffer.concat([bytes, Buffer.from("日本 💀\r\n")]));
});

test("creates a missing file with mode 0600", async () => {
  const root = tempDir();
  const file = join(root, "new.cfg");
  const store = await ConfigStore.open({ file, directory: join(root, "state"), backups: 3 });
  expect(await store.read()).toBeUndefined();
  await replace(store, "new\n");
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(readFileSync(file, "utf8")).toBe("new\n");
});

test("replaces the target of a symlink and keeps the link", async () => {
  const { file, directory } = createFixture();
  const link = join(tempDir(), "link.cfg");
  symlinkSync(file, link);
  const store = await ConfigStore.open({ file: link, directory, backups: 3 });
  await replace(store, "new\n");
  expect(lstatSync(link).isSymbolicLink()).toBe(true);
  expect(readFileSync(file, "utf8")).toBe("new\n");
});

test("removes a staged file when it is discarded or when the store is next opened", async () => {
  const { file, open } = createFixture();
  const store = await open();
  await store.read();
  const staged = await store.stage("new\n");
  await store.discard();
  expect(existsSync(staged)).toBe(false);
  await store.stage("newer\n");
  await open();
  expect(readdirSync(join(file, ".."))).toEqual(["proxy.cfg"]);
});

describe("ConfigStore.restore", () => {
  test("restores the last known-good config, even after a restart", async () => {
    const { open, text } = createFixture();
    const store = await open();
    await replace(store, "good\n");
    await store.confirm();
    await replace(store, "bad 1\n");
    await replace(store, "bad 2\n");
    const next = await open();
    expect(next.lastGood()).toBe("good\n");
    expect(await next.restore()).toBe("good\n");
    expect(text()).toBe("good\n");
  });

  test("restores the original config if no later version was marked as known-good", async () => {
    const { open, text } = createFixture();
    const store = await open();
    expect(store.lastGood()).toBeUndefined();
    for (const text of ["bad 1\n", "bad 2\n", "bad 3\n", "bad 4\n", "bad 5\n"])
      await replace(store, text);
    expect(await store.restore()).toBe("old\n");
    expect(text()).toBe("old\n");
  });

  test("backs up manual edits before restoring", async () => {
    const { open, file, directory } = createFixture();
    const store = await open();
    await replace(store, "good\n");
    await store.confirm();
    writeFileSync(file, "by hand\n");
    await store.restore();
    const backedUp = readdirSync(join(directory, "backups")).map((name) =>
      readFileSync(join(directory, "backups", name), "utf8"),
    );
    expect(backedUp).toContain("by hand\n");
  });
});

test("keeps the configured number of backups plus the last good version", async () => {
  const { open, directory } = createFixture("0", 2);
  const store = await open();
  await store.read();
  await store.confirm();
  for (const text of ["1", "2", "3", "4"]) await replace(store, text);
  const backups = join(directory, "backups");
  const backedUp = (): string[] =>
    readdirSync(backups).map((name) => readFileSync(join(backups, name), "utf8"));
  expect(backedUp()).toEqual(["0", "2", "3"]);
  await store.confirm();
  expect(backedUp()).toEqual(["3", "4"]);
});

test("does not overwrite a file that changed between read and commit", async () => {
  const { open, file, text } = createFixture();
  const store = await open();
  await store.read();
  await store.stage("new\n");
  writeFileSync(file, "by hand\n");
  await expect(store.commit()).rejects.toThrow(/was modified by another process during the update/);
  expect(text()).toBe("by hand\n");
  await replace(store, "new\n");
  expect(text()).toBe("new\n");
});

test("preserves bytes that are not valid UTF-8", async () => {
  const { open, file } = createFixture();
  const nonUtf8 = Buffer.from([0x23, 0xfc, 0xff, 0x0d, 0x0a]);
  writeFileSync(file, nonUtf8);
  const store = await open();
  const text = (await store.read()) ?? "";
  await store.stage(`${text}server\n`);
  await store.commit();
  expect(readFileSync(file)).toEqual(Buffer.concat([nonUtf8, Buffer.from("server\n")]));
  await replace(store, "other\n");
  await store.restore();
  expect(readFileSync(file)).toEqual(nonUtf8);
});

test("rejects a path that is not a regular file", async () => {
  const root = tempDir();
  const store = await ConfigStore.open({ file: root, directory: join(root, "state"), backups: 1 });
  await expect(store.read()).rejects.toThrow(`${root} is not a regular file`);
});

/** Replaces and confirms the file, as a reconciliation does. Returns the error, if any. */
async function writeAndConfirm(store: ConfigStore, text: string): Promise<unknown> {
  try {
    await replace(store, text);
    await store.confirm();
    return undefined;
  } catch (error) {
    return error;
  }
}

/** Counts the disk operations of a write without injected faults. */
async function countDiskSteps(pinned: boolean): Promise<{ opening: number; all: number }> {
  const { file, open } = createFixture();
  const disk = new FaultyDisk({ at: 0, kind: "ENOSPC", ...(pinned && { pinned: file }) });
  const store = await open(disk);
  const opening = disk.steps;
  expect(await writeAndConfirm(store, "new and longer\n")).toBeUndefined();
  return { opening, all: disk.steps };
}

describe.for([
  // Each step needs a full run on a real disk, which may be under load.
  { method: "by rename", pinned: false },
  { method: "in place", pinned: true },
])("replacing a file $method", { timeout: 90_000 }, ({ pinned }) => {
  test.for(pinned ? ["new and longer\n", "n\n"] : ["new\n"])(
    "leaves the old or the new contents after a crash at any step (%j)",
    async (next) => {
      const { all } = await countDiskSteps(pinned);
      for (let at = 1; at <= all; at += 1) {
        const { file, open, text } = createFixture();
        const faults: DiskFaultOptions = { at, kind: "crash", ...(pinned && { pinned: file }) };
        const opened = await open(new FaultyDisk(faults)).catch((error: unknown) => error);
        if (opened instanceof ConfigStore) {
          const error = await writeAndConfirm(opened, next);
          if (error !== undefined) expect(error, `step ${at}`).toBeInstanceOf(SimulatedCrash);
        }
        if (!pinned) expect(["old\n", next], `step ${at}`).toContain(text());
        const second = new FaultyDisk({ at: 0, kind: "ENOSPC", ...(pinned && { pinned: file }) });
        const store = await open(second);
        expect(["old\n", next], `step ${at}`).toContain(text());
        expect(readdirSync(join(file, "..")), `step ${at}`).toEqual(["proxy.cfg"]);
        expect(["old\n", next, undefined], `step ${at}`).toContain(store.lastGood());
        expect(await writeAndConfirm(store, "newest\n"), `step ${at}`).toBeUndefined();
        expect(store.lastGood()).toBe("newest\n");
        expect(text()).toBe("newest\n");
      }
    },
  );

  test("leaves the old or the new contents after an I/O error at any step", async () => {
    const { opening, all } = await countDiskSteps(pinned);
    for (let at = opening + 1; at <= all; at += 1) {
      const { file, open, text } = createFixture();
      const disk = new FaultyDisk({ at, kind: "ENOSPC", ...(pinned && { pinned: file }) });
      const store = await open(disk);
      const error = await writeAndConfirm(store, "new and longer\n");
      // Some failures are harmless, such as removing a missing file or syncing a directory.
      if (error !== undefined) expect(error, `step ${at}`).toBeInstanceOf(OperatorError);
      expect(["old\n", "new and longer\n"], `step ${at}`).toContain(text());
      if (error === undefined) expect(text(), `step ${at}`).toBe("new and longer\n");
      expect(await writeAndConfirm(store, "newest\n"), `step ${at}`).toBeUndefined();
      expect(text()).toBe("newest\n");
      expect(readdirSync(join(file, "..")), `step ${at}`).toEqual(["proxy.cfg"]);
    }
  });
});

test("the file always holds a complete version after repeated crashes", {
  timeout: 90_000,
}, async () => {
  const crashPoint = fc.record({ at: fc.integer({ min: 1, max: 60 }), pinned: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(crashPoint, { minLength: 1, maxLength: 6 }), async (crashPoints) => {
      const { file, open, text } = createFixture();
      const validContents = new Set(["old\n"]);
      for (const [index, { at, pinned }] of crashPoints.entries()) {
        const disk = new FaultyDisk({ at, kind: "crash", ...(pinned && { pinned: file }) });
        const store = await open(disk).catch(() => undefined);
        if (store === undefined) continue;
        for (const part of ["a", "b".repeat(50), "c"]) {
          validContents.add(`${part}${index}\n`);
          if ((await writeAndConfirm(store, `${part}${index}\n`)) !== undefined) break;
        }
      }
      const store = await open();
      expect(validContents).toContain(await store.read());
      expect(validContents).toContain(text());
    }),
    { numRuns: 40 },
  );
});
