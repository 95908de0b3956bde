import { groupBy } from "../../../base/collections.ts";
import type { DispatchContext } from "../context.ts";
import type { ChangeDelivery } from "../delivery.ts";
import type { Handler } from "../handler.ts";

/** Tells from a group's backlog how far its scripts have got with adding the current servers. */
export class PendingJoins {
  /** The group's handlers that take joins, in configuration order. */
  readonly handlers: readonly Handler[];
  readonly #byKey: ReadonlyMap<string, readonly ChangeDelivery[]>;

  constructor({ backlog, handlers }: DispatchContext, group: string) {
    const joins = backlog.changes.listForGroup(group).filter(({ type }) => type === "join");
    this.handlers = handlers.listTakers(group, "member-join");
    this.#byKey = groupBy(joins, ({ key }) => key);
  }

  list(): readonly ChangeDelivery[] {
    return [...this.#byKey.values()].flat();
  }

  listForServer(key: string): readonly ChangeDelivery[] {
    return this.#byKey.get(key) ?? [];
  }

  isAddedByAllScripts(key: string): boolean {
    return !this.#byKey.has(key);
  }

  isAddedByAnyScript(key: string): boolean {
    return this.listForServer(key).length < this.handlers.length;
  }

  /** Whether a script has added the server, or the proxy is known to have it from before. */
  isServing(key: string): boolean {
    if (this.isAddedByAnyScript(key)) return true;
    return this.listForServer(key).every(({ change }) => change.inheritance === "known");
  }
}
