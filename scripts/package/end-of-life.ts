/** The last day of support of each major version, from the release schedule of Node.js. */
const lastSupportedDays: Readonly<Record<number, string>> = {
  20: "2026-04-30",
  22: "2027-04-30",
  23: "2025-06-01",
  24: "2028-04-30",
  25: "2026-06-01",
  26: "2029-04-30",
};

/** Returns a warning unless a Node.js version such as `24.1.0` is known to be supported at `now`. */
export function getEndOfLifeWarning(version: string, now: Date): string | undefined {
  const lastDay = lastSupportedDays[Number.parseInt(version, 10)];
  if (lastDay === undefined) {
    return `the end-of-life date of Node.js ${version} is unknown; add it to scripts/package/end-of-life.ts`;
  }
  if (now.toISOString().slice(0, 10) <= lastDay) return undefined;
  return `bundling Node.js ${version}, which reached end-of-life on ${lastDay} and gets no security fixes; pass a supported version with --node`;
}
