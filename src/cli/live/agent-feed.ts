import { deferred } from "../../base/deferred.js";
import { asOperatorError, OperatorError, type OperatorErrorCode } from "../../base/errors.js";
import { memberEvents } from "../../base/member.js";
import type { Millis } from "../../base/units.js";
import type { RpcClient } from "../../rpc/client.js";
import { resolvesWithin } from "../../system/timers.js";

/** The connection state of a feed and its latest value. */
export type FeedState<T> =
  /** `reason` explains why the agent is unreachable, and `value` is the last one that was read. */
  | { readonly kind: "away"; readonly reason: string; readonly value: T | undefined }
  | { readonly kind: "here"; readonly value: T };

export interface AgentFeed<T> {
  readonly connect: () => Promise<RpcClient>;
  readonly read: (agent: RpcClient) => Promise<T>;
  /** Interval at which to poll in the absence of events. */
  readonly interval: Millis;
  /** Whether to keep retrying if the first connection fails. Otherwise the feed rejects. */
  readonly isPatient?: boolean;
  readonly onState: (state: FeedState<T>) => void;
}

/** Errors that retrying cannot fix. */
const finalErrors: readonly OperatorErrorCode[] = [
  "GOSSIPD_ERR_AUTH_INVALID",
  "GOSSIPD_ERR_AUTH_REQUIRED",
  "GOSSIPD_ERR_INVALID_FILTER",
];

/** Minimum time between reads, which limits the rate during a burst of events. */
const shortestPause: Millis = 100;

/** Delay between reconnect attempts. */
const reconnectPause: Millis = 500;

/**
 * Reads from an agent repeatedly, after each member event and at a fixed interval, and reconnects
 * when the connection is lost. Resolves with the result of `until`, even if a request is in flight.
 * Rejects with `OperatorError` on a permanent error.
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
        const { code, message } = asOperatorError(thrown);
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
      // Subscribe before the first read so that no change is missed in between.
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
    return resolvesWithin(time, pauseEnd.promise);
  }

  function wake(): void {
    isWoken = true;
    pauseEnd.resolve();
  }
}
