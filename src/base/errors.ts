/**
 * Indicates a bug in gossipd: an internal invariant was violated. It stops the agent or fails the
 * simulation.
 */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/**
 * Identifies the kind of an {@link OperatorError}. Codes are stable across releases, but messages
 * are not, so branch on the code. Later releases may add codes.
 */
export type OperatorErrorCode =
  /** The operation failed, and none of the other error codes applies. */
  | "GOSSIPD_ERR_FAILED"
  /** An argument or option is unknown, has the wrong type or is out of range. */
  | "GOSSIPD_ERR_INVALID_ARGUMENT"
  /** A setting is invalid, or it refers to a file that is invalid or unreadable. */
  | "GOSSIPD_ERR_INVALID_CONFIG"
  /** A member filter is not a valid regular expression. */
  | "GOSSIPD_ERR_INVALID_FILTER"
  /** A user event, query, query response or tag set exceeds its size limit. */
  | "GOSSIPD_ERR_TOO_LARGE"
  /** The gossip or RPC address is in use, usually by another agent. */
  | "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE"
  /** The HTTP or DNS address is in use. */
  | "GOSSIPD_ERR_ADDRESS_IN_USE"
  /** The agent could not listen on an address, and no more specific error code applies. */
  | "GOSSIPD_ERR_LISTEN_FAILED"
  /** The operating system denied access to a port or socket. */
  | "GOSSIPD_ERR_PERMISSION_DENIED"
  /** A host name could not be resolved. */
  | "GOSSIPD_ERR_HOST_NOT_FOUND"
  /** Nothing is listening on the RPC address. */
  | "GOSSIPD_ERR_CONNECTION_REFUSED"
  /** The client could not connect to the RPC address, and no more specific error code applies. */
  | "GOSSIPD_ERR_CONNECT_FAILED"
  /** The RPC connection was closed or lost. */
  | "GOSSIPD_ERR_CONNECTION_CLOSED"
  /** The RPC connection attempt or an RPC request timed out. */
  | "GOSSIPD_ERR_TIMEOUT"
  /** The peer sent data that is not a valid RPC response. */
  | "GOSSIPD_ERR_PROTOCOL"
  /** The agent requires an RPC auth token and none was sent. */
  | "GOSSIPD_ERR_AUTH_REQUIRED"
  /** The agent rejected the RPC auth token. */
  | "GOSSIPD_ERR_AUTH_INVALID"
  /** The agent is Serf and does not support the request. */
  | "GOSSIPD_ERR_UNSUPPORTED"
  /** None of the given addresses could be joined. */
  | "GOSSIPD_ERR_JOIN_FAILED"
  /** The query is past its deadline or is no longer pending. */
  | "GOSSIPD_ERR_QUERY_EXPIRED"
  /** A keyring operation failed. The error is a `KeyError` with a `report`. */
  | "GOSSIPD_ERR_KEY_OPERATION_FAILED"
  /** The embedded agent has stopped or left the cluster. */
  | "GOSSIPD_ERR_AGENT_STOPPED";

/** Options for the {@link OperatorError} constructor. */
export interface OperatorErrorOptions {
  /** The underlying error. */
  readonly cause?: unknown;
  /** Defaults to the code of `cause` if that is an OperatorError, otherwise to `GOSSIPD_ERR_FAILED`. */
  readonly code?: OperatorErrorCode | undefined;
}

/**
 * An error that the operator must fix. The message is a single line that identifies the relevant
 * option, file or address and describes the problem. The CLI prints the message without a stack
 * trace and exits with code 1.
 */
export class OperatorError extends Error {
  override readonly name = "OperatorError";
  readonly code: OperatorErrorCode;

  constructor(message?: string, options?: OperatorErrorOptions) {
    super(message, options);
    const inherited = options?.cause instanceof OperatorError ? options.cause.code : undefined;
    this.code = options?.code ?? inherited ?? "GOSSIPD_ERR_FAILED";
  }
}

/** Returns `error` if it has a specific code, otherwise an error with the same message and `code`. */
export function withDefaultErrorCode(error: OperatorError, code: OperatorErrorCode): OperatorError {
  if (error.code !== "GOSSIPD_ERR_FAILED" || code === error.code) return error;
  return new OperatorError(error.message, { cause: error, code });
}

/** Returns the message of a caught value, for use in a log line or another error. */
export function getErrorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Throws {@link InvariantError} unless `condition` is true. Use it only for conditions that can
 * fail through a bug in gossipd.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}

/** Returns a caught value if it is an {@link OperatorError}, and rethrows anything else. */
export function asOperatorErrorOrRethrow(error: unknown): OperatorError {
  if (error instanceof OperatorError) return error;
  throw error;
}

/** Swallows a caught {@link OperatorError} and rethrows anything else. */
export function ignoreOperatorError(error: unknown): undefined {
  asOperatorErrorOrRethrow(error);
}

/**
 * Returns the result of `run`, or the {@link OperatorError} that it throws. Other errors propagate.
 */
export function catchOperatorError<T>(run: () => T): T | OperatorError {
  try {
    return run();
  } catch (error) {
    return asOperatorErrorOrRethrow(error);
  }
}

/**
 * Returns the result of `run`, or undefined if it throws an {@link OperatorError}. Other errors
 * propagate.
 */
export function runIgnoringOperatorError<T>(run: () => T): T | undefined {
  const result = catchOperatorError(run);
  return result instanceof OperatorError ? undefined : result;
}

/**
 * Runs `step` and returns its result. If it throws an {@link OperatorError}, `prefix` is prepended
 * to the message.
 */
export function withErrorPrefix<T>(prefix: string, step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw wrapOperatorError(prefix, error);
  }
}

/** Async version of {@link withErrorPrefix}. */
export async function withErrorPrefixAsync<T>(prefix: string, step: () => Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (error) {
    throw wrapOperatorError(prefix, error);
  }
}

/**
 * Wraps a caught {@link OperatorError}, prepending `prefix` to its message. Rethrows any other
 * error.
 */
export function wrapOperatorError(prefix: string, error: unknown): OperatorError {
  return new OperatorError(`${prefix}: ${asOperatorErrorOrRethrow(error).message}`, {
    cause: error,
  });
}
