import { formatAddress } from "../base/address.js";
import { lateModule } from "../base/late-module.js";
import type { HttpHost } from "../http/host.js";
import type { ApplicationState } from "../observe/application.js";
import type { SelfInfo } from "../observe/member-info.js";
import type { RpcServer } from "../rpc/server.js";
import type { Member } from "../serf/events.js";
import type { Serf } from "../serf/serf.js";
import { DoctorAnswers } from "./answers/doctor-answers.js";
import { HttpService } from "./answers/http-service.js";
import type { Insight } from "./answers/insight.js";
import { PathCheck } from "./answers/path-check.js";
import type { AgentApi } from "./answers/rpc-api.js";
import { type SetUp, Standing, setupOf } from "./answers/standing.js";
import { answerViews } from "./answers/view-answers.js";
import { WhyAnswers } from "./answers/why-answers.js";
import type { Arrival } from "./arrival.js";
import type { Balancing } from "./balancing.js";
import type { AgentPlan } from "./config/plan.js";
import type { AgentFiles } from "./disk/agent-files.js";
import type { EventHub } from "./handlers/event-hub.js";
import { answerAboutHandlers } from "./journal/open-journal.js";
import type { Logs } from "./log/logs.js";
import type { Names } from "./names.js";
import { now } from "./net/driver.js";
import { ownAddresses } from "./net/interfaces.js";
import type { AgentPart } from "./part.js";
import type { MetricSource } from "./prometheus/family.js";
import type { OpenMetrics } from "./prometheus/open.js";

export interface ObservabilityParts {
  readonly agent: SetUp;
  readonly plan: AgentPlan;
  readonly files: AgentFiles;
  readonly logs: Logs;
  readonly serf: Serf;
  readonly arrival: Arrival;
  readonly hub: EventHub;
  readonly insight: Insight;
  readonly balancing: Balancing;
  readonly names: Names;
  readonly api: AgentApi;
  readonly rpc: RpcServer;
  /** All members that are remembered; undefined while they are not all there is. */
  readonly members: () => readonly Member[] | undefined;
  readonly isLeaving: () => boolean;
  /** Datagrams that the system did not take. */
  readonly sendErrors: () => number;
  /** How the application of the agent fares, if it has one. */
  readonly application: (() => ApplicationState) | undefined;
}

/**
 * All by which an agent can be looked at, beside what Serf has: its own commands' topics, what other agents
 * ask of it, metrics for Prometheus, HTTP. The last two are not loaded before a client wants them.
 */
export class Observability implements AgentPart {
  readonly http: HttpService;
  readonly #parts: ObservabilityParts;
  readonly #standing: Standing;
  readonly #source: MetricSource;
  readonly #paths: PathCheck;
  #metrics: Promise<OpenMetrics> | undefined;

  constructor(parts: ObservabilityParts) {
    const { agent, arrival, balancing, files, hub, insight, logs, plan, rpc, serf } = parts;
    const { chronicle, topics } = insight;
    const { config, connections } = plan;
    const { disableCoordinates, nodeName: self, profile, queryResponseSizeLimit } = config.settings;
    const wallClock = Date.now;
    const responseLimit = queryResponseSizeLimit;
    const standing = new Standing({
      now,
      serf,
      arrival,
      insight,
      hub,
      balancing,
      encrypted: files.keyring !== undefined,
      coordinates: !disableCoordinates,
      profile,
      agent,
    });
    this.#parts = parts;
    this.#standing = standing;
    this.http = new HttpService(plan.http, connections.http, this.#httpHost());
    const handlerStates = answerAboutHandlers(topics, parts);
    answerViews(insight, serf, responseLimit);
    new DoctorAnswers({
      members: () => serf.members(),
      keyring: () => files.keyring,
      setup: () => setupOf(agent, config),
      application: parts.application,
      self,
      responseLimit,
    }).offer(insight);
    new WhyAnswers({ chronicle, wallClock, self, responseLimit }).offer(insight);
    this.#paths = new PathCheck({
      log: logs.of("agent"),
      advertised: () => agent.advertised,
      chronicle,
      own: ownAddresses,
      addressOf: (member) => serf.member(member)?.address,
      probe: async (address) => {
        const { probePath, probeTimeout } = await lateModule(
          () => import("./answers/reach-probe.js"),
        );
        return await probePath({ address, keyring: files.keyring, timeout: probeTimeout });
      },
    });
    this.#source = {
      startedAt: performance.timeOrigin,
      now,
      serf,
      isJoined: () => arrival.isComplete,
      isSettled: () => standing.isSettled,
      chronicle,
      sendErrors: parts.sendErrors,
      handlers: () => hub.counters,
      handlerStates,
      rpc,
      balancing: () => balancing.status,
      loopDelays: () => standing.delays(),
      http: () => this.http.figures,
      dns: () => parts.names.figures,
    };
  }

  begin(): void {
    const { insight, serf } = this.#parts;
    const { address, name: node } = serf.local;
    insight.chronicle.note({ kind: "started", node, address: formatAddress(address) });
    this.#standing.begin();
  }

  /** How the agent does. */
  get self(): SelfInfo {
    return this.#standing.info();
  }

  changed(): void {
    this.#standing.noteChange();
  }

  stop(): void {
    this.#paths.stop();
    this.#standing.stop();
  }

  #httpHost(): HttpHost {
    const { api, arrival, balancing, insight, isLeaving, logs, plan } = this.#parts;
    const { httpHosts: names, httpToken: token } = plan.config.settings;
    return {
      log: logs.of("agent.http"),
      token,
      names,
      api,
      wallClock: () => new Date().toISOString(),
      follow: (sink) => insight.chronicle.follow(sink),
      describe: (members) => this.#standing.infos.describe(members),
      readiness: () => ({
        joined: arrival.isComplete,
        settled: this.#standing.isSettled,
        leaving: isLeaving(),
      }),
      lbStatus: () => balancing.status,
      lbOrder: (order) => balancing.order(order),
      metrics: async () => {
        this.#metrics ??= this.#openMetrics();
        const metrics = await this.#metrics;
        return { contentType: metrics.contentType, text: await metrics.text() };
      },
    };
  }

  async #openMetrics(): Promise<OpenMetrics> {
    try {
      const { openMetrics } = await lateModule(() => import("./prometheus/open.js"));
      return openMetrics(this.#source);
    } catch (thrown) {
      // As while the program's files are being replaced: the next scrape tries again.
      this.#metrics = undefined;
      throw thrown;
    }
  }
}
