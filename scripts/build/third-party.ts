// Accounts for the third-party packages whose code is copied into the bundles.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

interface BundledPackage {
  readonly directory: string;
  readonly name: string;
  readonly version: string;
}

/** Returns the packages that the given source files belong to. */
export function bundledPackages(sourcePaths: readonly string[]): readonly BundledPackage[] {
  const directories = sourcePaths.flatMap(
    (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? [],
  );
  return [...new Set(directories)].sort().map(readPackage);
}

/**
 * Throws unless every bundled package is in `dependencies` at exactly the bundled version.
 *
 * `npm sbom`, `npm audit` and image scanners only see installed packages. With a version range, npm
 * could install, and they would report, a different version from the one that runs.
 */
export function checkDeclared(
  packages: readonly BundledPackage[],
  dependencies: Readonly<Record<string, string>>,
): void {
  const commands = packages
    .filter(({ name, version }) => dependencies[name] !== version)
    .map(({ name, version }) => `  npm install --save-prod --save-exact ${name}@${version}`);
  if (commands.length > 0) {
    throw new Error(
      `package.json: bundled packages must be pinned in "dependencies". Run:\n${commands.join("\n")}`,
    );
  }
}

export function licenceNotices(packages: readonly BundledPackage[]): string {
  return packages.map(({ directory }) => licenceNotice(directory)).join(`\n${"-".repeat(80)}\n\n`);
}

/** Returns the name, version and licence text of the package in `directory`. */
export function licenceNotice(directory: string): string {
  const { name, version } = readPackage(directory);
  const file = readdirSync(directory).find((entry) => /^licen[cs]e/i.test(entry));
  if (file === undefined) throw new Error(`${directory} is bundled but has no licence file`);
  return `${name} ${version}\n\n${readFileSync(join(directory, file), "utf8").trim()}\n`;
}

function readPackage(directory: string): BundledPackage {
  const { name, version } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  return { directory, name, version };
}
