import type { Member } from "../../../base/cluster/member.js";
import type * as pool from "../../../base/cluster/pool-handlers.js";
import { groupBy } from "../../../base/collections.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import type { HandlerEvent } from "../../script/handler-input.js";
import { type DispatchContext, listAlive } from "../context.js";
import type {
  Batch,
  Change,
  ChangeBatch,
  ChangeDelivery,
  Delivery,
  Handler,
  PreparedRun,
  Source,
} from "../delivery.js";
import { type AnyHandlerSpec, isStateHandlerSpec } from "../handler-spec.js";
import { getRetryTime, retryNow } from "../schedule/retries.js";
import type { CompletedRun } from "../script-runner.js";
import { expediteJoins, undoJoins } from "./batch-revisions.js";
import { adaptChange, listPoolServers } from "./pool-view.js";
import { createMissedMemberCheck } from "./pool-warnings.js";
import { Rotation } from "./rotation.js";

/** The longest delay between retries. It is shorter while a drain is waiting for the departure. */
const maxRetryDelay = { drain: seconds(5), other: seconds(30) } as const;

/** How long the first user events wait for a pool that is starting. */
const maxStartWait: Millis = seconds(10);

/**
 * A batch of joins is sized to take about this long, but has at least this many servers. A run that
 * timed out would have added servers that nobody knows of, and a long one delays the departures.
 */
const joinBatch = { duration: seconds(5), minSize: 64 } as const;

/** Maximum number of members that an error names. */
const maxNamedMembers = 5;

/**
 * Feeds the rotation of `-handler-pool` to the member and state handlers. The load balancer sets the
 * target, which becomes changes, and reads the progress, which is whatever is left in the backlog.
 */
export class PoolSource implements pool.PoolHandlers, Source {
  readonly isPool = true;
  readonly rotation = new Rotation();
  readonly #ctx: DispatchContext;
  readonly #onAttach: () => void;
  readonly #checkMissedMembers: ReturnType<typeof createMissedMemberCheck>;
  readonly #joinLimits = new WeakMap<Handler, number>();
  /**
   * The servers out of rotation that a script may have seen as alive, with the scripts' groups. Each
   * is dropped when its member is gone or it returns to rotation.
   */
  readonly #possiblyKept = new Map<string, { server: pool.PoolServer; groups: string[] }>();
  #controller: pool.PoolController | undefined;
  #startWaitEnd: Instant | undefined;
  #isStopped = false;

  /** `onAttach` is called when the result of {@link serves} may have changed. */
  constructor(ctx: DispatchContext, onAttach: () => void) {
    this.#ctx = ctx;
    this.#onAttach = onAttach;
    this.#checkMissedMembers = createMissedMemberCheck(ctx);
  }

  /** Returns the current rotation to a script, which may apply it before it gets the changes. */
  readRotation(): readonly Member[] | undefined {
    this.#makeIrrevocable();
    return this.rotation.members;
  }

  /** Whether a handler takes the pool's changes. */
  serves(spec: AnyHandlerSpec): boolean {
    if (isStateHandlerSpec(spec)) return this.#controller?.excludes(spec.tags) !== true;
    return spec.filter.kind !== "user" && spec.filter.kind !== "query";
  }

  attach(controller: pool.PoolController): void {
    this.#controller = controller;
    this.rotation.restore(controller.restored);
    this.#onAttach();
  }

