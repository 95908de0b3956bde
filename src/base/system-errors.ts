import { getErrorMessage, OperatorError, type OperatorErrorCode } from "./errors.ts";

/** Go's messages for system errors, which Serf users and their scripts expect. */
const goErrorMessages: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EADDRINUSE: "address already in use",
  EADDRNOTAVAIL: "cannot assign requested address",
  EAFNOSUPPORT: "address family not supported by protocol",
  EBUSY: "device or resource busy",
  ECONNABORTED: "software caused connection abort",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset by peer",
  EDQUOT: "disk quota exceeded",
  EEXIST: "file exists",
  EHOSTUNREACH: "no route to host",
  EINVAL: "invalid argument",
  EIO: "input/output error",
  EISDIR: "is a directory",
  ELOOP: "too many levels of symbolic links",
  EMFILE: "too many open files",
  EMSGSIZE: "message too long",
  ENETUNREACH: "network is unreachable",
  ENFILE: "too many open files in system",
  ENOENT: "no such file or directory",
  ENOSPC: "no space left on device",
  ENOTDIR: "not a directory",
  EPERM: "operation not permitted",
  EPIPE: "broken pipe",
  EROFS: "read-only file system",
  ETIMEDOUT: "connection timed out",
};

/** Returns Go's message for an error code such as `ENOENT`, or undefined if the code is unknown. */
export function getErrnoMessage(code: string): string | undefined {
  return Object.hasOwn(goErrorMessages, code) ? goErrorMessages[code] : undefined;
}

/** Returns the code of a system error, such as `ENOENT`, or undefined if the error has none. */
export function getErrnoCode(error: unknown): string | undefined {
  // An OperatorError has a `code` too, but it is not an errno name.
  if (error instanceof OperatorError) return undefined;
  const code = error instanceof Error && "code" in error ? error.code : undefined;
  return typeof code === "string" ? code : undefined;
}

/** Returns Go's message for a system error, falling back to the error's own message. */
export function formatSystemError(error: unknown): string {
  return getErrnoMessage(getErrnoCode(error) ?? "") ?? getErrorMessage(error);
}

/** Classifies the system error of a failed `listen` or `bind` call. */
export function classifyListenError(error: unknown): OperatorErrorCode {
  const code = getErrnoCode(error);
  if (code === "EADDRINUSE") return "GOSSIPD_ERR_ADDRESS_IN_USE";
  return code === "EACCES" ? "GOSSIPD_ERR_PERMISSION_DENIED" : "GOSSIPD_ERR_LISTEN_FAILED";
}

/** Returns true if `error` means that the disk is full or read-only, or that access is denied. */
export function isUnwritableError(error: unknown): boolean {
  return ["ENOSPC", "EDQUOT", "EROFS", "EACCES", "EPERM"].includes(getErrnoCode(error) ?? "");
}

/**
 * Returns a `catch` handler that maps the system error `code` to undefined and rethrows all other
 * errors.
 */
export function ignoreErrorCode(code: string): (error: unknown) => undefined {
  return (error) => {
    if (getErrnoCode(error) !== code) throw error;
  };
}

export const ignoreMissingFile = ignoreErrorCode("ENOENT");
