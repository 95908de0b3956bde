// biome-ignore-all lint/style/noDefaultExport: these CommonJS modules only have a default export
/**
 * Types for the prom-client modules that the agent imports directly. The package's entry point also
 * loads the default collectors, `node:cluster` and OpenTelemetry, which would add 5 MB.
 */
declare module "prom-client/lib/registry.js" {
  export { Registry as default } from "prom-client";
}

declare module "prom-client/lib/counter.js" {
  export { Counter as default } from "prom-client";
}

declare module "prom-client/lib/gauge.js" {
  export { Gauge as default } from "prom-client";
}

declare module "prom-client/lib/histogram.js" {
  export { Histogram as default } from "prom-client";
}
