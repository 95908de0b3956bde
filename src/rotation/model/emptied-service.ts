import type { DesiredServer } from "./desired-state.ts";
import type { TagSelector } from "./selector.ts";
import { sanitizeLine } from "./validation.ts";

/** Maximum length of a service's label, which is sent in a query response. */
const maxLabelLength = 64;

/**
 * Returns the service of the handler pool that has no usable server without `node`, as `TAG=VALUE`.
 *
 * An agent has only one handler pool, so a script that maintains several backends selects all of their
 * members. One backend can then be empty although the pool is not.
 */
export function findEmptiedService(
  node: string,
  selector: TagSelector,
  servers: readonly DesiredServer[],
  isUsable: (node: string) => boolean,
): string | undefined {
  const tag = selectReportingTag(selector);
  const service = servers.find((server) => server.node === node)?.tags.get(tag);
  if (service === undefined) return undefined;
  const hasOtherServer = servers.some(
    (other) => other.node !== node && other.tags.get(tag) === service && isUsable(other.node),
  );
  return hasOtherServer ? undefined : formatServiceLabel(tag, service);
}

export function formatServiceLabel(tag: string, value: string): string {
  return sanitizeLine(`${tag}=${value}`, maxLabelLength);
}

/**
 * Returns the tag by which reports group a pool's members into services. That is `role`, which scripts
 * get as a field of its own, unless the selector lists the values of another tag instead, as in
 * `app in (shop|blog)`. The rotation's safeguards use it only if the selector requires no other tag.
 */
export function selectReportingTag({ terms }: TagSelector): string {
  const required = terms.filter(({ negated }) => !negated);
  if (required.some(({ tag }) => tag === "role")) return "role";
  return required.find(({ values }) => values !== undefined && values.size > 1)?.tag ?? "role";
}
