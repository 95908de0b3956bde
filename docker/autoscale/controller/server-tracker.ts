import type { Member } from "gossipd";
import type { Container } from "./docker.ts";

/**
 * The lifecycle phase of a server:
 *
 * - `starting`: its member is not ready yet.
 * - `ready`: its member is alive and ready.
 * - `away`: its member is draining, in maintenance or leaving.
 * - `lost`: the container is running, but the cluster considers its member failed.
 * - `late`: it did not become ready within the start timeout.
 * - `stopping`: the controller is stopping it.
 * - `ended`: the container exited on its own.
 */
export type Phase = "starting" | "ready" | "away" | "lost" | "late" | "stopping" | "ended";

/** A container and the phase derived from its member. */
export interface Server {
  readonly container: Container;
  readonly phase: Phase;
  /** Time at which the phase began, on the caller's clock. */
  readonly since: number;
}

interface TrackedState {
  phase: Phase;
  since: number;
  wasAlive: boolean;
}

/** Derives each server's phase from the engine's container list and the cluster's member list. */
export class ServerTracker {
  readonly #startTimeout: number;
  /** Keyed by container ID. An entry is deleted when its container disappears. */
  readonly #states = new Map<string, TrackedState>();

  constructor(startTimeout: number) {
    this.#startTimeout = startTimeout;
  }

  /** `stopping` holds the IDs of the containers that the controller is stopping. */
  update(
    now: number,
    containers: readonly Container[],
    members: readonly Member[],
    stopping: ReadonlySet<string>,
  ): Server[] {
    const ids = new Set(containers.map(({ id }) => id));
    for (const id of this.#states.keys()) if (!ids.has(id)) this.#states.delete(id);
    return containers.map((container) => {
      const state = this.#states.get(container.id) ?? initialState(now);
      this.#states.set(container.id, state);
      // A member with this name at a different address belongs to an earlier container.
      const member = members.find(
        ({ name, address }) => name === container.name && address === container.address,
      );
      if (member?.status === "alive") state.wasAlive = true;
      const phase = stopping.has(container.id)
        ? "stopping"
        : this.#computePhase(now, container, member, state);
      if (phase !== state.phase) {
        state.phase = phase;
        state.since = now;
      }
      return { container, phase, since: state.since };
    });
  }

  #computePhase(
    now: number,
    container: Container,
    member: Member | undefined,
    { phase, since, wasAlive }: TrackedState,
  ): Phase {
    if (["created", "exited", "dead", "removing"].includes(container.state)) return "ended";
    if (member?.status === "alive") {
      const { state = "ready" } = member.tags;
      if (state === "ready") return "ready";
      if (state !== "starting") return "away";
    } else if (wasAlive) {
      return member?.status === "failed" ? "lost" : "away";
    }
    // This also covers a new container that reuses the name and address of a departed member.
    if (phase === "late") return "late";
    return phase === "starting" && now - since >= this.#startTimeout ? "late" : "starting";
  }
}

function initialState(now: number): TrackedState {
  return { phase: "starting", since: now, wasAlive: false };
}
