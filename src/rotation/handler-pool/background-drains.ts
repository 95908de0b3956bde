import {
  type BackgroundWork,
  getServerKey,
  type PoolServer,
} from "../../base/cluster/pool-handlers.ts";

interface BackgroundDrain {
  readonly server: PoolServer;
  isOverdue: boolean;
}

/**
 * Tracks the departures whose script has exited, but has left work running that may be the actual
 * removal, as in `ssh proxy remove &`. Their drains wait for that work until their deadline.
 */
export class BackgroundDrains {
  /** One for each server of a run, until the run's work ends or the server returns to rotation. */
  readonly #drains = new Set<BackgroundDrain>();

  /** The servers whose drain is still waiting. */
  get awaited(): readonly PoolServer[] {
    return [...this.#drains].filter(({ isOverdue }) => !isOverdue).map(({ server }) => server);
  }

  /** The servers whose drain has ended before the work. */
  get overdue(): readonly PoolServer[] {
    return [...this.#drains].filter(({ isOverdue }) => isOverdue).map(({ server }) => server);
  }

  /** Resolves when the work has ended. */
  async track(servers: readonly PoolServer[], work: BackgroundWork): Promise<void> {
    const drains = servers.map((server) => ({ server, isOverdue: false }));
    for (const drain of drains) this.#drains.add(drain);
    await work.waitForEnd();
    for (const drain of drains) this.#drains.delete(drain);
  }

  /** Stops waiting for a server. Returns false if it was not awaited. */
  expire(key: string): boolean {
    const expired = [...this.#drains].filter(
      ({ isOverdue, server }) => !isOverdue && getServerKey(server) === key,
    );
    for (const drain of expired) drain.isOverdue = true;
    return expired.length > 0;
  }

  /** Forgets the servers that have returned to rotation. */
  prune(isInRotation: (key: string) => boolean): void {
    for (const drain of this.#drains)
      if (isInRotation(getServerKey(drain.server))) this.#drains.delete(drain);
  }
}
