import { memberEventKinds } from "../../base/cluster/member.ts";
import {
  asOperatorErrorOrRethrow,
  OperatorError,
  type OperatorErrorCode,
} from "../../base/errors.ts";
import type { Millis } from "../../base/units.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { resolvesWithin } from "../../system/timers.ts";

/** The connection state of a {@link watchAgent} call and the latest value that it read. */
export type AgentWatchState<T> =
  /** `reason` explains why the agent is unreachable, and `value` is the last one that was read. */
  | { readonly kind: "disconnected"; readonly reason: string; readonly value: T | undefined }
  | { readonly kind: "connected"; readonly value: T };

/**
 * Options of {@link watchAgent}: how to connect to an agent, what to read from it, and where to
 * report the result.
 */
export interface AgentWatchOptions<T> {
  readonly connect: () => Promise<RpcClient>;
  readonly read: (agent: RpcClient) => Promise<T>;
  /** Interval at which to poll in the absence of events. */
  readonly interval: Millis;
  /** Whether to keep retrying if the first connection fails. Otherwise the feed rejects. */
  readonly waitForAgent?: boolean;
  readonly onState: (state: AgentWatchState<T>) => void;
}

/** Errors that retrying cannot fix. */
const permanentErrors: readonly OperatorErrorCode[] = [
  "GOSSIPD_ERR_AUTH_INVALID",
  "GOSSIPD_ERR_AUTH_REQUIRED",
  "GOSSIPD_ERR_INVALID_FILTER",
];

/** Minimum time between reads, which limits the rate during a burst of events. */
const minReadInterval: Millis = 100;

/** Delay between reconnect attempts. */
const reconnectDelay: Millis = 500;

/**
 * Reads from an agent repeatedly, after each member event and at a fixed interval, and reconnects
 * when the connection is lost. Resolves with the result of `until`, even if a request is in flight.
 * Rejects with `OperatorError` on a permanent error.
 */
export async function watchAgent<T, Result>(
  feed: AgentWatchOptions<T>,
  until: Promise<Result>,
): Promise<Result> {
  let value: T | undefined;
  let agent: RpcClient | undefined;
  let isStopped = false;
  let hasPendingEvent = false;
  let wakeSignal = Promise.withResolvers<void>();
  try {
    return await Promise.race([until, runWithReconnect().then(() => until)]);
  } finally {
    isStopped = true;
    wake();
    agent?.close();
  }

  async function runWithReconnect(): Promise<void> {
    while (!isStopped) {
      try {
        await runSession();
      } catch (error) {
        const { code, message } = asOperatorErrorOrRethrow(error);
        if (isStopped) return;
        const isPermanent = permanentErrors.includes(code);
        if (isPermanent || (value === undefined && !feed.waitForAgent)) throw error;
        feed.onState({ kind: "disconnected", reason: message, value });
        await sleepUntilWoken(reconnectDelay);
      }
    }
  }

  async function runSession(): Promise<void> {
    agent = await feed.connect();
    try {
      if (isStopped) return;
      // Subscribe before the first read so that no change is missed in between.
      await agent.stream(memberEventKinds.join(","), wake);
      const disconnected = agent.closed.then((reason) =>
        Promise.reject(new OperatorError(reason, { code: "GOSSIPD_ERR_CONNECTION_CLOSED" })),
      );
      disconnected.catch(() => {});
      while (!isStopped) {
        hasPendingEvent = false;
        value = await feed.read(agent);
        if (isStopped) return;
        feed.onState({ kind: "connected", value });
        await Promise.race([waitForNextRead(), disconnected]);
      }
    } finally {
      wakeSignal.resolve();
      agent.close();
    }
  }

  async function waitForNextRead(): Promise<void> {
    if (!hasPendingEvent) await sleepUntilWoken(feed.interval);
    if (!isStopped) await new Promise((resolve) => setTimeout(resolve, minReadInterval));
  }

  function sleepUntilWoken(duration: Millis): Promise<unknown> {
    wakeSignal = Promise.withResolvers<void>();
    return resolvesWithin(duration, wakeSignal.promise);
  }

  function wake(): void {
    hasPendingEvent = true;
    wakeSignal.resolve();
  }
}
