import { formatIp, parseIp } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { attempt, type Refuse, refuseAtOnce } from "../config/faults.js";
import type { Settings } from "../config/settings.js";
import { naming } from "../disk/system-errors.js";
import { splitRpcAddress } from "../net/addresses.js";
import type { MetricSink } from "./metrics.js";
import { openStatsd, openStatsite, type ServerAddress } from "./server-sink.js";

/** The servers that an operator named. */
export interface MetricServers {
  readonly statsd: ServerAddress | undefined;
  readonly statsite: ServerAddress | undefined;
}

/**
 * Takes the addresses apart; to one that is refused nothing is sent. A name that is not known yet is no
 * error: it is looked up again later.
 */
export function metricServers(
  settings: Pick<Settings, "statsdAddr" | "statsiteAddr">,
  refuse: Refuse = refuseAtOnce,
): MetricServers {
  return {
    statsd: attempt(refuse, () => parseServer("statsd_addr", settings.statsdAddr)),
    statsite: attempt(refuse, () => parseServer("statsite_addr", settings.statsiteAddr)),
  };
}

export function openSinks({ statsd, statsite }: MetricServers, log: Log): MetricSink[] {
  const sinks = [statsite && openStatsite(statsite, log), statsd && openStatsd(statsd, log)];
  return sinks.filter((sink) => sink !== undefined);
}

function parseServer(key: string, text: string): ServerAddress | undefined {
  if (text === "") return undefined;
  return naming(`Invalid ${key}`, () => {
    const { host, port } = splitRpcAddress(text);
    if (port === 0) throw new OperatorError(`address ${text}: invalid port`);
    // Go takes an empty host for this one.
    const name = host === "" ? "localhost" : host;
    const ip = parseIp(name);
    return { host: name, ip: ip && formatIp(ip), port };
  });
}