  /** Gives the handlers that a reload has added the pending departures, and a new script every join. */
  onReload(previous: readonly Handler[], pending: readonly ChangeDelivery[]): void {
    const departures = pending.filter(
      (it) => it.type === "departure" && !it.isObsolete && !it.purpose,
    );
    const own = previous.filter(({ source }) => source === this);
    const isNewScript = ({ script, state }: Handler): boolean =>
      own.every((it) => it.script !== script || it.state?.filter !== state?.filter);
    const distinct = Array.from(groupBy(departures, ({ key }) => key).values(), ([first]) => first);
    this.#queue(distinct, (handler) => !own.includes(handler));
    this.#queue(this.rotation.listJoins(), isNewScript);
    // A new script gets a server's join only if that does not cancel a departure.
    if (this.#ctx.handlers.listGroups(this).flat().some(isNewScript)) this.#makeIrrevocable();
    this.retryNow();
    this.#controller?.onChange();
  }

  setTarget(servers: readonly pool.TargetServer[]): void {
    const { hasRestarted, members } = this.#ctx;
    this.#queue(this.rotation.advance(servers, members() ?? [], hasRestarted()));
    this.#repeatKeptDepartures();
  }

  readProgress(): pool.PoolProgress {
    const pending = this.#listPending();
    const joins = new Set(pending.map(({ key, type }) => type === "join" && key));
    const departures = pending.filter(({ type }) => type === "departure");
    const departed = departures.map(({ key, server }) => [key, server as pool.PoolServer] as const);
    const servers = new Map([...departed, ...this.rotation.servers]);
    const retryAt = pending.reduce((at, it) => Math.min(at, getRetryTime(it) || at), Infinity);
    const failed = groupBy(
      pending.filter((it) => it.failure),
      ({ handler }) => handler.script,
    );
    const errors = Array.from(failed, ([script, changes]) => {
      const names = changes.slice(0, maxNamedMembers).map(({ member }) => member.name);
      return `handler ${this.#getPublicName(script)} failed for ${names.join(", ")}: ${changes[0].failure}; `;
    });
    return {
      servers: Array.from(servers, ([key, server]) => ({
        ...server,
        isJoinPending: joins.has(key),
      })),
      isApplied: pending.length === 0,
      error:
        failed.size > 0
          ? `${errors.join("")}see "gossipd handlers log -failed -output"`
          : undefined,
      possiblyKept: Array.from(this.#possiblyKept.values(), ({ server }) => server.node),
      retryAt: retryAt < Infinity ? retryAt : undefined,
    };
  }

  retryNow(): void {
    retryNow(this.#listPending());
    this.#ctx.wake();
  }

  onDrainRequest(): void {
    this.#ctx.wake();
  }

  /** Called for each member event, which the pool's handlers do not receive. */
  onMemberEvent(members: readonly Member[]): void {
    for (const [handler] of this.#ctx.handlers.listGroups(this))
      if (this.#controller) this.#checkMissedMembers(handler, members, this.#controller);
    this.#repeatKeptDepartures();
  }

  /** Prevents the delivery of further changes. */
  stop(): void {
    this.#isStopped = true;
  }

  getHoldEnd(delivery: Delivery): Instant {
    if ("member" in delivery) return this.#isStopped || this.#controller?.isPaused() ? Infinity : 0;
    if (delivery.type !== "user" || !this.rotation.isStarting) return 0;
    this.#startWaitEnd ??= delivery.queuedAt + maxStartWait;
    return this.#startWaitEnd;
  }

  getMaxRetryDelay({ member, type }: ChangeDelivery): Millis {
    const isAwaited = type === "departure" && this.#controller?.isDraining(member.name);
    return isAwaited ? maxRetryDelay.drain : maxRetryDelay.other;
  }

  reviseBatch(batch: ChangeBatch): ChangeBatch | undefined {
    const [head, ...rest] = batch;
    const { handler, isExpedited, purpose, retry, type } = head;
    if (handler.state || purpose || type === "update") return batch;
    if (type === "departure")
      return expediteJoins(this.#ctx, head, this.rotation.servers) ? undefined : batch;
    const limit = this.#joinLimits.get(handler) ?? joinBatch.minSize;
    // The rest takes its turn after the departures that arrive during this run.
    for (const join of rest.splice(limit - 1))
      Object.assign(join, { round: Number.MAX_VALUE, isExpedited: false });
    const isUndone = retry && !isExpedited && undoJoins(this.#ctx, [head, ...rest], this.rotation);
    return isUndone ? undefined : [head, ...rest];
  }

  prepareRun(batch: Batch, original: HandlerEvent | undefined): PreparedRun | undefined {
    const [{ handler }] = batch;
    const { isStarting, members: rotation } = this.rotation;
    // Until the pool has started, a script gets the ordinary member list instead of an empty one.
    if (original && "name" in original && isStarting) return { event: original };
    if (rotation === undefined || this.#controller === undefined) return undefined;
    const servers = listPoolServers(this.#ctx, batch, rotation);
    const event: HandlerEvent | undefined = handler.state
      ? { kind: "state", members: servers, json: handler.state.json }
      : original;
    const onEnd = event && this.#observeRun(batch, event, this.#controller);
    return onEnd && { event: { ...event, pool: servers, rotation }, onEnd };
  }

  #listPending(): readonly ChangeDelivery[] {
    return this.#ctx.backlog.changes.list().filter(({ server }) => server !== undefined);
  }

  #makeIrrevocable(): void {
    for (const delivery of this.#listPending()) delivery.isRevocable = false;
  }

  #queue(changes: readonly Change[], isRecipient = (_: Handler): boolean => true): void {
    const { backlog, handlers, wake } = this.#ctx;
    const arrival = backlog.recordArrival();
    for (const group of handlers.listGroups(this)) {
      const adapted = changes.flatMap((change) => adaptChange(change, group));
      backlog.changes.add(group.filter(isRecipient), adapted, arrival);
    }
    wake();
  }

  /** Notifies the pool controller that a run has started, and returns its completion callback. */
  #observeRun(batch: Batch, { kind }: HandlerEvent, controller: pool.PoolController) {
    const [{ handler, type }] = batch;
    const changes = batch.filter((it) => "member" in it);
    const departures = changes.filter((it) => it.type === "departure" && it.purpose !== "undo");
    const departed = departures.map(({ key, server }) => [key, server as pool.PoolServer] as const);
    const observer = controller.onRunStart(departed.map(([, server]) => server));
    // A user event or query applies no change, and does not count as a reload.
    if (type === "user" || type === "query") return () => observer.onEnd();
    const [startedAt, wasAlive] = [this.#ctx.now(), this.#listAliveNames()];
    for (const it of changes) if (!it.hasReloaded?.()) it.hasReloaded = observer.hasReloaded;
    return ({ background, isOk, rawMembersRead }: CompletedRun): void => {
      const size = (batch.length * joinBatch.duration) / (this.#ctx.now() - startedAt + 1);
      if (type === "join" && batch.length >= joinBatch.minSize)
        this.#joinLimits.set(handler, Math.max(joinBatch.minSize, Math.floor(size)));
      void rawMembersRead?.then(() => {
        for (const [key, server] of [...this.rotation.target, ...departed]) {
          const groups = [...new Set(this.#possiblyKept.get(key)?.groups).add(handler.group)];
          if (wasAlive.has(server.node)) this.#possiblyKept.set(key, { server, groups });
        }
        this.#repeatKeptDepartures();
        controller.onChange();
      });
      const summary = `ran ${this.#getPublicName(handler.script)} for ${kind}`;
      observer.onEnd({ summary, isOk, background });
    };
  }

  /**
   * Repeats the departure of each server that a script may have kept because its member was still
   * alive, once it no longer is.
   */
  #repeatKeptDepartures(): void {
    const alive = this.#possiblyKept.size > 0 ? this.#listAliveNames() : undefined;
    for (const [key, { groups, server }] of this.#possiblyKept) {
      const isBack = this.rotation.servers.has(key);
      if (!isBack && alive?.has(server.node)) continue;
      this.#possiblyKept.delete(key);
      const departure = this.rotation.toDeparture(server, "possible");
      if (!isBack) this.#queue([departure], ({ group }) => groups.includes(group));
    }
  }

  #listAliveNames(): ReadonlySet<string> {
    return new Set(listAlive(this.#ctx)?.map(({ name }) => name));
  }

  /** Readers of the balancer's status may not see a script's arguments. */
  #getPublicName(script: string): string {
    return this.#ctx.journal.getPublicName(this.#ctx.journal.redactScript(script));
  }
}
