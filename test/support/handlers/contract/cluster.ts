/** The true state of the servers, against which the scripts' results are judged. */

import { formatIp } from "../../../../src/base/cluster/address.ts";
import type { Member } from "../../../../src/base/cluster/member.ts";
import type { TargetServer } from "../../../../src/base/cluster/pool-handlers.ts";
import { weakMemoize } from "../../../../src/base/collections.ts";
import type { Instant } from "../../../../src/base/units.ts";
import { createMember } from "../../members.ts";
import type { Reuse } from "./histories.ts";

/** One life of a member. Its `id` tag tells it from others with the same name and address. */
export interface Server {
  readonly ip: string;
  readonly startedAt: Instant;
  member: Member;
  isDrained: boolean;
  stoppedAt?: Instant;
  /** When it has stopped or, in a pool, been drained. */
  readonly departures: Instant[];
}

/** Returns the line for a member in the proxy's list. */
export const formatLine = weakMemoize(
  ({ address, name }: Member) => `${name} ${formatIp(address.ip)}`,
);

export function formatLines(members: readonly Member[]): string[] {
  return members.map(formatLine).sort();
}

/** Scripts remove a server by its name or by its address, so two lines conflict if they share either. */
export function isSameHost(a: Member, b: Member): boolean {
  return a.name === b.name || a.address.ip.every((byte, index) => byte === b.address.ip[index]);
}

/** Whether the member has a tag that the writer cannot process. */
export function isInvalid({ tags }: Member): boolean {
  return tags.get("version") === "invalid";
}

export class Cluster {
  /** Every server that was started, by ID. */
  readonly servers: Server[] = [];

  get running(): Server[] {
    return this.servers.filter(({ stoppedAt }) => stoppedAt === undefined);
  }

  get ready(): Server[] {
    return this.running.filter(({ isDrained }) => !isDrained);
  }

  get drained(): Server[] {
    return this.running.filter(({ isDrained }) => isDrained);
  }

  /** The agent's member list, which has the latest life of each name. */
  get members(): Member[] {
    const byName = new Map(this.servers.map(({ member }) => [member.name, member]));
    return [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** What the balancer passes to the handler pool. */
  get target(): TargetServer[] {
    return this.running.map(({ ip, isDrained, member }) => ({
      node: member.name,
      ip,
      port: 80,
      tags: member.tags,
      rotation: isDrained ? "drained" : "ready",
    }));
  }

  findServer({ tags }: Member): Server {
    return this.servers[Number(tags.get("id"))];
  }

  start(now: Instant, reuse: Reuse = "nothing", version = "0"): Server {
    const id = this.servers.length;
    const old = reuse === "nothing" ? undefined : this.#findReusable();
    const name = old && reuse !== "address" ? old.member.name : `web${id}`;
    const ip = old && reuse !== "name" ? old.ip : `10.0.${id >> 8}.${id & 255}`;
    const member = createMember(name, { ip, tags: { id: `${id}`, version } });
    const server = { ip, member, startedAt: now, isDrained: false, departures: [] };
    this.servers.push(server);
    return server;
  }

  #findReusable(): Server | undefined {
    const { running } = this;
    return this.servers.findLast(
      (old) => !running.some(({ member }) => isSameHost(member, old.member)),
    );
  }
}
