import { routesBlock, servicesBlock } from "../block-names.js";
import { replaceManagedBlocks } from "../file/marker.js";
import type { DesiredService } from "../model.js";

/**
 * The request's host without its port and trailing dot, like nginx's `$host`. With `req.hdr`, a rule
 * would also match any element of a comma-separated list.
 */
const requestHost = "req.fhdr(host),field(1,:),rtrim(.)";

/**
 * Returns `text` with a backend for each service in its `services` block, and a rule for each host
 * in all of its `routes` blocks. A backend without servers answers 503.
 */
export function replaceServiceBlocks(
  text: string,
  services: readonly DesiredService[],
  getServerLines: (pool: string) => readonly string[],
): string {
  const backends = services.flatMap(({ pool }) => [
    `backend ${pool}`,
    ...["mode http", ...getServerLines(pool)].map((line) => `    ${line}`),
  ]);
  // HAProxy accepts at most 64 words on a line, so each host has its own rule.
  const rules = services.flatMap(({ hosts, pool }) =>
    hosts.map((host) => `use_backend ${pool} if { ${requestHost} -i -m str ${host} }`),
  );
  const blocks = new Map([
    [servicesBlock, backends],
    [routesBlock, rules],
  ]);
  return replaceManagedBlocks(text, blocks, { optional: [...blocks.keys()] });
}
