import Counter from "prom-client/lib/counter.js";
import Histogram from "prom-client/lib/histogram.js";
import type Registry from "prom-client/lib/registry.js";
import type { Deed } from "../../observe/deed.js";
import { maxScripts, scriptLabel } from "./agent-families.js";
import type { MetricSource } from "./family.js";

const roundTripBuckets = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1];
const handlerBuckets = [0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];

/** Counts what the chronicle has and will be told; round trips only from now on. */
export function countSightings({ chronicle, serf }: MetricSource, registry: Registry): void {
  const registers = [registry];
  /** A counter that says 0 of each of its labels from the beginning, so that the first one is a rise. */
  const zeroed = (name: string, help: string, label: string, values: string[]): Counter => {
    const counter = new Counter({ name, help, labelNames: [label], registers });
    for (const value of values) counter.inc({ [label]: value }, 0);
    return counter;
  };
  const roundTrips = new Histogram({
    name: "gossipd_probe_round_trip_seconds",
    help: "How long the acks of direct pings took that came in time",
    buckets: roundTripBuckets,
    registers,
  });
  const troubles = zeroed(
    "gossipd_probe_troubles_total",
    "Probes that the direct ping alone did not answer in time, by what became of them",
    "outcome",
    ["late", "helped", "tcp", "lost"],
  );
  const raised = zeroed(
    "gossipd_suspicions_total",
    "Suspicions that began here, by whose verdict they were",
    "by",
    ["self", "others"],
  );
  const confirmed = new Counter({
    name: "gossipd_suspicion_confirmations_total",
    help: "Other members that suspected a suspect as well",
    registers,
  });
  const cleared = zeroed(
    "gossipd_suspicions_cleared_total",
    "Suspicions that were over with the member still there",
    "why",
    ["refuted", "we were cut off"],
  );
  const failed = zeroed(
    "gossipd_members_failed_total",
    "Members that counted as failed from then on, by what decided it",
    "why",
    ["timeout", "refused", "told"],
  );
  const stalls = zeroed(
    "gossipd_stalls_total",
    "Times that our own process did not run for a while",
    "how",
    ["paused", "busy", "clock"],
  );
  const handlerSeconds = new Histogram({
    name: "gossipd_handler_run_seconds",
    help: "How long runs of event handlers took",
    labelNames: ["script"],
    buckets: handlerBuckets,
    registers,
  });
  /** At most {@link maxScripts}: a reload may bring others. */
  const scripts = new Set<string>();

  const count = (deed: Deed): void => {
    switch (deed.kind) {
      case "probe":
        troubles.inc({ outcome: deed.outcome });
        return;
      case "suspected":
        raised.inc({ by: deed.by === serf.local.name ? "self" : "others" });
        return;
      case "confirmed":
        confirmed.inc();
        return;
      case "cleared":
        cleared.inc({ why: deed.why });
        return;
      case "gone":
        if (deed.state === "failed") failed.inc({ why: deed.why });
        return;
      case "stalled":
        stalls.inc({ how: deed.how });
        return;
      case "handler": {
        const label = scriptLabel(deed.script);
        if (scripts.size < maxScripts) scripts.add(label);
        const script = scripts.has(label) ? label : "others";
        handlerSeconds.observe({ script }, deed.took / 1_000);
      }
    }
  };
  for (const { deed } of chronicle.since(Number.NEGATIVE_INFINITY)) count(deed);
  chronicle.follow(({ deed }) => count(deed));
  chronicle.followRoundTrips((rtt) => roundTrips.observe(rtt / 1_000));
}
