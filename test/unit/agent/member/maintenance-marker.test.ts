import { join } from "node:path";
import { expect, test } from "vitest";
import { MaintenanceMarker } from "../../../../src/agent/member/maintenance-marker.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const none = new Map<string, string>();
const inState = (state: string) => new Map([["state", state]]);

function createDirectory(): string {
  const directory = tempDir();
  return directory;
}

function open(snapshotPath: string, stateDir?: string, log = new RecordedLog()) {
  return new MaintenanceMarker({ snapshotPath, tags: none, tagsFile: "" }, stateDir, log);
}

test.for(["snapshot", "state directory"])(
  "restores maintenance from the %s until the state changes",
  async (place) => {
    const directory = createDirectory();
    const start = () => (place === "snapshot" ? open(join(directory, "s")) : open("", directory));
    await start().update(inState("maint"), none);
    const restarted = start();
    expect([restarted.isStored, restarted.restore(none)]).toEqual([true, inState("maint")]);
    await restarted.update(inState("draining"), none);
    expect(start().restore(none)).toEqual(none);
  },
);

test("does not store maintenance that comes from the configuration", async () => {
  const directory = createDirectory();
  const marker = open("", directory);
  await marker.update(inState("maint"), inState("maint"));
  expect(marker.isStored).toBe(true);
  expect(open("", directory).restore(none)).toEqual(none);
});

test("reports maintenance as not stored if there is no marker path or the write fails", async () => {
  const log = new RecordedLog();
  for (const marker of [open(""), open("", join(createDirectory(), "missing"), log)]) {
    await marker.update(inState("maint"), none);
    expect(marker.isStored).toBe(false);
  }
  expect(log.messagesAt("error")).toEqual(["failed to update the maintenance marker"]);
});

test("stores state=maintenance like state=maint", async () => {
  const directory = createDirectory();
  await open("", directory).update(inState("maintenance"), none);
  expect(open("", directory).restore(none)).toEqual(inState("maint"));
});

test("ends with the last state if it changes during a write", async () => {
  const directory = createDirectory();
  const marker = open("", directory);
  await Promise.all([marker.update(inState("maint"), none), marker.update(none, none)]);
  expect(open("", directory).restore(none)).toEqual(none);
});
