import { OperatorError } from "../base/errors.js";

/**
 * Throws on an unsupported Node.js, on which an agent could start and then fail later. npm only warns
 * about it. bin/gossipd.js has its own check, which must run before it loads any other file.
 */
export function checkNodeVersion(): void {
  if (Number.parseInt(process.versions.node, 10) >= 26) return;
  throw new OperatorError(
    `an embedded agent needs Node.js 26 or later, but this is ${process.versions.node}; upgrade Node.js, or run "gossipd agent" from the archive or the Debian package`,
  );
}
