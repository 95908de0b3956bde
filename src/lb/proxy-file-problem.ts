import { catchOperatorError, OperatorError } from "../base/errors.js";
import type { BalancerConfig } from "./config/config.js";
import { tryReadProxyFile } from "./config/proxy-file-warnings.js";
import { findManagedBlocks } from "./file/marker.js";

/**
 * Describes why the balancer cannot manage its file at present. This is not an error, because the
 * file may be created or corrected after the agent has started.
 */
export function findProxyFileProblem(balancer: BalancerConfig): string | undefined {
  const { file, name, pools, template } = balancer;
  const [key, path] = template === undefined ? ["config", file] : ["template", template];
  const text = tryReadProxyFile(path);
  if (typeof text !== "string")
    return `balancer ${name}: cannot read ${path}: ${text.message}; check the file and the balancer's "${key}" key`;
  if (template !== undefined) return undefined;
  const names = pools.map((pool) => pool.name);
  const blocks = catchOperatorError(() => findManagedBlocks(text, names, { file }));
  return blocks instanceof OperatorError ? `balancer ${name}: ${blocks.message}` : undefined;
}
