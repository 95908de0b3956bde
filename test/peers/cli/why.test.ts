import { isDeepStrictEqual } from "node:util";
import { describe, expect, test as plain } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { Network } from "../../traffic/support/network.ts";

interface Cause {
  readonly cause: string;
  readonly confidence: string;
  readonly members: readonly string[];
  readonly summary: string;
  readonly because: readonly string[];
  readonly end: string | null;
}

interface WhyReport {
  readonly status: string | null;
  readonly causes: readonly Cause[];
  readonly answered: readonly { readonly name: string }[];
  readonly recordless: readonly string[];
  readonly silent: readonly string[];
}

interface WaitOptions {
  readonly via?: Agent;
  readonly responders?: Partial<Record<"answered" | "recordless" | "silent", readonly string[]>>;
}

/** The suffix of a member event in the log, as in `EventMemberFailed`. */
type Event = "Join" | "Leave" | "Failed" | "Update";

/** Returns the last logged event of each member, by name. */
function lastEvents(output: string): Map<string, string> {
  const events = new Map<string, string>();
  for (const [, event = "", name = ""] of output.matchAll(/EventMember(\w+): (\S+)/g)) {
    events.set(name, event);
  }
  return events;
}

function hasFields(actual: object, expected: object): boolean {
  return isDeepStrictEqual(actual, { ...actual, ...expected });
}

/** A cluster with one network namespace per agent. By default, commands go to the first agent. */
class NamespaceCluster {
  readonly network: Network;
  readonly agents = new Map<string, Agent>();
  #first = "";

  constructor(hosts: number) {
    this.network = new Network(hosts);
  }

  /** Starts one agent per host. Names that start with `s` are Serf agents. */
  async open(names: readonly string[]): Promise<void> {
    this.#first = names[0] ?? "";
    await Promise.all(names.map((name, index) => this.start(name, index)));
    const all = Object.fromEntries(names.map((name) => [name, "Join"] as const));
    for (const agent of this.agents.values()) await this.waitForEvents(all, agent);
    // Inject faults only into a settled cluster, however quickly it formed.
    expect(await this.defaultAgent.cli(["wait", "-settled"], "gossipd")).toMatchObject({ code: 0 });
  }

  async start(name: string, index: number): Promise<Agent> {
    const { ip, within } = this.network.host(index);
    const kind: AgentKind = name.startsWith("s") ? "serf" : "gossipd";
    const retry = `-retry-join=${this.network.host(0).ip}:7946`;
    const args = ["-profile=local", "-retry-interval=1s", ...(index === 0 ? [] : [retry])];
    const agent = await Agent.start({ kind, name, ip, within, args });
    this.agents.set(name, agent);
    return agent;
  }

  agent(name: string): Agent {
    const agent = this.agents.get(name);
    if (agent === undefined) throw new Error(`no agent ${name}`);
    return agent;
  }

