import { renameSync, rmSync, writeFileSync } from "node:fs";

/**
 * Writes a temporary file and renames it to `path`, so that readers never see partial content. The
 * umask applies to `mode`, and a symlink at `path` is replaced. It blocks, and the result may not
 * survive a power loss; use `replaceFile` for state. Throws system errors unchanged.
 */
export function writeAndRenameSync(path: string, text: string, mode: number): void {
  const tempPath = `${path}.${process.pid}.tmp`;
  try {
    rmSync(tempPath, { force: true });
    writeFileSync(tempPath, text, { flag: "wx", mode });
    renameSync(tempPath, path);
  } catch (error) {
    rmSync(tempPath, { force: true });
    throw error;
  }
}
