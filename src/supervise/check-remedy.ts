/**
 * Returns advice for a failure that the readiness check itself may have caused. The check uses up a
 * rate limit like any client, and does so on all servers at about the same time. The check still fails,
 * because standbys and overloaded servers answer with the same status.
 */
export function findCheckRemedy(httpStatus: number | undefined): string | undefined {
  return httpStatus === 429
    ? "if the application has a rate limit, exempt the checked path from it"
    : undefined;
}
