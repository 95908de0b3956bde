import { listDeclaredServers } from "./config-servers.js";
import type { HaproxyPoolLayout } from "./observe.js";
import type { ParsedHaproxyConfig, PoolLocation } from "./parsed-config.js";

/**
 * Sorts the servers in each pool's backend into managed, static and unmanaged ones. A file that is
 * generated from a template has no static servers.
 */
export function buildPoolLayouts(
  config: ParsedHaproxyConfig,
  locations: readonly PoolLocation[],
  isFromTemplate: boolean,
): readonly HaproxyPoolLayout[] {
  const declared = listDeclaredServers(config);
  return locations.map(({ pool, section, lines, lineNumbers }) => {
    const managed = new Set(lines.map(({ name }) => name));
    const unmanaged = new Set<string>();
    const statics = new Set<string>();
    for (const { backend, name, line, disabled } of declared) {
      if (backend !== section.name || managed.has(name)) continue;
      const isStatic = !isFromTemplate && !disabled && lineNumbers.has(line);
      (isStatic ? statics : unmanaged).add(name);
    }
    return { pool, backend: section.name, lines, unmanaged, statics };
  });
}
