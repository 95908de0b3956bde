import { join } from "node:path";
import { expect, test } from "vitest";
import { listConfigSources } from "../../../../src/doctor/balancer/config-sources.ts";
import { TestDirectory } from "../helpers.ts";

test.for([
  { names: ["a.cfg", "main.cfg", "a.new"], managed: [], files: ["main.cfg"], isWhole: true },
  { names: ["a.cfg", "main.cfg"], managed: ["main.cfg"], files: ["a.cfg"], isWhole: false },
  { names: ["mime.types", "nginx.conf"], managed: [], files: ["nginx.conf"], isWhole: false },
  { names: [], managed: [], files: [""], isWhole: false },
])("checks $files of a directory with $names, of which $managed are managed", async (row) => {
  const directory = new TestDirectory();
  for (const name of row.names)
    directory.writeFile(name, name === "main.cfg" ? "  bind :80\n" : "");
  const toPath = (name: string): string => join(directory.path, name);
  expect(await listConfigSources(directory.path, row.managed.map(toPath))).toEqual(
    row.files.map((name) => ({
      file: toPath(name),
      ...(row.isWhole && { directory: directory.path }),
    })),
  );
});
