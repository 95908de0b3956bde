import { closeSync, constants, openSync, readSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError } from "../../base/errors.ts";
import { getErrnoCode } from "../../base/system-errors.ts";

/** The pipe is polled because epoll does not report a writer that closed it before it was opened. */
const pollIntervalMs = 1;

/**
 * Reads a FIFO until its writer closes it, without blocking the event loop. Resolves immediately with an
 * empty buffer if there is no writer.
 *
 * Rejects with the underlying system error, or with {@link OperatorError} if a limit is exceeded.
 */
export async function readPipe(path: string, maxBytes: number, timeoutMs: number): Promise<Buffer> {
  const timeout = AbortSignal.timeout(timeoutMs);
  const buffer = Buffer.allocUnsafe(maxBytes + 1);
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    let total = 0;
    while (!timeout.aborted) {
      const length = readAvailable(fd, buffer.subarray(total));
      if (length === 0) return Buffer.from(buffer.subarray(0, total));
      if (length === undefined) await sleep(pollIntervalMs);
      else total += length;
      if (total > maxBytes) throw new OperatorError(`the writer sent more than ${maxBytes} bytes`);
    }
    throw new OperatorError(`the writer did not close it within ${timeoutMs / 1_000} s`);
  } finally {
    closeSync(fd);
  }
}

/** Returns the number of bytes read, or undefined if the read would block. */
function readAvailable(fd: number, buffer: Buffer): number | undefined {
  try {
    return readSync(fd, buffer);
  } catch (error) {
    if (getErrnoCode(error) === "EAGAIN") return undefined;
    throw error;
  }
}
