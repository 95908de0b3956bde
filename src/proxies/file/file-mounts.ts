// A bind mount of a single file refers to its inode. Once the file has been replaced by a rename, a
// container with such a mount keeps the old copy, and its reloads succeed without any effect.
import { realpath } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { OperatorError } from "../../base/errors.ts";
import { readProcFile } from "../../system/processes/processes.ts";

/** A line of /proc/PID/mountinfo (see proc(5)). */
interface Mount {
  readonly device: string;
  /** The path of the mounted file or directory within its file system. */
  readonly root: string;
  readonly mountPoint: string;
}

/** The kernel appends this to the root of a mount whose file has been unlinked. */
const deletedSuffix = "//deleted";

/**
 * Throws OperatorError if the process is known to load an old copy of `file`. `configPaths` are the
 * files and directories that it loads.
 */
export async function rejectStaleMount(
  pid: number,
  file: string,
  configPaths: readonly string[] = [],
): Promise<void> {
  const mount = (await listFileMounts(pid, file)).findLast(({ mountPoint }) =>
    configPaths.some((path) => path === mountPoint || path === dirname(mountPoint)),
  );
  if (!mount?.root.endsWith(deletedSuffix)) return;
  throw new OperatorError(
    `process ${pid} sees an old copy of ${file}, which it has mounted as a single file at ${mount.mountPoint}; mount the directory instead`,
  );
}

/** Returns the process's mounts of our `file` and of the copies that it has replaced. */
export async function listFileMounts(pid: number, file: string): Promise<readonly Mount[]> {
  const path = await realpath(file).catch(() => file);
  const own = (await readMounts("self"))
    .filter(({ mountPoint }) => join(path, "/").startsWith(join(mountPoint, "/")))
    .sort((a, b) => a.mountPoint.length - b.mountPoint.length)
    .at(-1);
  if (own === undefined) return [];
  const source = join(own.root, relative(own.mountPoint, path));
  return (await readMounts(pid)).filter(
    ({ device, root }) => device === own.device && [source, source + deletedSuffix].includes(root),
  );
}

async function readMounts(pid: number | "self"): Promise<readonly Mount[]> {
  const lines = (await readProcFile(`${pid}/mountinfo`))?.match(/.+/g) ?? [];
  return lines.map((line) => {
    const [, , device = "", root = "", mountPoint = ""] = line.split(" ", 5).map(decodeOctal);
    return { device, root, mountPoint };
  });
}

function decodeOctal(field: string): string {
  return field.replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8)));
}
