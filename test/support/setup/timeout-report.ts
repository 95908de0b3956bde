import { afterEach } from "vitest";

// A timeout names only the test. What the event loop still waits for tells a stuck file system call
// (FSReqPromise) from a child process, a socket or a promise that nothing will settle.
afterEach(({ task }) => {
  if (!task.result?.errors?.some(({ message }) => message.startsWith("Test timed out"))) return;
  const resources = process.getActiveResourcesInfo().join(", ");
  process.stderr.write(`Active resources after "${task.name}" timed out: ${resources}\n`);
});
