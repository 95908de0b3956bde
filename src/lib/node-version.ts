import { OperatorError } from "../base/errors.ts";
import { isSupportedNodeVersion, minNodeVersion } from "../system/node-version.ts";

/** What a program on an older Node.js can do instead. The archive and the package include their own. */
const alternatives = {
  "an embedded agent": 'run "gossipd agent"',
  RpcClient: "run the gossipd commands",
} as const;

/**
 * Throws on an unsupported Node.js, on which the library could start and then fail later. npm only warns
 * about it. bin/gossipd.js has its own check, which must run before it loads any other file.
 */
export function checkNodeVersion(feature: keyof typeof alternatives): void {
  if (isSupportedNodeVersion(process.versions.node)) return;
  throw new OperatorError(
    `${feature} needs Node.js ${minNodeVersion} or later, but this is ${process.versions.node}; upgrade Node.js, or ${alternatives[feature]} from the archive or the Debian package`,
  );
}
