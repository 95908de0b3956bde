import { constants, networkInterfaces } from "node:os";
import { getErrorMessage, OperatorError, runIgnoringOperatorError } from "../../base/errors.ts";

type NetworkInterfaces = ReturnType<typeof networkInterfaces>;

/**
 * Returns the interfaces that have a carrier and an address. On Linux this needs a netlink socket, so it
 * throws {@link OperatorError} if a sandbox forbids those, or if file descriptors are exhausted.
 */
export function readInterfaces(): NetworkInterfaces {
  try {
    return networkInterfaces();
  } catch (error) {
    const reason = isForbidden(error)
      ? "AF_NETLINK sockets are not permitted (under systemd, add AF_NETLINK to RestrictAddressFamilies)"
      : getErrorMessage(error);
    throw new OperatorError(`cannot list this host's network addresses: ${reason}`, {
      cause: error,
    });
  }
}

/** Like {@link readInterfaces}, but returns no interfaces if they cannot be listed. */
export function tryReadInterfaces(): NetworkInterfaces {
  return runIgnoringOperatorError(readInterfaces) ?? {};
}

/** Node.js gives this error no specific code, and the sign of its number depends on the version. */
function isForbidden(error: unknown): boolean {
  const { EACCES, EAFNOSUPPORT, EPERM, EPROTONOSUPPORT } = constants.errno;
  const errno = error instanceof Error && "errno" in error ? Math.abs(Number(error.errno)) : 0;
  return [EACCES, EAFNOSUPPORT, EPERM, EPROTONOSUPPORT].includes(errno);
}
