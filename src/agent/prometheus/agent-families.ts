import { getProgramName } from "../../base/shell-words.js";
import type { HandlerState } from "../../observe/handler-run.js";
import { countOpenFiles } from "../../system/processes.js";
import { packageVersion } from "../status/package-version.js";
import { fieldFamilies, type MetricFamilies, type MetricFamily } from "./family.js";

/**
 * Process metrics under the standard Prometheus names. prom-client's default collectors would use
 * more memory than all other metrics together.
 */
export const processFamilies: MetricFamilies = {
  "gossipd_build_info{version,node_version}": {
    help: "Always 1: the versions of this program and of what runs it",
    read: () => ({ [packageVersion]: { [process.versions.node]: 1 } }),
  },
  "gossipd_node_info{node}": {
    help: "Always 1: the name of our own member",
    read: ({ serf }) => ({ [serf.local.name]: 1 }),
  },
  "gossipd_event_loop_delay_seconds{percentile}": {
    help: "How late timers came in the last minute",
    read: ({ loop }) => {
      const { max, p50, p99 } = loop.delays();
      return { 50: p50 / 1_000, 99: p99 / 1_000, 100: max / 1_000 };
    },
  },
  process_start_time_seconds: {
    help: "When the process began, in seconds since 1970",
    read: () => performance.timeOrigin / 1_000,
  },
  process_cpu_seconds_total: {
    help: "Time that processors worked for the process",
    read: () => {
      const { system, user } = process.cpuUsage();
      return (system + user) / 1e6;
    },
  },
  process_resident_memory_bytes: {
    help: "Memory of the process that is in RAM",
    read: () => process.memoryUsage.rss(),
  },
  process_open_fds: {
    help: "Files and connections that the process has open",
    read: countOpenFiles,
  },
};

/** Maximum number of distinct `script` label values. Scripts come from the configuration. */
export const maxScriptLabels = 64;

/** Maximum length of the `script` label. */
const maxScriptLength = 120;

/** Event handler metrics. Run durations are recorded separately from the event history. */
export const handlerFamilies: MetricFamilies = {
  "gossipd_handler_runs_total{script}": {
    help: "Runs of event handlers that have ended",
    read: perScript(({ counts }) => counts.runs),
  },
  "gossipd_handler_failures_total{script}": {
    help: "Runs of event handlers that failed, those that ran too long included",
    read: perScript(({ counts }) => counts.failures),
  },
  "gossipd_handler_timeouts_total{script}": {
    help: "Runs of event handlers that were ended because they ran too long",
    read: perScript(({ counts }) => counts.timeouts),
  },
  "gossipd_handler_retries_total{script}": {
    help: "Runs of event handlers that repeated one that had failed",
    read: perScript(({ counts }) => counts.retries),
  },
  "gossipd_handler_given_up_total{script}": {
    help: "Events that a handler failed at as often as they may be tried",
    read: perScript(({ counts }) => counts.givenUp),
  },
  "gossipd_handler_waiting{script}": {
    help: "Members and messages that wait for a handler",
    read: perScript(({ waiting }) => waiting),
  },
  "gossipd_handler_running{script}": {
    help: "1 while the handler runs",
    read: perScript(({ running }) => Number(running !== null)),
  },
  "gossipd_handler_failing{script}": {
    help: "1 if the run that ended last failed",
    read: perScript(({ lastRun }) => Number(lastRun !== null && lastRun.result !== "ok"), Math.max),
  },
  "gossipd_handler_events_lost_total{reason}": {
    help: "Events that no handler was told of: there was no room, or the time of a query was over",
    read: ({ hub: { counters } }) => ({ dropped: counters.dropped, expired: counters.expired }),
  },
  gossipd_handler_changes_merged_total: {
    help: "Changes of members that newer ones replaced while they waited for a handler",
    read: ({ hub }) => hub.counters.merged,
  },
};

/** Converts a program path to a label value by truncating it and replacing control characters. */
export function toScriptLabel(program: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern exists to remove control characters
  return program.slice(0, maxScriptLength).replace(/[\u0000-\u001f\u007f]/g, " ");
}

/**
 * Creates a reader with one value per script. `combine` merges handlers that share a label, such as
 * the event and state handlers of one script.
 */
function perScript(
  getValue: (handler: HandlerState) => number,
  combine = (a: number, b: number): number => a + b,
): MetricFamily["read"] {
  return ({ handlerStates }) => {
    const byLabel = new Map<string, number>();
    for (const handler of handlerStates().slice(0, maxScriptLabels)) {
      const label = toScriptLabel(getProgramName(handler.script));
      byLabel.set(label, combine(byLabel.get(label) ?? 0, getValue(handler)));
    }
    return [...byLabel];
  };
}

/** Metrics for RPC, HTTP and DNS clients. */
export const clientFamilies: MetricFamilies = {
  gossipd_rpc_clients: {
    help: "RPC clients that are connected",
    read: ({ rpc }) => rpc.connections,
  },
  "gossipd_rpc_clients_total{result}": {
    help: "RPC clients that connected",
    read: ({ rpc: { counters } }) => ({ accepted: counters.accepted, refused: counters.refused }),
  },
  ...fieldFamilies(({ rpc }) => rpc.counters, {
    requests: "gossipd_rpc_requests_total Commands of RPC clients",
    droppedRecords:
      "gossipd_rpc_records_dropped_total Records of streams that slow RPC clients did not take",
  }),
  ...fieldFamilies(({ http }) => http?.stats, {
    connections: "gossipd_http_clients HTTP connections that are open",
    streams: "gossipd_http_streams Event streams over HTTP that are open",
    streamsCut:
      "gossipd_http_streams_cut_total Event streams over HTTP that were ended because the reader was too slow",
    answers: "gossipd_http_answers_total{status} Answers over HTTP by the class of their status",
  }),
  "gossipd_dns_answers_total{protocol,rcode}": {
    help: "Answers in DNS by protocol and response code",
    read: ({ dns }) =>
      Array.from(dns.figures?.answers ?? [], ([key, value]) => {
        const [protocol = "", rcode = ""] = key.split(" ");
        return [protocol, { [rcode]: value }];
      }),
  },
  ...fieldFamilies(({ dns }) => dns.figures, {
    truncated:
      "gossipd_dns_truncated_total Answers in DNS that told of a part of the members only, as not all fitted",
    dropped:
      "gossipd_dns_dropped_total{reason} Questions in DNS without an answer, as there were too many or the asker may not ask",
  }),
};
