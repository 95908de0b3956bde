import type { ServiceFacts } from "../../report/service-cause.ts";

/**
 * Decides whether members that left without draining have emptied their service.
 *
 * A member stays in the list for a day after it has left. If its service went on without it, it must
 * not make a later drain of the other servers look like a crash.
 */
export class CrashTracker {
  /** The undrained members that their service has outlived. Bounded by the member list. */
  #outlived: ReadonlySet<string> = new Set();

  /**
   * Takes one pool's undrained members and servers by role, and returns the roles that have crashed.
   * The `unreported` members are neither blamed nor named.
   */
  update(
    undrained: ReadonlyMap<string, readonly { readonly name: string }[]>,
    inRotation: ReadonlyMap<string, ServiceFacts["inRotation"]>,
    unreported: ReadonlySet<string>,
  ): ReadonlyMap<string, readonly string[]> {
    const outlived = new Set<string>();
    const crashed = new Map<string, readonly string[]>();
    for (const [role, members] of undrained) {
      const names = members.map(({ name }) => name);
      const hasSurvivor = inRotation.get(role)?.some(isStaying) === true;
      for (const name of names) if (hasSurvivor || this.#outlived.has(name)) outlived.add(name);
      const reported = names.filter((name) => !unreported.has(name));
      // Servers rarely crash at the same instant, so the earlier ones are named too.
      if (reported.some((name) => !outlived.has(name))) crashed.set(role, reported);
    }
    this.#outlived = outlived;
    return crashed;
  }
}

function isStaying({ condition }: ServiceFacts["inRotation"][number]): boolean {
  return condition !== "leaving" && condition !== "unverified";
}
