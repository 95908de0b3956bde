/** The oldest Node.js on which gossipd runs. package.json and bin/gossipd.js state it too. */
const minimum = { major: 26, minor: 15 } as const;

export const minNodeVersion = `${minimum.major}.${minimum.minor}`;

/** `version` has the form of `process.versions.node`. Any other text is not supported. */
export function isSupportedNodeVersion(version: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  return major > minimum.major || (major === minimum.major && minor >= minimum.minor);
}
