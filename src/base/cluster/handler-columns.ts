import type { PoolServer } from "./pool-handlers.ts";

/** Joins the fields of a line of handler input. Only tabs and newlines would break the format. */
export function joinColumns(fields: readonly string[]): string {
  return fields.map((text) => text.replaceAll("\t", "\\t").replaceAll("\n", "\\n")).join("\t");
}

/** Formats a line of `SERF_POOL_SERVERS`. */
export function formatPoolServer({
  ip,
  node,
  tags,
}: Pick<PoolServer, "ip" | "node" | "tags">): string {
  return joinColumns([node, ip, tags.get("port") ?? "", tags.get("role") ?? ""]);
}
