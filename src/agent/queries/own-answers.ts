import { asOperatorError, errorMessage, OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { stateTag } from "../../base/member.js";
import type { Bytes } from "../../base/units.js";
import type { QueryEvent } from "../../serf/events.js";
import { encodeText } from "../../wire/text.js";
import type { TagKeeper } from "../member/tag-keeper.js";
import type { Balancing } from "../services/balancing.js";
import type { PeerAnswer } from "./insight.js";

const states = ["ready", "draining", "maint", "starting"];

export interface OwnAnswersParts {
  /** Logger for the `agent` component. */
  readonly log: Log;
  /** The local member's name. */
  readonly self: string;
  readonly tags: Pick<TagKeeper, "change">;
  /**
   * Responds to a query. Throws `OperatorError` if the response cannot be sent, for example after
   * the deadline.
   */
  readonly respond: (id: number, payload: Bytes) => void;
  readonly peers: ReadonlyMap<string, PeerAnswer>;
  readonly balancing: Pick<Balancing, "answer">;
}

/**
 * Creates the handler for the queries that the agent answers itself. The handler returns true if it
 * consumed the query. Consumed queries are hidden from event handlers and streams, because a member
 * can respond only once.
 */
export function ownAnswers(parts: OwnAnswersParts): (query: QueryEvent) => boolean {
  const { balancing, log, peers, self, tags } = parts;
  return (query) => {
    const ofPeer = peers.get(query.name);
    if (ofPeer !== undefined) {
      void answerPeer(query, ofPeer);
      return true;
    }
    if (!query.name.startsWith("lb-")) return false;
    if (query.name === "lb-state") return takeState(query);
    const answer = balancing.answer(query.name, query.payload);
    if (answer === undefined) return false;
    log.debug({ query: query.name, from: query.from }, "answered a query about load balancing");
    respond(query, answer);
    return true;
  };

  async function answerPeer(query: QueryEvent, answer: PeerAnswer): Promise<void> {
    const fields = { query: query.name, from: query.from };
    try {
      const payload = await answer(query.payload, query.from);
      if (payload === undefined) return;
      log.debug(fields, "answered another agent");
      respond(query, payload);
    } catch (thrown) {
      if (thrown instanceof OperatorError) respond(query, `error: ${thrown.message}\n`);
      // Any cluster member can send a query, so an error must not crash the agent.
      else log.error({ ...fields, reason: errorMessage(thrown) }, "query could not be answered");
    }
  }

  /**
   * Handles `lb-state`, which takes a member out of rotation or puts it back. The payload is `NODE
   * STATE`, where NODE may contain spaces.
   */
  function takeState(query: QueryEvent): boolean {
    const [, node, state] = /^(.*) (\S+)\n?$/s.exec(new TextDecoder().decode(query.payload)) ?? [];
    if (node !== self || state === undefined) return false;
    void setState(query, state);
    return true;
  }

  async function setState(query: QueryEvent, state: string): Promise<void> {
    try {
      if (!states.includes(state)) {
        const shown = JSON.stringify(state.slice(0, 100));
        throw new OperatorError(`there is no state ${shown}, but ${states.join(", ")}`);
      }
      log.info({ state, from: query.from }, "state set by another member");
      // A member without a state tag counts as ready.
      if (state === "ready") await tags.change(new Map(), [stateTag]);
      else await tags.change(new Map([[stateTag, state]]), []);
      respond(query, `${state}\n`);
    } catch (thrown) {
      respond(query, `error: ${asOperatorError(thrown).message}\n`);
    }
  }

  function respond({ id, name }: QueryEvent, answer: Bytes | string): void {
    try {
      parts.respond(id, typeof answer === "string" ? encodeText(answer) : answer);
    } catch (thrown) {
      log.debug({ query: name, reason: asOperatorError(thrown).message }, "query was not answered");
    }
  }
}
