/** The last day of support of each major version, from the release schedule of Node.js. */
const lastSupportedDays: Readonly<Record<number, string>> = {
  26: "2029-04-30",
};

/** Returns a warning unless a Node.js version such as `26.1.0` is known to be supported at `now`. */
export function getEndOfLifeWarning(version: string, now: Date): string | undefined {
  const lastDay = lastSupportedDays[Number.parseInt(version, 10)];
  if (lastDay === undefined) {
    return `the end-of-life date of Node.js ${version} is unknown; add it to scripts/package/end-of-life.ts`;
  }
  if (now.toISOString().slice(0, 10) <= lastDay) return undefined;
  return `bundling Node.js ${version}, which reached end-of-life on ${lastDay} and gets no security fixes; pass a supported version with --node`;
}
