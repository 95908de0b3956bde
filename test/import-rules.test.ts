import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

/** The source files by their paths in `src`, each with those that it imports, for types alone included. */
const imports = new Map(
  readdirSync("src", { recursive: true, encoding: "utf8" })
    .filter((path) => /\.tsx?$/.test(path))
    .map((path) => [path, importsOf(path)]),
);

function importsOf(path: string): string[] {
  const text = readFileSync(join("src", path), "utf8");
  return Array.from(text.matchAll(/(?:\bfrom |\bimport\(\s*|^import )"(\.[^"]+)\.js"/gm), (found) =>
    join(path, "..", found[1] as string),
  );
}

const folderOf = (path: string): string => path.split("/", 1)[0] as string;
const folders = [...new Set([...imports.keys()].map(folderOf))];

/** The compiler lets a folder import what only its neighbour may: references reach through each other. */
test.for(folders)("src/%s imports no folder that its tsconfig.json does not name", (folder) => {
  const { references = [] } = JSON.parse(readFileSync(`src/${folder}/tsconfig.json`, "utf8")) as {
    references?: { path: string }[];
  };
  const allowed = new Set([folder, ...references.map(({ path }) => path.replace("../", ""))]);
  const wrong = [...imports].flatMap(([path, others]) =>
    folderOf(path) === folder && others.some((other) => !allowed.has(folderOf(other))) ? path : [],
  );
  expect(wrong).toEqual([]);
});

/** Biome finds circles of what runs; this finds those of types, too. */
test("no files import each other in a circle", () => {
  const done = new Set<string>();
  const circles: string[] = [];
  const follow = (file: string, way: readonly string[]): void => {
    const start = way.indexOf(file);
    if (start >= 0) circles.push([...way.slice(start), file].join(" > "));
    if (start >= 0 || done.has(file)) return;
    for (const other of imports.get(`${file}.ts`) ?? imports.get(`${file}.tsx`) ?? []) {
      follow(other, [...way, file]);
    }
    done.add(file);
  };
  for (const path of imports.keys()) follow(path.replace(/\.tsx?$/, ""), []);
  expect(circles).toEqual([]);
});