  /** The agent that commands are sent to by default. */
  get defaultAgent(): Agent {
    return this.agent(this.#first);
  }

  /**
   * Waits until the last event that `agent` logged for each member matches `expected`. Reads the
   * log, because polling over RPC would take CPU time from the agents.
   */
  async waitForEvents(
    expected: Readonly<Record<string, Event>>,
    agent = this.defaultAgent,
  ): Promise<void> {
    let seen = new Map<string, string>();
    await eventually(
      `${agent.name} logs ${JSON.stringify(expected)}`,
      () => {
        seen = lastEvents(agent.output);
        return Object.entries(expected).every(([name, event]) => seen.get(name) === event);
      },
      { last: () => [...seen] },
    );
  }

  async why(node: string, via = this.defaultAgent): Promise<WhyReport & { readonly cause: Cause }> {
    const { stdout } = await via.cli(["why", "-format=json", node], "gossipd");
    const why = JSON.parse(stdout) as WhyReport;
    const cause = why.causes[0] ?? {
      cause: "none",
      confidence: "",
      members: [],
      summary: "",
      because: [],
      end: null,
    };
    return { ...why, cause };
  }

  /**
   * Waits until `gossipd why` reports the `expected` cause for `node`. On timeout, fails with the
   * last report. Expectations about who responded belong in `responders`, because a healthy member
   * can miss the deadline of any single query.
   */
  async waitForCause(
    node: string,
    expected: Partial<Cause>,
    { via = this.defaultAgent, responders = {} }: WaitOptions = {},
  ): Promise<WhyReport & { readonly cause: Cause }> {
    let last: (WhyReport & { readonly cause: Cause }) | undefined;
    return await eventually(
      `the cause is ${JSON.stringify(expected)}`,
      async () => {
        last = await this.why(node, via);
        const actual = { ...last, answered: last.answered.map(({ name }) => name) };
        return hasFields(last.cause, expected) && hasFields(actual, responders) ? last : undefined;
      },
      { interval: 2_000, last: () => last },
    );
  }

  async stop(): Promise<void> {
    try {
      await Promise.all([...this.agents.values()].map((agent) => agent.end()));
    } finally {
      this.network.remove();
    }
  }
}

type OpenCluster = (names: readonly string[], spare?: number) => Promise<NamespaceCluster>;

const test = plain.extend<{ open: OpenCluster }>({
  /** Starts a cluster that is stopped when the test finishes. */
  // biome-ignore lint/correctness/noEmptyPattern: the form that vitest asks for
  open: async ({}, use) => {
    const clusters: NamespaceCluster[] = [];
    await use(async (names, spare = 0) => {
      const cluster = new NamespaceCluster(names.length + spare);
      clusters.push(cluster);
      await cluster.open(names);
      return cluster;
    });
    for (const cluster of clusters) await cluster.stop();
  },
});

const shouldSkip = missingPrograms("serf").length > 0 || missingNamespaces() !== undefined;

describe.skipIf(shouldSkip).concurrent("gossipd why", () => {
  test("distinguishes a member that left from one that was killed, and reports both restarts", async ({
    open,
  }) => {
    const cluster = await open(["a", "b", "c", "left", "killed"]);
    cluster.agent("left").signal("SIGINT");
    await cluster.waitForEvents({ left: "Leave" });
    // Wait for it to exit, or it might be the one that detects the other failure and take the
    // evidence with it.
    await cluster.agent("left").exited;
    cluster.agent("killed").signal("SIGKILL");
    await cluster.waitForEvents({ killed: "Failed" });
    await cluster.waitForCause("left", { cause: "left", confidence: "certain", end: null });
    await cluster.waitForCause("killed", { cause: "process-gone", end: null });
    await Promise.all([cluster.start("left", 3), cluster.start("killed", 4)]);
    await cluster.waitForEvents({ left: "Join", killed: "Join" });
    await cluster.waitForCause("left", { cause: "restarted" });
    const { cause } = await cluster.waitForCause("killed", { cause: "restarted" });
    expect(cause.summary).toContain("stopped or killed");
  });

  test("reports 'paused' as likely while a process is stopped by SIGSTOP, and as certain after it resumes", async ({
    open,
  }) => {
    const cluster = await open(["a", "b", "c", "web"]);
    cluster.agent("web").signal("SIGSTOP");
    await cluster.waitForEvents({ web: "Failed" });
    await cluster.waitForCause("web", { cause: "paused", confidence: "likely", end: null });
    cluster.agent("web").signal("SIGCONT");
    await cluster.waitForEvents({ web: "Join" });
    await cluster.waitForCause("web", { cause: "paused", confidence: "certain" });
  });

  test("reports a member that restarted at a new address as moved", async ({ open }) => {
    const cluster = await open(["a", "b", "c", "web"], 1);
    cluster.agent("web").signal("SIGKILL");
    await cluster.start("web", 4);
    await cluster.waitForCause("web", { cause: "moved" });
  });

  test("diagnoses a host failure while a member's link is down, and network isolation once the link is restored", async ({
    open,
  }) => {
    const cluster = await open(["a", "b", "c", "web"]);
    const host = cluster.network.host(3);
    cluster.network.setLink(host, false);
    await cluster.waitForEvents({ web: "Failed" });
    await cluster.waitForCause("web", { cause: "host-gone", end: null });
    cluster.network.setLink(host, true);
    await cluster.waitForEvents({ web: "Join" });
    await cluster.waitForCause("web", { cause: "cut-off" });
  });

  test("reports udp-blocked for a member that is reachable only over TCP", async ({ open }) => {
    const cluster = await open(["a", "b", "c", "web"]);
    const web = cluster.network.host(3);
    const peers = cluster.network.hosts.filter((host) => host !== web);
    cluster.network.drop(
      { from: web, protocol: "udp" },
      ...peers.map((from) => ({ from, to: web, protocol: "udp" as const })),
    );
    const why = await cluster.waitForCause(
      "web",
      { cause: "udp-blocked", members: [] },
      { responders: { silent: ["web"] } },
    );
    expect(why.status).toBe("alive");
  });

  test("reports a broken path between two members", async ({ open }) => {
    const cluster = await open(["a", "b", "c", "web"]);
    cluster.network.drop({ from: cluster.network.host(0), to: cluster.network.host(3) });
    const why = await cluster.waitForCause("web", { cause: "path", members: ["a"] });
    expect(why.status).toBe("alive");
  });

  test("reports a one-way fault when a member's inbound packets are dropped", async ({ open }) => {
    const cluster = await open(["a", "b", "c", "web"]);
    const { hosts } = cluster.network;
    const web = cluster.network.host(3);
    const peers = hosts.filter((host) => host !== web);
    const heal = cluster.network.drop(...peers.map((from) => ({ from, to: web })));
    await cluster.waitForEvents({ web: "Failed" });
    await cluster.waitForCause("web", { cause: "one-way" });
    // Wait until the member has declared its peers failed. A packet from just before the fault ends
    // could otherwise have arrived just after.
    await cluster.waitForEvents({ a: "Failed", b: "Failed", c: "Failed" }, cluster.agent("web"));
    heal();
    await cluster.waitForEvents({ web: "Join" });
    const { cause } = await cluster.waitForCause("web", { cause: "one-way" });
    expect(cause.summary).toContain("packets sent to it are lost");
  });

  test("reports a one-way fault when a member's outbound packets are dropped", async ({ open }) => {
    const cluster = await open(["a", "b", "c", "web"]);
    const heal = cluster.network.drop({ from: cluster.network.host(3) });
    await cluster.waitForEvents({ web: "Failed" });
    heal();
    await cluster.waitForEvents({ web: "Join" });
    const { cause } = await cluster.waitForCause("web", { cause: "one-way" });
    expect(cause.summary).toContain("its outgoing packets were lost");
  });

  test("diagnoses a partition on both sides while it lasts and after it heals", async ({
    open,
  }) => {
    const cluster = await open(["a", "b", "c", "d", "e"]);
    const { hosts } = cluster.network;
    const majority = hosts.slice(0, 3);
    const minority = hosts.slice(3);
    const heal = cluster.network.drop(
      ...majority.flatMap((from) => minority.map((to) => ({ from, to }))),
      ...minority.flatMap((from) => majority.map((to) => ({ from, to }))),
    );
    await cluster.waitForEvents({ d: "Failed", e: "Failed" });
    await cluster.waitForCause("d", { cause: "partition", members: ["e"] });
    await cluster.waitForCause("a", { cause: "partition" }, { via: cluster.agent("d") });
    heal();
    await cluster.waitForEvents({ d: "Join", e: "Join" });
    await cluster.waitForCause("e", { cause: "partition", confidence: "certain" });
  });

  test("diagnoses a killed Serf member when the CLI is connected to another Serf agent", async ({
    open,
  }) => {
    const cluster = await open(["s1", "a", "b", "s2"]);
    cluster.agent("s2").signal("SIGKILL");
    await cluster.waitForEvents({ s2: "Failed" });
    const responders = { recordless: ["s1"], answered: ["a", "b"] };
    await cluster.waitForCause("s2", { cause: "process-gone" }, { responders });
  });
});
