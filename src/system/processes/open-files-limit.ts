/**
 * Node.js raises its soft limit on open files to the hard limit, and its children inherit that. A
 * high limit breaks programs that use select() or close every possible descriptor. Node.js cannot
 * set a child's limit, so a shell restores the one that the launcher has saved for the application
 * of `gossipd run`. Handlers and checks keep the raised limit, which a proxy that they start needs.
 */

let originalLimit: number | undefined;

/** Takes the output of `ulimit -Sn`, or undefined if gossipd was started without a launcher. */
export function setOriginalOpenFilesLimit(text: string | undefined): void {
  originalLimit = /^\d+$/.test(text ?? "") ? Number(text) : undefined;
}

/** Returns the soft limit that gossipd was started with, if it is known and finite. */
export function getOriginalOpenFilesLimit(): number | undefined {
  return originalLimit;
}

/** Returns a shell script that runs `script` with the original limit. Line numbers do not change. */
export function withOriginalOpenFilesLimit(script: string): string {
  return originalLimit === undefined ? script : `ulimit -Sn ${originalLimit} 2>&-; ${script}`;
}
