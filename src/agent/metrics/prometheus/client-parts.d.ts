// biome-ignore-all lint/style/noDefaultExport: these CommonJS modules only have a default export
/**
 * Types for the client library's modules that the agent imports directly. The agent avoids the package's
 * entry point, which also loads the default collectors, `node:cluster` and OpenTelemetry and so
 * increases memory use.
 */
declare module "@prometheus-io/client/lib/registry.js" {
  export { Registry as default } from "@prometheus-io/client";
}

declare module "@prometheus-io/client/lib/counter.js" {
  export { Counter as default } from "@prometheus-io/client";
}

declare module "@prometheus-io/client/lib/gauge.js" {
  export { Gauge as default } from "@prometheus-io/client";
}

declare module "@prometheus-io/client/lib/histogram.js" {
  export { Histogram as default } from "@prometheus-io/client";
}
