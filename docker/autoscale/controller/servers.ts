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

interface Memory {
  phase: Phase;
  since: number;
  wasAlive: boolean;
}

/** Derives each server's phase from the engine's container list and the cluster's member list. */
export class Servers {
  readonly #startTimeout: number;
  /** Keyed by container ID. An entry is deleted when its container disappears. */
  readonly #memories = new Map<string, Memory>();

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
    for (const id of this.#memories.keys()) if (!ids.has(id)) this.#memories.delete(id);
    return containers.map((container) => {
      const memory = this.#memories.get(container.id) ?? fresh(now);
      this.#memories.set(container.id, memory);
      // A member with this name at a different address belongs to an earlier container.
      const member = members.find(
        ({ name, address }) => name === container.name && address === container.address,
      );
      if (member?.status === "alive") memory.wasAlive = true;
      const phase = stopping.has(container.id)
        ? "stopping"
        : this.#phase(now, container, member, memory);
      if (phase !== memory.phase) {
        memory.phase = phase;
        memory.since = now;
      }
      return { container, phase, since: memory.since };
    });
  }

  #phase(
    now: number,
    container: Container,
    member: Member | undefined,
    { phase, since, wasAlive }: Memory,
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

function fresh(now: number): Memory {
  return { phase: "starting", since: now, wasAlive: false };
}
