// A member is degraded if it is not ready only because its application responds late. Taking such a
// server out of rotation helps if it is the exception. If the cause is shared, such as a traffic peak
// or a slow database, each removal overloads the rest until the pool is empty.

import { type Millis, seconds } from "../units.js";
import { getMemberServiceState, stateTagName } from "./member.js";

/** The tag of a degraded member. Its value is a {@link Degradation}. */
export const degradedTagName = "degraded";

/** `slow` if the member has been ready since its agent started, and `cold` if it has not. */
export type Degradation = "slow" | "cold";

/** The longest time after which a response to a check still shows that an application works. */
export const lateResponseLimit: Millis = seconds(30);

/** Returns undefined unless the member is degraded. Any other value of the tag is the user's own. */
export function getDegradation(tags: ReadonlyMap<string, string>): Degradation | undefined {
  const value = tags.get(degradedTagName);
  if (value !== "slow" && value !== "cold") return undefined;
  return getMemberServiceState(tags) === "starting" ? value : undefined;
}

/**
 * Returns true if a service should use all of its degraded servers, and false if it should use none.
 *
 * Cold servers count only if none is ready, so that new servers do not dilute a healthy pool while
 * they warm up.
 */
export function needsDegradedServers(servers: readonly (Degradation | "ready")[]): boolean {
  const counts = { ready: 0, slow: 0, cold: 0 };
  for (const server of servers) counts[server] += 1;
  return counts.ready === 0 || counts.slow > counts.ready;
}

/**
 * Returns the tags that a handler pool's scripts get for a server in rotation. A script that selects
 * `state=ready` would drop a degraded server, and no join would restore it after its recovery.
 */
export function presentAsReady(tags: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  if (getDegradation(tags) === undefined) return tags;
  const presented = new Map(tags).set(stateTagName, "ready");
  presented.delete(degradedTagName);
  return presented;
}
