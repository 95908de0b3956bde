import { asOperatorError } from "../../base/errors.js";
import { lazyImport } from "../../base/late-module.js";
import type { Log } from "../../base/log.js";
import { balancerTag, isOutOfService, stateTag } from "../../base/member.js";
import type { Millis } from "../../base/units.js";
import type { BalancerAck } from "../../lb/acknowledgement.js";
import type { RpcApi } from "../../rpc/api.js";
import { queryInProcess, queryMembers } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import type { Serf } from "../../serf/serf.js";
import { schedule } from "../../system/timers.js";
import type { LiveSettings } from "../config/live-settings.js";
import type { TagKeeper } from "../member/tag-keeper.js";
import { now } from "../net/driver.js";
import type { Companion } from "../part.js";
import type { Balancing } from "./balancing.js";

export interface DrainDeps {
  readonly log: Log;
  readonly serf: Pick<Serf, "local" | "members">;
  readonly live: Pick<LiveSettings, "settings">;
  readonly tags: Pick<TagKeeper, "cover">;
  readonly balancing: Pick<Balancing, "servesItself">;
  /** The supervised application, if there is one. */
  readonly companion?: Companion | undefined;
}

/**
 * Drains the local member from the cluster's load balancers before it leaves.
 *
 * The member sets its state tag to `draining`, then queries the balancers until all have removed it
 * or `drain_timeout` expires. Both steps use standard Serf tags and queries, so scripts can
 * implement either side.
 */
export class Drain {
  readonly #context: DrainDeps;
  readonly #api: RpcApi;
  /**
   * Imported eagerly, because an upgrade replaces the program's files before it asks the old agent
   * to leave.
   */
  readonly #acknowledgement = lazyImport(() => import("../../lb/acknowledgement.js"));
  #cancelWait: () => void = () => {};

  constructor(context: DrainDeps, api: RpcApi) {
    this.#context = context;
    this.#api = api;
    // Avoid an unhandled rejection. A drain that needs the module logs the error.
    this.#acknowledgement.catch(() => {});
  }

  /** Resolves when all balancers have removed the member, or after `drain_timeout`. */
  async begin(): Promise<void> {
    const { companion, live, log } = this.#context;
    const limit = live.settings.drainTimeout;
    // A member with a supervised application advertises `draining` even if there are no balancers.
    if (companion !== undefined) this.#sayDraining();
    const balancers = limit > 0 ? this.#balancers().map(({ name }) => name) : [];
    if (balancers.length === 0) return;
    log.info({ balancers }, "waiting until load balancers send no requests here");
    const begun = now();
    this.#sayDraining();
    try {
      const answers = await this.#askBalancers(limit);
      const took = Math.round(now() - begun);
      for (const { balancer, done, inUse, member, state } of answers) {
        if (done)
          log.info({ balancer, member, state, took }, "load balancer sends no requests here");
        else
          log.warn({ balancer, member, state, inUse, took }, "load balancer did not take us out");
      }
    } catch (thrown) {
      // Continue the leave even if the query cannot be sent, for example because query_size_limit
      // is too small.
      log.warn({ reason: asOperatorError(thrown).message }, "load balancers cannot be asked");
    }
  }

  /** Cancels the wait during shutdown. The promise returned by `start` then never resolves. */
  stop(): void {
    this.#cancelWait();
  }

  #sayDraining(): void {
    const { log, serf, tags } = this.#context;
    if (isOutOfService(serf.local.tags)) return;
    tags.cover(new Map([[stateTag, "draining"]])).catch((thrown: unknown) => {
      log.warn({ reason: String(thrown) }, "tag state could not be set");
    });
  }

  #balancers() {
    const { balancing, serf } = this.#context;
    return serf
      .members()
      .filter(({ status, tags }) => status === "alive" && (tags.get(balancerTag) ?? "") !== "")
      .filter(({ name }) => name !== serf.local.name || balancing.servesItself);
  }

  async #askBalancers(limit: Millis): Promise<readonly BalancerAck[]> {
    const { waitForBalancerAcks } = await this.#acknowledgement;
    const query: RpcClient["query"] = async (question, sink) => {
      const running = queryInProcess(this.#api, question, sink);
      this.#cancelWait = running.stop;
      return running;
    };
    return await waitForBalancerAcks(this.#context.serf.local.name, "out", limit, {
      now,
      sleep: (delay) =>
        new Promise((resolve) => {
          this.#cancelWait = schedule(delay, resolve);
        }),
      balancers: () => this.#balancers(),
      query: (question, take) => queryMembers({ query }, question, take),
    });
  }
}
