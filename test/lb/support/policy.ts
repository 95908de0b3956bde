import type { BalancerConfig, PoolConfig } from "../../../src/lb/config/config.js";
import type { ClusterView, LbMember, Server } from "../../../src/lb/model.js";
import type {
  HealthCheckResults,
  PolicyCommand,
  PolicyDecision,
} from "../../../src/lb/policy/decision.js";
import { Policy } from "../../../src/lb/policy/policy.js";
import type { SettleConfig } from "../../../src/lb/policy/warm-up.js";
import { parseSelector } from "../../../src/lb/selector.js";

export const webPool: PoolConfig = {
  name: "web",
  select: parseSelector("role=web"),
  port: 80,
  portTag: "port",
  addressTag: "lb_addr",
  weight: 100,
  weightTag: "weight",
  requiredTags: [],
  includeSelf: false,
  maxServers: 1_000,
  exclusive: undefined,
  serverOptions: "",
  onSuspect: "drain",
  maxSuspects: 0.25,
  probe: undefined,
  drainLimit: 10_000,
};

export const tcpProbe = { path: undefined, timeout: 200, tries: 2 };

export const primaryPool: PoolConfig = {
  ...webPool,
  name: "primary",
  select: parseSelector("role=primary"),
  port: 5432,
  exclusive: { epochTag: "role_epoch", noPrimary: "refuse" },
};

export const edge: BalancerConfig = {
  name: "edge",
  file: "/etc/haproxy/haproxy.cfg",
  template: undefined,
  proxy: {
    kind: "command",
    check: undefined,
    reload: ["true"],
    confirm: undefined,
    line: "%n %h",
    emptyLine: "",
  },
  pools: [webPool],
  governor: {
    quiet: 50,
    maxDelay: 500,
    reloadGap: 5_000,
    maxLingering: 5,
    reloadPatience: 10_000,
    retry: [1_000, 30_000],
  },
  guard: {
    keepShare: 0.5,
    window: 600_000,
    minServers: 1,
    allowEmpty: false,
    disputeLimit: 300_000,
  },
  damping: { halfLife: 20_000, suppress: 3, reuse: 1, ceiling: 8 },
  checkTimeout: 10_000,
  reloadTimeout: 10_000,
  dryRun: false,
  backups: 5,
};

export const settle: SettleConfig = { settleTime: 1_000, settleLimit: 10_000 };

export interface MemberTraits {
  readonly ip?: string;
  readonly gossipPort?: number;
  readonly status?: LbMember["status"];
  readonly suspected?: boolean;
  readonly tags?: Readonly<Record<string, string>>;
}

/** Creates a web server member. The default IP follows from the name, so `web7` is at 10.0.0.7. */
export function member(name: string, traits: MemberTraits = {}): LbMember {
  const { ip, gossipPort, status = "alive", suspected = false, tags = {} } = traits;
  const number = Number(/\d+$/.exec(name)?.[0] ?? 0);
  return {
    name,
    ip: ip ?? `10.0.${number >> 8}.${number & 255}`,
    tags: new Map(Object.entries({ role: "web", ...tags })),
    status,
    suspected,
    ...(gossipPort !== undefined && { gossipPort }),
  };
}

export function webs(count: number, traits: MemberTraits = {}): LbMember[] {
  return Array.from({ length: count }, (_, index) => member(`web${index + 1}`, traits));
}

export function viewOf(
  members: readonly LbMember[],
  changes: Partial<ClusterView> = {},
): ClusterView {
  return {
    self: "lb1",
    members,
    health: { isolated: false, awareness: 0 },
    joined: true,
    ...changes,
  };
}

/** Runs a policy with a manual clock and scripted health check results. */
export class Bench {
  now = 1_000_000;
  policy: Policy;
  view: ClusterView = viewOf([]);
  /** Health check results by `ip:port`. Other addresses are "unknown". */
  readonly answers = new Map<string, "yes" | "no">();
  /** Service fingerprints by `ip:port`. */
  readonly marks = new Map<string, string>();
  readonly config: BalancerConfig;
  readonly #probes: HealthCheckResults = {
    result: ({ ip, port }) => this.answers.get(`${ip}:${port}`) ?? "unknown",
    fingerprint: ({ ip, port }) => this.marks.get(`${ip}:${port}`),
  };

  /** Completes the warm-up unless `cold` is true. */
  constructor(config: BalancerConfig = edge, members: readonly LbMember[] = [], cold = false) {
    this.config = config;
    this.policy = new Policy(config, settle);
    this.view = viewOf(members);
    if (cold) return;
    this.decide();
    this.pass(settle.settleTime);
  }

  decide(): PolicyDecision {
    return this.policy.decide(this.now, this.view, this.#probes);
  }

  /** Sets the cluster view and returns the resulting decision. */
  see(members: readonly LbMember[], changes: Partial<ClusterView> = {}): PolicyDecision {
    this.view = viewOf(members, changes);
    return this.decide();
  }

  /** Advances the clock by `millis` and decides at every deadline on the way. */
  pass(millis: number): PolicyDecision {
    const end = this.now + millis;
    let decision = this.decide();
    while (decision.deadline !== undefined && decision.deadline <= end) {
      this.now = decision.deadline;
      decision = this.decide();
    }
    this.now = end;
    return this.decide();
  }

  order(order: PolicyCommand): string {
    return this.policy.execute(this.now, order);
  }

  /** Simulates a restart from the saved state, with a new clock origin. */
  restart(elapsed = 0): void {
    const memory = JSON.parse(JSON.stringify(this.policy.serialize())) as unknown;
    this.policy = new Policy(this.config, settle, memory, elapsed);
    this.now = 5_000;
  }
}

/** Formats each server of a pool like `web1 ready alive`. */
export function told({ desired }: PolicyDecision, pool = "web"): readonly string[] {
  return serversOf({ desired }, pool).map(
    ({ node, admission, cause }) => `${node} ${admission} ${cause}`,
  );
}

export function ready(
  { desired }: Pick<PolicyDecision, "desired">,
  pool = "web",
): readonly string[] {
  return serversOf({ desired }, pool)
    .filter(({ admission }) => admission === "ready")
    .map(({ node }) => node);
}

export function serversOf(
  { desired }: Pick<PolicyDecision, "desired">,
  pool = "web",
): readonly Server[] {
  return desired.pools.find(({ name }) => name === pool)?.servers ?? [];
}

export function holdsOf({ desired }: PolicyDecision): readonly string[] {
  return desired.holds.map(({ kind, nodes }) => `${kind}: ${nodes.join(" ")}`);
}
