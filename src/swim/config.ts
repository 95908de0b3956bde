import type { Address } from "../base/address.js";
import type { Bytes } from "../base/units.js";
import type { Keyring } from "../wire/keyring.js";
import type { MemberStore } from "./member-store.js";

/** What a profile fixes; times are {@link Millis}. */
export type Timing = Readonly<typeof lan>;

const lan = {
  /** How long a whole exchange over a stream may take. */
  streamTimeout: 10_000,
  /** How many others are asked to ping a silent member. */
  indirectChecks: 3,
  retransmitMult: 4,
  suspicionMult: 4,
  suspicionMaxTimeoutMult: 6,
  pushPullInterval: 30_000,
  probeInterval: 1_000,
  probeTimeout: 500,
  awarenessMaxMultiplier: 8,
  gossipNodes: 3,
  gossipInterval: 200,
  gossipToTheDeadTime: 30_000,
};

/** The three profiles of Serf; `lan` is the default. */
export const profiles = {
  lan,
  wan: {
    ...lan,
    streamTimeout: 30_000,
    suspicionMult: 6,
    pushPullInterval: 60_000,
    probeInterval: 5_000,
    probeTimeout: 3_000,
    gossipNodes: 4,
    gossipInterval: 500,
    gossipToTheDeadTime: 60_000,
  },
  local: {
    ...lan,
    streamTimeout: 1_000,
    indirectChecks: 1,
    retransmitMult: 2,
    suspicionMult: 3,
    pushPullInterval: 15_000,
    probeTimeout: 200,
    gossipInterval: 100,
    gossipToTheDeadTime: 15_000,
  },
} as const satisfies Record<string, Timing>;

/** Which parts of Lifeguard are on; the simulator takes them away one by one, as the paper does. */
export type LifeguardParts = Readonly<typeof wholeLifeguard>;

export const wholeLifeguard = {
  /** LHA-Probe: a member that does badly probes more slowly, and is told by nacks that it does. */
  probe: true,
  /** LHA-Suspicion: a suspect has longer until others confirm; without it always the shortest time. */
  suspicion: true,
  /** Buddy System: the ping to a suspect tells it that it is one. */
  buddy: true,
};

/** What we do beyond memberlist, without another word on the wire, so that gossip misses no member. */
export type Thoroughness = Readonly<typeof wholeThoroughness>;

export const wholeThoroughness = {
  /** Some copies go to our {@link Neighbours}, and a small group gets as many as one of ten. */
  neighbours: true,
  /** The first copies of what is new go at once, see {@link Gossiper}. */
  promptness: true,
  /** A member that saw many come at once makes sure of them, see {@link Surge}. */
  surge: true,
  /** The first push/pull comes within an interval, see {@link PushPull.start}. */
  earlyExchange: true,
};

/** How memberlist, and so Serf, spreads what is new. */
export const memberlistThoroughness: Thoroughness = {
  neighbours: false,
  promptness: false,
  surge: false,
  earlyExchange: false,
};

export interface SwimConfig {
  readonly name: string;
  /** Where others reach us; announced with every alive claim. */
  readonly advertise: Address;
  /** Where we listen: stands in for a missing port in alive claims and indirect pings. */
  readonly bindPort: number;
  readonly timing: Timing;
  readonly compression: boolean;
  /** Present if and only if the cluster is encrypted. Shared with its owner: changes take effect at once. */
  readonly keyring: Keyring | undefined;
  /** Empty for none; stock agents know none. */
  readonly label: string;
  /** PMin, PMax, PCur, DMin, DMax, DCur. */
  readonly versions: Bytes;
  /** Believe only in members whose names have no {@link nodeNameFault}; off unless set. */
  readonly validateNames?: boolean;
  /**
   * False: we do not ask for a member that is claimed to be elsewhere, and do not believe the claim.
   * That is memberlist's way; tests have members of both kinds.
   */
  readonly inquires?: boolean;
  /**
   * True: members whose hosts refuse connections are declared dead as soon as others confirm it, see
   * {@link Refusals}. Off unless set; it is nothing that memberlist does.
   */
  readonly refusals?: boolean;
  /** True: a member that hears no other keeps its suspicions to itself, see {@link Isolation}. Off unless set. */
  readonly isolation?: boolean;
  /** {@link wholeLifeguard} unless set; plain SWIM has none of it. */
  readonly lifeguard?: LifeguardParts;
  /** {@link wholeThoroughness} unless set; simulations have members without parts of it. */
  readonly thoroughness?: Thoroughness;
  /** An empty one unless set. */
  readonly store?: MemberStore | undefined;
}
