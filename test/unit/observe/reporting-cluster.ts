import { handleMemberHistoryQuery } from "../../../src/agent/queries/why-query.ts";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import type { Millis } from "../../../src/base/units.ts";
import type { AgentEvent } from "../../../src/observe/agent-event.ts";
import { EventHistory } from "../../../src/observe/event-history.ts";
import { type Diagnosis, ExplanationFormatter } from "../../../src/observe/why/diagnosis.ts";
import { explainMemberHistory, type MemberExplanation } from "../../../src/observe/why/explain.ts";
import type { MemberReport } from "../../../src/observe/why/member-report.ts";
import {
  buildMemberReport,
  parseWhyResponse,
  whyCompressionDictionary,
} from "../../../src/observe/why/response.ts";
import type { WhyReportItem } from "../../../src/observe/why/select-report-items.ts";
import { decompressJson } from "../../../src/rpc/compressed-json.ts";
import { encodeText } from "../../../src/wire/text.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";

const dictionary = encodeText(whyCompressionDictionary);

/** A formatter with a constant time, so that messages can be compared. */
export const plainFormatter = new ExplanationFormatter({
  name: (name) => name,
  clock: () => "then",
});

/** A simulated cluster in which each member keeps an event history with a skewed clock. */
export class ReportingCluster {
  readonly cluster: SerfCluster;
  readonly nodes = new Map<string, ClusterNode>();
  readonly #histories = new Map<string, EventHistory>();
  readonly #clocks = new Map<string, () => number>();
  #started = 0;

  constructor(seed: number, ...names: readonly string[]) {
    this.cluster = new SerfCluster({ seed });
    for (const name of names) this.start(name);
    this.cluster.run(20_000);
  }

  /** Starts or restarts a member. `host` is the last octet of its address. */
  start(name: string, host = this.#getHostNumber(name)): ClusterNode {
    this.#started += 1;
    const clockSkew = this.#started * 86_400_000;
    const clock = (): number => this.cluster.now + clockSkew;
    const history = new EventHistory(clock);
    const [first] = this.nodes.values();
    const node = this.cluster.add(name, {
      host,
      isolation: true,
      observe: (observation) => history.observe(observation),
    });
    this.nodes.set(name, node);
    this.#histories.set(name, history);
    this.#clocks.set(name, clock);
    history.record({ kind: "started", node: name, address: formatAddress(node.address) });
    if (first !== undefined && first !== node) this.cluster.join(node, first);
    return node;
  }

  node(name: string): ClusterNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`no member ${name}`);
    return node;
  }

  /** Records an agent event that does not come from the failure detector. */
  record(name: string, event: AgentEvent): void {
    this.#histories.get(name)?.record(event);
  }

  /** Pauses a member as SIGSTOP would, and records the stall on resume as a real agent does. */
  pause(name: string, took: Millis): void {
    const node = this.node(name);
    this.cluster.pause(node);
    this.cluster.run(took);
    this.record(name, { kind: "stalled", node: name, how: "paused", took });
    this.cluster.resume(node);
  }

  leave(name: string): void {
    const node = this.node(name);
    this.record(name, { kind: "leaving", node: name });
    node.serf.leave(this.cluster.now, () => {});
    this.cluster.flush(node);
  }

  /** Collects the reports about `node` from `reporters`, page by page through the wire format. */
  collectReports(node: string, reporters: Iterable<string>): MemberReport[] {
    return [...reporters].map((name) => {
      const history = this.#histories.get(name) ?? new EventHistory(() => 0);
      const wallClock = this.#clocks.get(name) ?? (() => 0);
      const deps = { history, wallClock, self: name, responseLimit: 1_024 };
      const items: WhyReportItem[] = [];
      let reach = 0;
      for (let page = 0; ; page += 1) {
        const request = encodeText(JSON.stringify({ node, within: 3_600_000, page }));
        const bytes = handleMemberHistoryQuery(deps, request, "asker") ?? new Uint8Array(0);
        const response = parseWhyResponse(
          decompressJson(bytes, dictionary),
          node,
          this.cluster.now,
        );
        if (response === undefined) throw new Error(`${name} gave no answer`);
        if (page === 0) reach = this.cluster.now - response.reach;
        items.push(...response.items);
        if (!response.more || page > 7)
          return buildMemberReport(name, items, reach, !response.more);
      }
    });
  }

  explain(node: string, reporters: Iterable<string>): MemberExplanation {
    return explainMemberHistory(node, this.collectReports(node, reporters), plainFormatter);
  }

  /**
   * Returns the diagnosis of the latest incident of `node`, based on the reports of `reporters`.
   */
  diagnose(node: string, reporters: Iterable<string> = this.nodes.keys()): Diagnosis | undefined {
    return this.explain(node, reporters).incidents[0]?.diagnosis;
  }

  #getHostNumber(name: string): number {
    return this.nodes.get(name)?.address.ip[3] ?? this.nodes.size + 1;
  }
}
