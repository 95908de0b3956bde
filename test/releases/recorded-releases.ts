import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** One directory per version, containing the files that ./record captured from that release. */
export const releases = fileURLToPath(new URL("../fixtures/releases/", import.meta.url));

/**
 * Lists the releases that recorded `path`: all of them with `CI=true`, which the CI scripts set, and
 * otherwise the oldest and the newest, which keeps `npm test` quick.
 */
export function listReleases(path: string): string[] {
  const names = readdirSync(releases)
    .filter((name) => existsSync(join(releases, name, path)))
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  if (names.length === 0) throw new Error(`no release has recorded ${path}`);
  if (process.env.CI === "true") return names;
  return names.filter((_, index) => index === 0 || index === names.length - 1);
}
