import { spawnSync } from "node:child_process";
import { findInPath } from "../../../src/system/paths.ts";

/**
 * Returns the path of an executable in PATH or the sbin directories, or undefined if it is not
 * installed.
 */
export function findProgram(name: string): string | undefined {
  return findInPath(name, `${process.env.PATH}:/usr/sbin:/sbin`);
}

/** Prints why tests are skipped. Throws in CI, where a suite must not pass by being skipped. */
export function reportSkip(reason: string): void {
  if (process.env.CI === "true") throw new Error(`${reason}; CI skips nothing`);
  process.stderr.write(`SKIPPED: ${reason}\n`);
}

/** Returns the programs in `names` that are not installed, and reports them with {@link reportSkip}. */
export function missingPrograms(...names: string[]): string[] {
  const missing = names.filter((name) => findProgram(name) === undefined);
  if (missing.length > 0) reportSkip(`not installed: ${missing.join(", ")}`);
  return missing;
}

/**
 * Returns true unless `name --version` identifies `vendor` and a version of at least `minimum`, and
 * reports that with {@link reportSkip}.
 */
export function missingVersion(name: string, vendor: string, minimum: string): boolean {
  const { stdout } = spawnSync(name, ["--version"], { encoding: "utf8" });
  const version = stdout?.includes(vendor) ? /\d+(\.\d+)+/.exec(stdout)?.[0] : undefined;
  const isMissing =
    version === undefined || version.localeCompare(minimum, "en", { numeric: true }) < 0;
  if (isMissing) reportSkip(`not installed: ${name} (of ${vendor} ${minimum} or later)`);
  return isMissing;
}

/**
 * Returns the reason why network namespaces are unavailable and reports it with {@link reportSkip},
 * or undefined if they work.
 */
export function missingNamespaces(): string | undefined {
  const reason = probeNamespaceSupport();
  if (reason !== undefined) reportSkip(reason);
  return reason;
}

function probeNamespaceSupport(): string | undefined {
  if (findProgram("ip") === undefined) return "not installed: ip (of iproute2)";
  const name = `gossipd-${process.pid}-probe`;
  const { status, stderr } = spawnSync("ip", ["netns", "add", name], { encoding: "utf8" });
  if (status !== 0) return `no network namespaces can be made: ${stderr.trim()}`;
  spawnSync("ip", ["netns", "del", name]);
  return undefined;
}
