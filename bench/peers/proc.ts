import { readdirSync, readFileSync } from "node:fs";

/** Memory usage in MiB. */
export interface Memory {
  readonly rss: number;
  /** Private memory, not shared with any other process. */
  readonly uss: number;
  /**
   * Private dirty memory. The rest of the private memory is backed by files and can be reclaimed.
   */
  readonly dirty: number;
  /** Memory that no file backs. Unlike `dirty`, it does not drop while a forked child shares it. */
  readonly anonymous: number;
  /** Proportional set size. */
  readonly pss: number;
}

/** Parses the contents of /proc/PID/smaps_rollup. */
export function parseMemory(text: string): Memory {
  const megabytes = (field: string): number => {
    const kilobytes = new RegExp(`^${field}:\\s+(\\d+) kB`, "m").exec(text)?.[1];
    if (kilobytes === undefined) throw new Error(`no ${field} in smaps_rollup`);
    return Number(kilobytes) / 1_024;
  };
  return {
    rss: megabytes("Rss"),
    uss: megabytes("Private_Clean") + megabytes("Private_Dirty"),
    dirty: megabytes("Private_Dirty"),
    anonymous: megabytes("Anonymous"),
    pss: megabytes("Pss"),
  };
}

export function readMemory(pid: number): Memory {
  return parseMemory(readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"));
}

/**
 * Returns the CPU time in ms that all threads of a process have used. Reads schedstat, because 10
 * ms clock ticks are too coarse for a process that runs 2 ms per second.
 */
export function readCpuMillis(pid: number): number {
  let nanos = 0;
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const text = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8");
    nanos += Number(text.split(" ")[0]);
  }
  return nanos / 1e6;
}

/** Returns the CPU time in ms of the descendants that a process has waited for (cutime and cstime). */
export function readReapedCpuMillis(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").replace(/.*\) /s, "").split(" ");
  return (Number(fields[13]) + Number(fields[14])) * 10;
}

/** Returns the IPv4 packets and bytes, with headers, sent from the network namespace of a process. */
export function readSentTraffic(pid: number): { packets: number; bytes: number } {
  const readCounter = (file: string, table: string, name: string): number => {
    const [names = [], values = []] = readFileSync(`/proc/${pid}/net/${file}`, "utf8")
      .split("\n")
      .filter((line) => line.startsWith(`${table}:`))
      .map((line) => line.split(" "));
    const value = Number(values[names.indexOf(name)]);
    if (Number.isNaN(value)) throw new Error(`no ${name} in /proc/${pid}/net/${file}`);
    return value;
  };
  return {
    packets: readCounter("snmp", "Ip", "OutRequests"),
    bytes: readCounter("netstat", "IpExt", "OutOctets"),
  };
}
