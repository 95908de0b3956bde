import { bytesPerMiB } from "../../base/units.js";

/** Below this limit, the kernel kills the agent, or evicts its code until peers declare it failed. */
const minLimitBytes = 64 * bytesPerMiB;

/**
 * Returns a warning if the result of `process.constrainedMemory()` is too low for an agent. Without a
 * limit, that result is zero or a huge number.
 */
export function describeLowMemoryLimit(limitBytes: number): string | undefined {
  const isTooLow = limitBytes > 0 && limitBytes < minLimitBytes;
  if (!isTooLow) return undefined;
  return `Warning: memory limit is too low for the agent (${Math.floor(limitBytes / bytesPerMiB)} MiB), so it may be killed or declared failed. Allow 128 MiB for it, in addition to what the application needs.`;
}
