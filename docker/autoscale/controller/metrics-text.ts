import type { PoolReport } from "./pool.ts";

/**
 * Renders the pools in the Prometheus text format. Label values need no escaping, because they are
 * validated service names or fixed strings.
 */
export function renderMetrics(
  pools: readonly PoolReport[],
  sinceCheck: number | undefined,
): string {
  const lines: string[] = [];
  const writeHeader = (name: string, kind: "gauge" | "counter", help: string): void => {
    lines.push(`# HELP autoscale_${name} ${help}`, `# TYPE autoscale_${name} ${kind}`);
  };
  const writeSample = (
    name: string,
    labels: Readonly<Record<string, string>>,
    sampleValue: number,
  ): void => {
    const pairs = Object.entries(labels).map(([label, text]) => `${label}="${text}"`);
    lines.push(`autoscale_${name}{${pairs.join(",")}} ${sampleValue}`);
  };
  const writeFamily = (
    name: string,
    kind: "gauge" | "counter",
    help: string,
    read: (pool: PoolReport, service: string) => void,
  ): void => {
    writeHeader(name, kind, help);
    for (const pool of pools) read(pool, pool.service.name);
  };
  const writePerPool = (
    name: string,
    kind: "gauge" | "counter",
    help: string,
    read: (pool: PoolReport) => number | undefined,
  ): void => {
    writeFamily(name, kind, help, (pool, service) => {
      const sampleValue = read(pool);
      if (sampleValue !== undefined) writeSample(name, { service }, sampleValue);
    });
  };

  writeFamily(
    "servers",
    "gauge",
    "Containers of the pool by how far they are.",
    (pool, service) => {
      for (const [phase, count] of Object.entries(pool.counts)) {
        writeSample("servers", { service, phase }, count);
      }
    },
  );
  writePerPool(
    "target",
    "gauge",
    "Servers that there should be.",
    ({ decision }) => decision?.target,
  );
  writePerPool(
    "minimum",
    "gauge",
    "Servers that there are at least now.",
    ({ size }) => size.minimum,
  );
  writePerPool(
    "maximum",
    "gauge",
    "Servers that there are at most now.",
    ({ size }) => size.maximum,
  );
  writeFamily("load", "gauge", "What was measured, over all servers.", ({ load }, service) => {
    for (const [metric, total] of load) writeSample("load", { service, metric }, total);
  });
  for (const bound of ["grow", "shrink"] as const) {
    writeFamily(`${bound}_threshold`, "gauge", `Per server, to ${bound}.`, (pool, service) => {
      for (const [metric, threshold] of pool.service.thresholds) {
        writeSample(`${bound}_threshold`, { service, metric }, threshold[bound]);
      }
    });
  }
  writePerPool("queued", "gauge", "Requests that wait for a server.", ({ queued }) => queued);
  writePerPool(
    "started_total",
    "counter",
    "Containers that were started.",
    ({ started }) => started,
  );
  writePerPool(
    "stopped_total",
    "counter",
    "Containers that were stopped.",
    ({ stopped }) => stopped,
  );
  writePerPool(
    "ended_total",
    "counter",
    "Containers that ended by themselves.",
    ({ ended }) => ended,
  );
  writeHeader("last_check_age_seconds", "gauge", "Since the last check that succeeded.");
  if (sinceCheck !== undefined) writeSample("last_check_age_seconds", {}, sinceCheck / 1_000);
  return `${lines.join("\n")}\n`;
}
