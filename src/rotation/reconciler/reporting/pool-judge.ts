import { isDrainingOrInMaintenance } from "../../../base/cluster/member.ts";
import { getServerKey } from "../../../base/cluster/pool-handlers.ts";
import { groupBy, indexBy, weakMemoize } from "../../../base/collections.ts";
import {
  type DesiredPool,
  type DesiredServer,
  type DesiredState,
  getServerDegradation,
  listPoolServers,
  receivesTraffic,
} from "../../model/desired-state.ts";
import { getAddressKey, type LiveServer } from "../../model/live-state.ts";
import type { LbMember, MembershipView } from "../../model/membership-view.ts";
import {
  compareBySeverity,
  getTrafficState,
  isInService,
  type Judgement,
  judgeServer,
  type ServerFacts,
  type TrafficState,
  trafficStates,
} from "../../model/verdict.ts";
import type { ProxySnapshot, ServerIdentity } from "../drain-tracker.ts";

/** Everything that the verdicts depend on. Each value is replaced when it changes. */
export interface VerdictInputs {
  readonly view: MembershipView | undefined;
  /** The view of the last policy decision, which briefly lags behind {@link view}. */
  readonly decidedView: MembershipView | undefined;
  /** The desired state of all members, including those that are served through a static server. */
  readonly desired: DesiredState;
  /** The same state combined with the static servers. */
  readonly effective: DesiredState;
  readonly text: string | undefined;
  /** The servers that the proxy last reported, which the status shows unchanged. */
  readonly reported: readonly LiveServer[] | undefined;
  /** Undefined if the state of the proxy is unknown. */
  readonly proxy: ProxySnapshot | undefined;
  /** Whether drains end after a fixed wait, because the agent cannot see the proxy. */
  readonly isProxyUnseen: boolean;
  readonly isApplied: boolean;
  /** Whether the file is being validated, its disk is stalled, or the last reconciliation failed. */
  readonly isFileStuck: boolean;
}

/** A member's verdict in one pool, with the details that a drain needs. */
export interface PoolMembership {
  readonly pool: string;
  readonly judgement: Judgement;
  /** A member has several servers if its address has changed. */
  readonly servers: readonly JudgedServer[];
  readonly state: TrafficState;
  readonly inUse: number;
  /** Whether the pool selects the member, but the member is not in service there. */
  readonly isMissing: boolean;
  /** Whether the desired state lists the member, and takes it out of rotation. */
  readonly isRemoved: boolean;
  /** Whether the member takes the pool's requests or is about to, other than as a last resort. */
  readonly isUsable: boolean;
}

/** One address of one member in one pool. */
export interface JudgedServer {
  readonly identity: ServerIdentity;
  /** The server's entry in {@link VerdictInputs.reported}. */
  readonly slot: LiveServer | undefined;
  readonly facts: ServerFacts & { readonly desired: DesiredServer | undefined };
  readonly judgement: Judgement;
}

/** The alive members that belong in one pool, and the reasons of those that were refused. */
export type Selection = Map<
  string,
  { readonly member: LbMember; readonly rejection: string | undefined }
>;

/** The parts of the {@link VerdictInputs} that belong to one pool. */
interface PoolInputs {
  readonly desired: DesiredPool | undefined;
  readonly selection: Selection;
  readonly slots: readonly LiveServer[];
  readonly live: readonly LiveServer[];
  readonly upcoming: readonly ServerIdentity[];
  readonly notAddedReason: string | undefined;
}

type Address = Pick<LiveServer, "ip" | "port">;

/** Servers by member. Static servers and free slots have none. */
type ServersByNode<Server> = ReadonlyMap<string | undefined, readonly Server[]>;

const awaitingProbe: Judgement = { verdict: "pending", reason: "waiting for its first probe" };

/** Indexes the facts about one pool, so that each of its members can be judged on its own. */
export class PoolJudge {
  readonly name: string;
  readonly pool: PoolInputs;
  readonly #inputs: VerdictInputs;
  readonly #desired: ServersByNode<DesiredServer>;
  readonly #slots: ServersByNode<LiveServer>;
  readonly #live: ServersByNode<LiveServer>;
  readonly #upcoming: ServersByNode<ServerIdentity>;
  /** The live servers without a member, by IP address. */
  readonly #unowned: ReadonlyMap<string, readonly LiveServer[]>;
  /** The servers that are in rotation for a member that is no longer at their address, by address. */
  readonly #abandoned: ReadonlyMap<string, LiveServer>;
  /** The keys of the servers that have replaced a static server. */
  readonly #adopted: ReadonlySet<string>;
  readonly #hasPrimary: boolean;
  readonly #hasHealthyServer: boolean;

