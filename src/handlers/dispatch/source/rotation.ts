import { parseIp } from "../../../base/cluster/address.js";
import type { Member } from "../../../base/cluster/member.js";
import {
  getServerKey,
  type PoolServer,
  type TargetServer,
} from "../../../base/cluster/pool-handlers.js";
import { compareByName } from "../../../base/text/compare-strings.js";
import type { Bytes } from "../../../base/units.js";
import { tagsEqual } from "../../../serf/tags.js";
import { zeroVersions } from "../../journal/journal-lines.js";
import type { Change } from "../delivery.js";

/** The type of each of a pool's events, and the status of its members. */
const poolEvents = {
  "member-failed": ["departure", "failed"],
  "member-leave": ["departure", "left"],
  "member-join": ["join", "alive"],
  "member-update": ["update", "alive"],
} as const;

export function toChange(
  kind: keyof typeof poolEvents,
  server: PoolServer,
  inheritance?: Change["inheritance"],
): Change {
  const [type, status] = poolEvents[kind];
  const address = `${server.ip} ${server.port}`;
  const member = toMember(server, status);
  return { type, kind, key: getServerKey(server), address, member, server, inheritance };
}

/** The servers that the handlers should have. It turns a sequence of targets into changes. */
export class Rotation {
  /** By key. Before the first target, these are the servers from before a restart. */
  servers: ReadonlyMap<string, PoolServer> = new Map();
  /** The same as members, sorted by name. Undefined before the first target. */
  members: readonly Member[] | undefined;
  /** All servers of the last target, including those out of rotation. */
  target: ReadonlyMap<string, TargetServer> = new Map();
  #gossip: ReadonlyMap<string, Member> = new Map();
  /** The servers from before a restart. They may be dead, so a join waits until its member is seen. */
  #unconfirmed = new Set<string>();
  /** The servers that have been waiting or failed since the first target that had any. */
  #undelivered: ReadonlySet<string> | undefined;

  /** Whether there is no rotation yet, or it is empty only because of pending health checks. */
  get isStarting(): boolean {
    return !this.members || (this.members.length === 0 && Boolean(this.#undelivered?.size));
  }

  restore(servers: readonly PoolServer[]): void {
    if (this.members !== undefined) return;
    this.servers = new Map(servers.map((server) => [getServerKey(server), server]));
    this.#unconfirmed = new Set(this.servers.keys());
  }

  /** Returns the joins that bring a script that a reload has added up to date. */
  listJoins(): readonly Change[] {
    const confirmed = [...this.servers].filter(([key]) => !this.#unconfirmed.has(key));
    return confirmed.map(([, server]) => toChange("member-join", server, "known"));
  }

  /** Sets the target, and returns the changes that lead to it with the departures first. */
  advance(
    servers: readonly TargetServer[],
    gossip: readonly Member[],
    hasRestarted: boolean,
  ): Change[] {
    const { servers: known, target: previous } = this;
    this.#gossip = new Map(gossip.map((member) => [member.name, member]));
    const entries = servers.map((server) => {
      const key = getServerKey(server);
      const gossipPort = this.#gossip.get(server.node)?.address.port ?? known.get(key)?.gossipPort;
      return [key, { ...server, gossipPort }] as const;
    });
    const wanted = entries.filter(
      ([, { rotation }]) => rotation === "ready" || rotation === "held",
    );
    this.target = new Map(entries);
    this.servers = new Map(wanted);
    this.members = wanted.map(([, server]) => toMember(server, "alive")).sort(compareByName);
    const departed = [...known].filter(([key]) => !this.servers.has(key));
    const changes = departed.map(([key, server]) =>
      this.toDeparture(server, this.#unconfirmed.delete(key) ? "known" : undefined),
    );
    const undelivered = new Set<string>();
    for (const [key, server] of entries) {
      const { rotation } = server;
      const isInitial = this.#undelivered?.has(key) ?? true;
      const before = known.get(key);
      if (rotation === "drained") {
        // A previous agent may have added the server, so only a departure confirms its drain.
        if (!before && (isInitial || !previous.has(key)))
          changes.unshift(toChange("member-leave", server, "possible"));
      } else if (rotation === "waiting" || rotation === "failed") {
        if (isInitial) undelivered.add(key);
      } else if (!before) {
        const inheritance = isInitial && hasRestarted ? "possible" : undefined;
        changes.push(toChange("member-join", server, inheritance));
      } else if (rotation === "ready" && this.#unconfirmed.delete(key)) {
        changes.push(toChange("member-join", server, "known"));
      } else if (!this.#unconfirmed.has(key) && !tagsEqual(before.tags, server.tags)) {
        changes.push({ ...toChange("member-update", server), before: toMember(before, "alive") });
      }
    }
    if (this.#undelivered !== undefined || entries.length > 0) this.#undelivered = undelivered;
    return changes;
  }

  /** Returns the change that reports the removal of a server that is out of rotation. */
  toDeparture(server: PoolServer, inheritance: Change["inheritance"]): Change {
    const { gossipPort, ip, node } = server;
    const rotation = this.target.get(getServerKey(server))?.rotation;
    const status = this.#gossip.get(node)?.status ?? "failed";
    // A new member can take over an address before gossip has noticed that the old one is dead.
    const isReplaced = (): boolean =>
      [...this.target.values()].some(
        (it) => it.ip === ip && it.gossipPort === gossipPort && it.node !== node,
      );
    const hasFailed =
      (rotation ?? status) === "failed" || (!rotation && status === "alive" && isReplaced());
    return toChange(hasFailed ? "member-failed" : "member-leave", server, inheritance);
  }
}

function toMember(server: PoolServer, status: Member["status"]): Member {
  const { node: name, ip, gossipPort: port = 0, tags } = server;
  // The balancer has validated the address.
  return { name, address: { ip: parseIp(ip) as Bytes, port }, tags, status, ...zeroVersions };
}
