import { OperatorError } from "../../base/errors.js";
import type { Desired, Hold } from "../model.js";
import type { Notes, Proxy } from "../proxy.js";

/** Under which the names of the pools are kept whose place is ours. */
const key = "taken";

/**
 * What of `desired` may be done to the file as it is. A pool that no member has served yet is left alone if there
 * are servers in its place that are not ours: an operator who puts the markers around them wants them to serve
 * until then.
 */
export function takingOver(
  desired: Desired,
  text: string | undefined,
  proxy: Pick<Proxy, "populated">,
  notes: Pick<Notes, "read">,
): Desired {
  const awaited = desired.pools.filter((pool) => pool.awaited === true);
  if (awaited.length === 0 || text === undefined || desired.frozen) return desired;
  const taken = takenIn(notes);
  const populated = populatedIn(text, proxy);
  const kept = awaited.filter(({ name }) => populated.has(name) && !taken.includes(name));
  if (kept.length === 0) return desired;
  const holds = kept.map(({ name, servers }): Hold => {
    const nodes = [...new Set(servers.map(({ node }) => node))];
    const found = nodes.length === 0 ? "no member matches it yet" : "no member of it is ready yet";
    const reason = `${found}: the servers that the file has in its place stay until one is`;
    return { pool: name, kind: "takeover", nodes, reason, until: undefined };
  });
  return {
    ...desired,
    pools: desired.pools.filter((pool) => !kept.includes(pool)),
    holds: [...desired.holds, ...holds],
  };
}

/** None if the file has no place for a pool: that is told when it is to be written. */
function populatedIn(text: string, proxy: Pick<Proxy, "populated">): ReadonlySet<string> {
  try {
    return proxy.populated(text);
  } catch (error) {
    if (!(error instanceof OperatorError)) throw error;
    return new Set();
  }
}

/** What is in the place of these pools is ours from now on. */
export function noteTaken({ pools }: Desired, notes: Notes): void {
  const taken = takenIn(notes);
  const fresh = pools.map(({ name }) => name).filter((name) => !taken.includes(name));
  if (fresh.length > 0) notes.write(key, [...taken, ...fresh]);
}

function takenIn(notes: Pick<Notes, "read">): readonly unknown[] {
  const kept = notes.read(key);
  return Array.isArray(kept) ? kept : [];
}