  constructor(name: string, pool: PoolInputs, inputs: VerdictInputs) {
    this.name = name;
    this.pool = pool;
    this.#inputs = inputs;
    const desired = pool.desired?.servers ?? [];
    this.#desired = groupByNode(desired);
    this.#slots = groupByNode(pool.slots);
    this.#live = groupByNode(pool.live);
    this.#upcoming = groupByNode(pool.upcoming);
    this.#unowned = groupBy(this.#live.get(undefined) ?? [], ({ ip }) => ip);
    this.#abandoned = indexBy(
      pool.live.filter((server) => this.#isAbandoned(server)),
      getAddressKey,
    );
    const rendered = listPoolServers(inputs.effective, name);
    this.#adopted = new Set(
      rendered.filter(({ inheritedLine }) => inheritedLine).map(getServerKey),
    );
    this.#hasPrimary = desired.some(receivesTraffic);
    this.#hasHealthyServer = pool.live.some(({ state, up }) => state === "ready" && up);
  }

  /** Lists the members that have a server or are selected, starting with the desired ones. */
  listNodes(): readonly string[] {
    const nodes = new Set<string>();
    for (const index of this.#indexes)
      for (const node of index.keys()) if (node !== undefined) nodes.add(node);
    return [...nodes];
  }

  has(node: string): boolean {
    return this.#indexes.some((index) => index.has(node));
  }

  /** Combines the verdicts of a member's servers. */
  judgeMember(node: string): PoolMembership {
    const { decidedView, effective, proxy, view } = this.#inputs;
    const servers = this.#listAddresses(node).map(({ ip, port }) =>
      this.#judgeServer({ pool: this.name, node, ip, port }),
    );
    const selected = this.pool.selection.get(node);
    const current =
      servers.find(({ facts }) => facts.desired?.admission === "ready") ??
      servers.find(({ facts }) => facts.desired && !/^(failed|left)$/.test(facts.desired.cause));
    const unlisted = { desired: undefined, live: proxy && [], rejection: selected?.rejection };
    let judgement = current?.judgement ?? judgeServer(unlisted);
    if (current === undefined && judgement.verdict === "out") {
      const [worst = judgement] = servers.map((server) => server.judgement).sort(compareBySeverity);
      judgement = selected === undefined ? worst : awaitingProbe;
    }
    const isUndecided =
      selected && view !== decidedView && hasChanged(selected.member, decidedView);
    if (isUndecided && isInService(judgement.verdict))
      judgement = { verdict: "pending", reason: "its latest change is not applied yet" };
    const states = [unlisted, ...servers.map(({ facts }) => facts)].map(getTrafficState);
    let state = trafficStates.find((candidate) => states.includes(candidate)) ?? "out";
    // A proxy may not report the addresses behind the host name of a static server.
    if (proxy !== undefined && effective.undrainedNodes?.includes(node)) {
      state = "serving";
      judgement = { verdict: "pending", reason: "a static server still sends it requests" };
    }
    const isServingItself = state === "serving";
    // A proxy routes by address, so a member also gets the requests for its predecessor there.
    const predecessor = selected && this.#findPredecessor(servers);
    if (predecessor !== undefined) {
      state = "serving";
      if (judgement.verdict === "out" || judgement.verdict === "draining")
        judgement = { verdict: "pending", reason: `still receives new requests as ${predecessor}` };
    }
    const desired = current?.facts.desired;
    const isFailing = desired !== undefined && getServerDegradation(desired) === "failing";
    const isExpected =
      (selected !== undefined || desired?.admission === "ready") && desired?.weight !== 0;
    return {
      pool: this.name,
      judgement,
      servers,
      state,
      inUse: servers.reduce((sum, { facts }) => sum + countInUse(facts), 0),
      isMissing: isExpected && !isInService(judgement.verdict),
      isRemoved: servers.some(({ facts }) => facts.desired && facts.desired.admission !== "ready"),
      isUsable:
        (isServingItself || desired?.admission === "ready") &&
        !isFailing &&
        judgement.verdict !== "down" &&
        judgement.verdict !== "standby",
    };
  }

  get #indexes(): readonly ReadonlyMap<string | undefined, unknown>[] {
    return [this.#desired, this.#live, this.#slots, this.#upcoming, this.pool.selection];
  }

  #listAddresses(node: string): readonly Address[] {
    const addresses: Address[] = [];
    for (const index of [this.#desired, this.#live, this.#slots, this.#upcoming])
      for (const server of index.get(node) ?? [])
        if (!addresses.some((known) => isSameAddress(known, server))) addresses.push(server);
    return addresses;
  }

  #isAbandoned(server: LiveServer): boolean {
    const { node, state } = server;
    if (node === undefined || state !== "ready") return false;
    // A member that is still selected may have moved, or have crashed without being declared failed.
    const isDesired = this.#desired.get(node)?.some((it) => isSameAddress(it, server)) === true;
    return !isDesired || !this.pool.selection.has(node);
  }

  /** Returns the member whose abandoned server is at an address that one of `servers` now has. */
  #findPredecessor(servers: readonly JudgedServer[]): string | undefined {
    if (this.#abandoned.size === 0) return undefined;
    return servers
      .filter(({ facts }) => facts.desired !== undefined)
      .map(({ identity }) => this.#abandoned.get(getAddressKey(identity))?.node)
      .find((owner) => owner !== undefined);
  }

  #judgeServer(identity: ServerIdentity): JudgedServer {
    const { isApplied, isFileStuck, proxy } = this.#inputs;
    const { ip, node } = identity;
    const isThisServer = (server: Address): boolean => isSameAddress(server, identity);
    const desired = this.#desired.get(node)?.find(isThisServer);
    // A static server belongs to the member that has its address.
    const statics = desired && this.#unowned.get(ip);
    const facts = {
      desired,
      live: proxy && (this.#live.get(node) ?? []).concat(statics ?? []).filter(isThisServer),
      rejection: this.pool.selection.get(node)?.rejection,
      isApplied,
      mayBeAdded:
        (desired && receivesTraffic(desired)) || proxy?.mayBeAdded(identity, isFileStuck) === true,
      mayBeRemoved: proxy?.mayBeRemoved(identity, isFileStuck) === true,
      isUnverified: this.pool.desired?.isUnverified === true,
      isStandby: desired !== undefined && this.#isStandby(identity, desired),
      notAddedReason: this.pool.notAddedReason,
    };
    const slot = this.#slots.get(node)?.findLast(isThisServer);
    return { identity, slot, facts, judgement: judgeServer(facts) };
  }

  #isStandby(identity: ServerIdentity, { admission, cause }: DesiredServer): boolean {
    if (cause === "rival") {
      const member = this.pool.selection.get(identity.node)?.member;
      return this.#hasPrimary && member !== undefined && !isDrainingOrInMaintenance(member.tags);
    }
    // A health check that only a primary passes looks like any other failing check. The operator's own
    // line is trusted to have such a check until the server passes it together with another one.
    return (
      admission === "ready" &&
      this.#adopted.has(getServerKey(identity)) &&
      this.#hasHealthyServer &&
      this.#inputs.proxy?.hasSharedTraffic(identity) === false
    );
  }
}

function groupByNode<Server extends Pick<LiveServer, "node">>(
  servers: readonly Server[],
): ServersByNode<Server> {
  return groupBy(servers, ({ node }) => node);
}

function isSameAddress(a: Address, b: Address): boolean {
  return a.ip === b.ip && a.port === b.port;
}

function countInUse({ live = [] }: ServerFacts): number {
  return live.reduce((sum, { inUse }) => sum + inUse, 0);
}

export const indexMembers = weakMemoize(({ members }: MembershipView) =>
  indexBy(members, ({ name }) => name),
);

function hasChanged({ ip, name, tags }: LbMember, since: MembershipView | undefined): boolean {
  const before = since && indexMembers(since).get(name);
  if (before?.ip !== ip) return true;
  return before.tags !== tags && JSON.stringify([...before.tags]) !== JSON.stringify([...tags]);
}
