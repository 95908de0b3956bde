/**
 * Length of an agent's metrics aggregation interval. Intervals start at multiples of this value.
 */
export const intervalMillis = 10_000;

/** Outbound network traffic. */
export interface Traffic {
  readonly packets: number;
  readonly udpBytes: number;
  readonly tcpBytes: number;
}

export const noTraffic: Traffic = { packets: 0, udpBytes: 0, tcpBytes: 0 };

export function addTraffic(a: Traffic, b: Traffic): Traffic {
  return {
    packets: a.packets + b.packets,
    udpBytes: a.udpBytes + b.udpBytes,
    tcpBytes: a.tcpBytes + b.tcpBytes,
  };
}

/**
 * Sums the traffic in a SIGUSR1 metrics dump over the intervals that start in [`from`, `to`), in
 * epoch ms. Both implementations count payload bytes, without UDP, TCP or IP headers.
 */
export function parseTraffic(dump: string, from: number, to: number): Traffic {
  const traffic = { ...noTraffic };
  for (const line of dump.split("\n")) {
    const counter = /^\[([^\]]+)\]\[C\] '[^']*memberlist\.(udp|tcp)\.sent': (.*)$/.exec(line);
    if (counter === null) continue;
    const [, time = "", protocol, aggregate = ""] = counter;
    const start = parseGoTime(time);
    if (start < from || start >= to) continue;
    const sum = numberAfter(aggregate, "Sum");
    if (protocol === "tcp") {
      traffic.tcpBytes += sum;
    } else {
      traffic.packets += numberAfter(aggregate, "Count");
      traffic.udpBytes += sum;
    }
  }
  return traffic;
}

/** Parses a Go timestamp such as `2026-11-21 17:25:30 +0000 UTC` into epoch ms. */
function parseGoTime(text: string): number {
  const match = /^(\S+) (\S+) ([+-]\d\d)(\d\d)/.exec(text);
  if (match === null) throw new Error(`invalid timestamp "${text}"`);
  const [, day, clock, hours, minutes] = match;
  return Date.parse(`${day}T${clock}${hours}:${minutes}`);
}

function numberAfter(text: string, name: string): number {
  const value = Number(new RegExp(`\\b${name}: ([\\d.]+)`).exec(text)?.[1]);
  if (Number.isNaN(value)) throw new Error(`no ${name} in "${text}"`);
  return value;
}
