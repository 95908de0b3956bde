/**
 * Whether to run the full test matrix (`npm run test:lb -- --full`) instead of the reduced one for
 * CI.
 */
export const isFullRun = process.env.TEST_LB_FULL !== undefined;

/** Selects a test parameter according to {@link isFullRun}. */
export function quickOrFull(quick: number, full: number): number {
  return isFullRun ? full : quick;
}
