/**
 * Runs `fn` as an unprivileged user, so that file permissions apply even when the tests run as
 * root.
 */
export async function asUnprivilegedUser(fn: () => unknown): Promise<void> {
  const user = process.geteuid?.();
  if (user === 0) process.seteuid?.(65_534);
  try {
    await fn();
  } finally {
    if (user === 0) process.seteuid?.(0);
  }
}
