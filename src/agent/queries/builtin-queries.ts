import { stateTagName } from "../../base/cluster/member.ts";
import { isBuiltinQuery } from "../../base/cluster/remote-control.ts";
import { asOperatorErrorOrRethrow, getErrorMessage, OperatorError } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import type { Bytes } from "../../base/units.ts";
import type { QueryEvent } from "../../serf/events.ts";
import { encodeText } from "../../wire/text.ts";
import type { LbComponent } from "../components/lb-component.ts";
import type { LocalTagStore } from "../member/local-tags.ts";
import type { PeerQueryHandler } from "./introspection.ts";

const validStates = ["ready", "draining", "maint", "starting"];

export interface BuiltinQueryDeps {
  /** Logger for the `agent` component. */
  readonly log: StructuredLogger;
  /** The local member's name. */
  readonly self: string;
  readonly tags: Pick<LocalTagStore, "update">;
  /**
   * Responds to a query. Throws `OperatorError` if the response cannot be sent, for example after
   * the deadline.
   */
  readonly respond: (id: number, payload: Bytes) => void;
  readonly peerQueries: ReadonlyMap<string, PeerQueryHandler>;
  /** Returns true if the member's maintenance lasts across a restart. */
  readonly isMaintenanceStored: () => boolean;
  readonly lbComponent: Pick<LbComponent, "handleQuery">;
}

/**
 * Returns the state that an `lb-state` query requests, or undefined if it is not addressed to `self`.
 * The payload is `NODE STATE`, where NODE may contain spaces.
 */
export function parseStateRequest(payload: Bytes | undefined, self: string): string | undefined {
  const [, node, state] = /^(.*) (\S+)\n?$/s.exec(new TextDecoder().decode(payload)) ?? [];
  return node === self ? state : undefined;
}

/**
 * Creates the handler for the queries that the agent answers itself. The handler returns true if it
 * consumed the query. Consumed queries are hidden from event handlers and streams, because a member
 * can respond only once.
 */
export function createBuiltinQueryHandler(deps: BuiltinQueryDeps): (query: QueryEvent) => boolean {
  const { lbComponent, log, peerQueries, self, tags } = deps;
  return (query) => {
    if (!isBuiltinQuery(query.name)) return false;
    const handler = peerQueries.get(query.name);
    if (handler !== undefined) {
      void handlePeerQuery(query, handler);
      return true;
    }
    if (query.name === "lb-state") return handleStateQuery(query);
    if (query.name === "lb-state-stored") return handleStoredQuery(query);
    const response = lbComponent.handleQuery(query.name, query.payload);
    if (response === undefined) return false;
    log.debug({ query: query.name, from: query.from }, "responded to load balancer query");
    if (typeof response === "string") respond(query, response);
    else void response.then((line) => respond(query, line));
    return true;
  };

  async function handlePeerQuery(query: QueryEvent, handler: PeerQueryHandler): Promise<void> {
    const fields = { query: query.name, from: query.from };
    try {
      const payload = await handler(query.payload, query.from);
      if (payload === undefined) return;
      log.debug(fields, "responded to built-in query");
      respond(query, payload);
    } catch (error) {
      if (error instanceof OperatorError) respond(query, `error: ${error.message}\n`);
      // Any cluster member can send a query, so an error must not crash the agent.
      else
        log.error({ ...fields, reason: getErrorMessage(error) }, "failed to handle built-in query");
    }
  }

  /** Handles `lb-state`, which takes a member out of rotation or puts it back. */
  function handleStateQuery(query: QueryEvent): boolean {
    const state = parseStateRequest(query.payload, self);
    if (state === undefined) return false;
    void setState(query, state);
    return true;
  }

  /** Handles `lb-state-stored`, whose payload is the name of a member in maintenance. */
  function handleStoredQuery(query: QueryEvent): boolean {
    if (new TextDecoder().decode(query.payload).replace(/\n$/, "") !== self) return false;
    respond(query, `${deps.isMaintenanceStored()}\n`);
    return true;
  }

  async function setState(query: QueryEvent, state: string): Promise<void> {
    try {
      if (!validStates.includes(state)) {
        const quoted = JSON.stringify(state.slice(0, 100));
        throw new OperatorError(
          `invalid state ${quoted} (expected one of: ${validStates.join(", ")})`,
        );
      }
      log.info({ state, from: query.from }, "state changed at the request of another member");
      // A member without a state tag counts as ready.
      if (state === "ready") await tags.update(new Map(), [stateTagName]);
      else await tags.update(new Map([[stateTagName, state]]), []);
      respond(query, `${state}\n`);
    } catch (error) {
      respond(query, `error: ${asOperatorErrorOrRethrow(error).message}\n`);
    }
  }

  function respond({ id, name }: QueryEvent, response: Bytes | string): void {
    try {
      deps.respond(id, typeof response === "string" ? encodeText(response) : response);
    } catch (error) {
      log.debug(
        { query: name, reason: asOperatorErrorOrRethrow(error).message },
        "failed to send query response",
      );
    }
  }
}
