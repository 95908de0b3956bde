import type { Plugin } from "rolldown";

const stubPrefix = "lazy:";

/**
 * A plugin that defers loading the modules that match `filter` until an export is used.
 *
 * A command imports many built-in modules that it may never call (child_process, zlib, dns, ...).
 * Loading them all adds 12 to 15 % to the agent's start-up CPU time, and re2js adds 2 MB.
 *
 * Each import is redirected to a stub that forwards property reads to the real module. The proxy is
 * the stub's prototype because Rolldown copies a CommonJS module's own properties when it is
 * imported, but keeps its prototype. Only named imports are supported.
 */
export function lazyImports(filter: RegExp): Plugin {
  return {
    name: "lazy-imports",
    resolveId: {
      filter: { id: filter },
      handler: (id, _importer, { kind }) =>
        kind === "import-statement" ? stubPrefix + id : { id, external: true },
    },
    load: {
      filter: { id: new RegExp(`^${stubPrefix}`) },
      handler: (id) => `let loaded;
        const get = (_, name) =>
          name === "__esModule" ? undefined : (loaded ??= require("${id.slice(stubPrefix.length)}"))[name];
        module.exports = Object.create(new Proxy({}, { get }));`,
    },
  };
}
