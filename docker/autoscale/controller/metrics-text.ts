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

  writeFamily("servers", "gauge", "Number of containers by lifecycle phase.", (pool, service) => {
    for (const [phase, count] of Object.entries(pool.counts)) {
      writeSample("servers", { service, phase }, count);
    }
  });
  writePerPool("target", "gauge", "Desired number of servers.", ({ decision }) => decision?.target);
  writePerPool("minimum", "gauge", "Current minimum pool size.", ({ size }) => size.minimum);
  writePerPool("maximum", "gauge", "Current maximum pool size.", ({ size }) => size.maximum);
  writeFamily("load", "gauge", "Measured load, summed over all servers.", ({ load }, service) => {
    for (const [metric, total] of load) writeSample("load", { service, metric }, total);
  });
  for (const bound of ["grow", "shrink"] as const) {
    writeFamily(
      `${bound}_threshold`,
      "gauge",
      `Per-server load threshold to ${bound} the pool.`,
      (pool, service) => {
        for (const [metric, threshold] of pool.service.thresholds) {
          writeSample(`${bound}_threshold`, { service, metric }, threshold[bound]);
        }
      },
    );
  }
  writePerPool(
    "queued",
    "gauge",
    "Number of requests queued at the proxies.",
    ({ queued }) => queued,
  );
  writePerPool(
    "started_total",
    "counter",
    "Total number of containers started.",
    ({ started }) => started,
  );
  writePerPool(
    "stopped_total",
    "counter",
    "Total number of containers stopped by the controller.",
    ({ stopped }) => stopped,
  );
  writePerPool(
    "ended_total",
    "counter",
    "Total number of containers that exited unexpectedly.",
    ({ ended }) => ended,
  );
  writeHeader("last_check_age_seconds", "gauge", "Seconds since the last successful check.");
  if (sinceCheck !== undefined) writeSample("last_check_age_seconds", {}, sinceCheck / 1_000);
  return `${lines.join("\n")}\n`;
}
