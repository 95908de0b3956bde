import { execFileSync } from "node:child_process";

/** The bundle's internal modules, whose names end in a hash of their contents. */
const hashedModule = /^dist\/bundle\/(cli|lib)\/.*-[\w-]{8}\.c?js(\.map)?$/;

/** Returns the stable paths in the npm package of the built checkout in `root`. */
export function listShippedPaths(root: string): string[] {
  const args = ["pack", "--dry-run", "--json", "--ignore-scripts", "--offline"];
  const output = execFileSync("npm", args, { cwd: root, encoding: "utf8" });
  const [{ files }] = JSON.parse(output) as [{ files: { path: string }[] }];
  return files.map(({ path }) => path).filter((path) => !hashedModule.test(path));
}
