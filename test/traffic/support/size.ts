/**
 * Whether to run the tests with more rounds and larger pools (`npm run test:lb -- --full`). CI does
 * so only for the differential matrix, so no other test case may depend on this flag to be defined.
 */
export const isFullRun = process.env.TEST_LB_FULL !== undefined;

/** Selects a test parameter according to {@link isFullRun}. */
export function quickOrFull(quick: number, full: number): number {
  return isFullRun ? full : quick;
}
