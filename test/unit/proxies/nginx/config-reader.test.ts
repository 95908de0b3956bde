import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { flattenDirectives } from "../../../../src/proxies/nginx/config-parser.ts";
import { NginxConfigReader } from "../../../../src/proxies/nginx/config-reader.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function createReader(files: Readonly<Record<string, string>>) {
  const directory = tempDir({ "pool.conf": "stale;", ...files });
  const reader = new NginxConfigReader(join(directory, "pool.conf"));
  reader.setManagedText("managed;");
  const listNames = async (process: string) => {
    await reader.refreshFor(process, join(directory, "main"));
    return flattenDirectives(reader.getTree() ?? []).map(({ name }) => name);
  };
  return { directory, reader, listNames };
}

test("follows nested and wildcard includes, and reads them again only after a reload", async () => {
  const files = { main: "http { include *.conf; }", "a.conf": "include nested;", nested: "one;" };
  const { directory, reader, listNames } = createReader(files);
  expect(await listNames("1")).toEqual(["http", "one", "managed"]);
  expect(reader.isComplete).toBe(true);
  writeFileSync(join(directory, "nested"), "changed;");
  expect(await listNames("1")).toEqual(["http", "one", "managed"]);
  expect(await listNames("2")).toEqual(["http", "changed", "managed"]);
});

test.for([
  ["a missing file", "include missing; include pool.conf;"],
  ["an unreadable file", "include directory; include pool.conf;"],
  ["a main file that does not include the managed one", "other;"],
] as const)("reports an incomplete config for %s", async ([, main]) => {
  const { directory, reader, listNames } = createReader({ main });
  mkdirSync(join(directory, "directory"));
  expect(await listNames("1")).toEqual(["managed"]);
  expect(reader.isComplete).toBe(false);
});

test("stops at an include cycle", async () => {
  const { listNames } = createReader({ main: "include pool.conf; include main;" });
  expect(new Set(await listNames("1"))).toEqual(new Set(["managed"]));
});
