// The options of all bundles that run on Node.js, and the bundles other than the command line's.
import { builtinModules } from "node:module";
import { resolve } from "node:path";
import { type BuildOptions, build, type Plugin, type RolldownOutput } from "rolldown";
import { esmExternalRequirePlugin } from "rolldown/plugins";

interface NodeBundleOptions extends BuildOptions {
  /** The {@link externalPackages} that are not external to Rolldown, because the bundle deals with them. */
  readonly except?: readonly string[];
}

/**
 * Packages that are loaded on first use, from wherever npm installed them. Every other package is
 * needed at start-up and is bundled; see third-party.ts.
 */
const externalPackages = [
  "@hono/node-server",
  "@prometheus-io/client",
  "commander",
  "diff",
  "hono",
  "liquidjs",
  "pino",
  "re2js",
];

/**
 * The external packages that bundlers resolve to CommonJS. Their `require` of a built-in module fails
 * in an application that is bundled as an ES module, so the library includes them.
 */
const commonJsPackages = ["liquidjs", "@prometheus-io/client"];

/** Without bundling, the agent takes 3.5 times the CPU time to start and 5.7 MB more memory. */
export function bundleForNode({
  except = [],
  output,
  ...options
}: NodeBundleOptions): Promise<RolldownOutput> {
  return build({
    platform: "node",
    // Some modules are lazy for one command and part of the start-up of another.
    checks: { ineffectiveDynamicImport: false, pluginTimings: false },
    resolve: { mainFields: ["module", "main"] },
    external: externalPackages
      .filter((name) => !except.includes(name))
      .map((name) => new RegExp(`^${RegExp.escape(name)}($|/)`)),
    output: { sourcemap: true, sourcemapExcludeSources: true, ...output },
    ...options,
  });
}

/** For bundles that own their process or thread, and may therefore change how stacks are printed. */
export function mapStacks(entry: string): Plugin {
  const module = JSON.stringify(resolve("src/cli/source-mapped-stacks.ts"));
  return {
    name: "map-stacks",
    transform: {
      filter: { id: resolve(entry) },
      // The import shares the first line, so that no other line moves in the source map.
      handler: (code) => ({ code: `import ${module};${code}`, map: null }),
    },
  };
}

/**
 * The library is not minified, so that its stack traces are readable without source maps too. It
 * reads no files of the package, so that an application can bundle it. A program that only uses
 * RpcClient does not load the agent's chunk.
 */
export function bundleLibrary(
  outdir: string,
  { version, statusPage }: { readonly version: string; readonly statusPage: string },
): Promise<RolldownOutput> {
  const define = {
    INLINED_VERSION: JSON.stringify(version),
    INLINED_PAGE: JSON.stringify(statusPage),
  };
  const builtins = builtinModules.flatMap((name) => [name, `node:${name}`]);
  return bundleForNode({
    input: "src/lib/index.ts",
    except: commonJsPackages,
    // This turns `require` of a built-in module into an import, which works in every output format.
    plugins: [esmExternalRequirePlugin({ external: builtins })],
    transform: { define },
    output: { dir: `${outdir}/lib` },
  });
}

export function bundleSimulator(outdir: string): Promise<RolldownOutput> {
  const input = "src/sim/report/worker.ts";
  return bundleForNode({
    input,
    plugins: [mapStacks(input)],
    output: { file: `${outdir}/simulate/worker.js`, codeSplitting: false },
  });
}
