import {
  balancerTagName,
  isDrainingOrInMaintenance,
  stateTagName,
} from "../../base/cluster/member.js";
import { asOperatorErrorOrRethrow } from "../../base/errors.js";
import { lazyImport } from "../../base/lazy-import.js";
import type { StructuredLogger } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import type { BalancerDrainAck } from "../../lb/cluster/balancer-acks.js";
import type { RpcApi } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { queryInProcess, queryMembers } from "../../rpc/query-members.js";
import type { Serf } from "../../serf/serf.js";
import { scheduleTimeout } from "../../system/timers.js";
import type { SupervisedApp } from "../component.js";
import type { ReloadableSettings } from "../config/reloadable-settings.js";
import type { LocalTagStore } from "../member/local-tags.js";
import { monotonicNow } from "../net/driver.js";
import type { LbComponent } from "./lb-component.js";

/**
 * How long to wait after `drain_timeout` for the balancers to confirm that they have closed the
 * remaining connections. It is short, so that a leave fits in Docker's 10 s grace period.
 */
const closeTimeout: Millis = seconds(1);

export interface DrainCoordinatorDeps {
  readonly log: StructuredLogger;
  readonly serf: Pick<Serf, "local" | "members">;
  readonly liveSettings: Pick<ReloadableSettings, "settings">;
  readonly tags: Pick<LocalTagStore, "setTransient">;
  readonly lbComponent: Pick<LbComponent, "routesToSelf">;
  /** The supervised application, if there is one. */
  readonly app?: SupervisedApp | undefined;
}

/**
 * Drains the local member from the cluster's load balancers before it leaves.
 *
 * The member sets its state tag to `draining`, then queries the balancers until all have removed it
 * or `drain_timeout` expires, which is also the deadline at which they close its connections. Both
 * steps use standard Serf tags and queries, so scripts can implement either side.
 */
export class DrainCoordinator {
  readonly #context: DrainCoordinatorDeps;
  readonly #api: RpcApi;
  /**
   * The module that waits for balancer acks. It is loaded at startup, because an upgrade replaces
   * the program's files before it asks the old agent to leave.
   */
  readonly #acknowledgement = lazyImport(() => import("../../lb/cluster/balancer-acks.js"));
  #cancelWait: () => void = () => {};

  constructor(context: DrainCoordinatorDeps, api: RpcApi) {
    this.#context = context;
    this.#api = api;
    // Avoid an unhandled rejection if the import fails. The error is logged when a drain needs the
    // module.
    this.#acknowledgement.catch(() => {});
  }

  /** Resolves when all balancers have removed the member, or after `drain_timeout`. */
  async start(): Promise<void> {
    const { app, liveSettings, log } = this.#context;
    const timeout = liveSettings.settings.drainTimeout;
    // A member with a supervised application advertises `draining` even if there are no balancers.
    if (app !== undefined) this.#setDrainingTag();
    const balancers = timeout > 0 ? this.#findBalancers().map(({ name }) => name) : [];
    if (balancers.length === 0) return;
    log.info({ balancers }, "waiting for load balancers to drain this member");
    const startedAt = monotonicNow();
    this.#setDrainingTag();
    try {
      const acks = await this.#waitForAcks(timeout);
      const elapsedMs = Math.round(monotonicNow() - startedAt);
      for (const { balancer, closed, done, emptied, inUse, member, state } of acks) {
        if (emptied !== undefined)
          log.warn(
            { balancer, member, pools: emptied },
            "no other member is in rotation; pool is now empty",
          );
        if (done)
          log.info(
            { balancer, member, state, ...(closed && { closedConnections: closed }), elapsedMs },
            "load balancer finished draining this member",
          );
        else
          log.warn(
            { balancer, member, state, inUse, elapsedMs },
            "load balancer did not finish draining this member",
          );
      }
    } catch (error) {
      // Continue the leave even if the query cannot be sent, for example because query_size_limit
      // is too small.
      log.warn(
        { reason: asOperatorErrorOrRethrow(error).message },
        "failed to send drain query to load balancers",
      );
    }
  }

  /** Cancels the wait during shutdown. The promise returned by `start` then never resolves. */
  stop(): void {
    this.#cancelWait();
  }

  #setDrainingTag(): void {
    const { log, serf, tags } = this.#context;
    if (isDrainingOrInMaintenance(serf.local.tags)) return;
    tags.setTransient(new Map([[stateTagName, "draining"]])).catch((error: unknown) => {
      log.warn({ reason: String(error) }, "failed to set the state tag");
    });
  }

  #findBalancers() {
    const { lbComponent, serf } = this.#context;
    return serf
      .members()
      .filter(({ status, tags }) => status === "alive" && (tags.get(balancerTagName) ?? "") !== "")
      .filter(({ name }) => name !== serf.local.name || lbComponent.routesToSelf);
  }

  async #waitForAcks(timeout: Millis): Promise<readonly BalancerDrainAck[]> {
    const { waitForBalancerDrainAcks } = await this.#acknowledgement;
    const query: RpcClient["query"] = async (request, sink) => {
      const running = queryInProcess(this.#api, request, sink);
      this.#cancelWait = running.stop;
      return running;
    };
    const node = this.#context.serf.local.name;
    return await waitForBalancerDrainAcks(
      { node, target: "out", timeout, closeTimeout },
      {
        now: monotonicNow,
        sleep: (delay) =>
          new Promise((resolve) => {
            this.#cancelWait = scheduleTimeout(delay, resolve);
          }),
        balancers: () => this.#findBalancers(),
        query: (request, onResponse) => queryMembers({ query }, request, onResponse),
      },
    );
  }
}
