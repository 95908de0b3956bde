import type { Millis } from "../../src/base/units.ts";
import { readCpuMillis, readReapedCpuMillis } from "../peers/proc.ts";

/** One measurement of each program that can do the work. `node` is a minimal Node.js program. */
export interface Row {
  readonly title: string;
  readonly gossipd: number;
  readonly serf?: number;
  readonly node?: number;
}

/** Time by which an agent has collected the garbage of its start. */
export const settleTime: Millis = 8_000;

/** Returns the CPU time of a process and of the scripts that it has run. */
export function readTotalCpu(pid: number): Millis {
  return readCpuMillis(pid) + readReapedCpuMillis(pid);
}

/** Returns two rows, followed by one that divides the second by the first. */
export function withQuotient(first: Required<Omit<Row, "node">>, second: typeof first): Row[] {
  const gossipd = second.gossipd / first.gossipd;
  return [first, second, { title: "Second ÷ first", gossipd, serf: second.serf / first.serf }];
}
