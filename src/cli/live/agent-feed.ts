import { deferred } from "../../base/deferred.js";
import { asFault, OperatorError, type OperatorErrorCode } from "../../base/errors.js";
import { memberEvents } from "../../base/member.js";
import type { Millis } from "../../base/units.js";
import type { RpcClient } from "../../rpc/client.js";
import { within } from "../../system/timers.js";

/** What is known of an agent at one time. */
export type FeedState<T> =
  /** `reason`: why it is not there yet, or not any more; the value is what it said last. */
  | { readonly kind: "away"; readonly reason: string; readonly value: T | undefined }
  | { readonly kind: "here"; readonly value: T };

export interface AgentFeed<T> {
  readonly connect: () => Promise<RpcClient>;
  readonly read: (agent: RpcClient) => Promise<T>;
  /** How often it is read without an event. */
  readonly interval: Millis;
  /** Waits for an agent that is not there yet; otherwise the first failure is that of the feed. */
  readonly isPatient?: boolean;
  readonly onState: (state: FeedState<T>) => void;
}

/** An agent gives these errors again however often we ask. */
const finalErrors: readonly OperatorErrorCode[] = [
  "GOSSIPD_ERR_AUTH_INVALID",
  "GOSSIPD_ERR_AUTH_REQUIRED",
  "GOSSIPD_ERR_INVALID_FILTER",
];

/** Between two readings, however many events there are. */
const shortestPause: Millis = 100;

/** Between two tries to reach the agent. */
const reconnectPause: Millis = 500;

/**
 * Reads from an agent again and again: when it tells of a change of the members, and from time to time.
 * While the agent is away, it tries to connect again. Resolves with `until`, even if the agent does not
 * answer just then. Rejects with OperatorError if going on makes no sense.
 */
export async function followAgent<T, End>(feed: AgentFeed<T>, until: Promise<End>): Promise<End> {
  let value: T | undefined;
  let agent: RpcClient | undefined;
  let isOver = false;
  let isWoken = false;
  let pauseEnd = deferred();
  try {
    return await Promise.race([until, keepVisiting().then(() => until)]);
  } finally {
    isOver = true;
    wake();
    agent?.close();
  }

  async function keepVisiting(): Promise<void> {
    while (!isOver) {
      try {
        await visit();
      } catch (thrown) {
        const { code, message } = asFault(thrown);
        if (isOver) return;
        const isFinal = finalErrors.includes(code);
        if (isFinal || (value === undefined && !feed.isPatient)) throw thrown;
        feed.onState({ kind: "away", reason: message, value });
        await pause(reconnectPause);
      }
    }
  }

  async function visit(): Promise<void> {
    agent = await feed.connect();
    try {
      if (isOver) return;
      // Before the first reading, or what happens in between is missed.
      await agent.stream(memberEvents.join(","), wake);
      const lost = agent.closed.then((reason) =>
        Promise.reject(new OperatorError(reason, { code: "GOSSIPD_ERR_CONNECTION_CLOSED" })),
      );
      lost.catch(() => {});
      while (!isOver) {
        isWoken = false;
        value = await feed.read(agent);
        if (isOver) return;
        feed.onState({ kind: "here", value });
        await Promise.race([untilDue(), lost]);
      }
    } finally {
      pauseEnd.resolve();
      agent.close();
    }
  }

  async function untilDue(): Promise<void> {
    if (!isWoken) await pause(feed.interval);
    if (!isOver) await new Promise((resolve) => setTimeout(resolve, shortestPause));
  }

  function pause(time: Millis): Promise<unknown> {
    pauseEnd = deferred();
    return within(time, pauseEnd.promise);
  }

  function wake(): void {
    isWoken = true;
    pauseEnd.resolve();
  }
}
