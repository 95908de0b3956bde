import { OperatorError, type OperatorErrorCode, reasonOf } from "./errors.js";

/** What Go, and so Serf's users and their scripts, call the errors of the system. */
const goTexts: Readonly<Record<string, string>> = {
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

/** Go's words for an error such as `ENOENT`, undefined if they are not known. */
export function systemText(code: string): string | undefined {
  return Object.hasOwn(goTexts, code) ? goTexts[code] : undefined;
}

/** `ENOENT` and the like; undefined if `thrown` is no error of the system. */
export function systemCode(thrown: unknown): string | undefined {
  // An OperatorError has a `code` too, but it is not an errno name.
  if (thrown instanceof OperatorError) return undefined;
  const code = thrown instanceof Error && "code" in thrown ? thrown.code : undefined;
  return typeof code === "string" ? code : undefined;
}

/** Why the system refused something, in Go's words if there are any; of other errors the message. */
export function systemFault(thrown: unknown): string {
  return systemText(systemCode(thrown) ?? "") ?? reasonOf(thrown);
}

/** Classifies the system error of a failed `listen` or `bind` call. */
export function listenErrorCode(thrown: unknown): OperatorErrorCode {
  const code = systemCode(thrown);
  if (code === "EADDRINUSE") return "GOSSIPD_ERR_ADDRESS_IN_USE";
  return code === "EACCES" ? "GOSSIPD_ERR_PERMISSION_DENIED" : "GOSSIPD_ERR_LISTEN_FAILED";
}
