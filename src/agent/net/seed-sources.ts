import { asFault, OperatorError } from "../../base/errors.js";
import type { SeedPlan, SeedSource } from "../../serf/seeds.js";
import type { JoinTarget } from "../../swim/join.js";
import type { Settings } from "../config/settings.js";
import type { Driver } from "./driver.js";
import { resolveTarget, resolveTargets, runSeedCommand, seedCommand } from "./join-targets.js";

/**
 * What knows where members are: the names of `-retry-join`, the local network. All are asked in the same
 * way, first in quick succession and then ever more rarely ({@link SeedSource}).
 */
export interface AddressSource {
  /** As operators know it. */
  readonly text: string;
  /** Who is there now. Rejects with {@link OperatorError} if that is not known. */
  readonly find: () => Promise<readonly JoinTarget[]>;
}

/** One entry of `-retry-join` or `-join`. */
function entrySource(text: string, defaultPort: number): AddressSource {
  return { text, find: () => resolveTarget(text, defaultPort) };
}

/** One entry of `-retry-join`, which may also be a command: clients that name addresses cannot have one run. */
export function retrySource(text: string, defaultPort: number): AddressSource {
  const command = seedCommand(text);
  if (command === undefined) return entrySource(text, defaultPort);
  const find = async (): Promise<readonly JoinTarget[]> => {
    const { failures, targets } = await resolveTargets(await runSeedCommand(command), defaultPort);
    if (targets.length === 0 && failures.length > 0) throw new OperatorError(failures.join("; "));
    return targets;
  };
  return { text, find };
}

/** The source as the member asks it. */
function seedSource({ find, text }: AddressSource, driver: Driver): SeedSource {
  return {
    text,
    find: async (_now, done) => {
      const found = await find().catch((error: unknown) => asFault(error).message);
      driver.feed((now) => done(now, found));
    },
  };
}

/** Where the settings and the local network lead; undefined: nowhere. */
export function seedsOf(
  { retryJoin, startJoin }: Pick<Settings, "retryJoin" | "startJoin">,
  defaultPort: number,
  network: AddressSource | undefined,
  driver: Driver,
): Pick<SeedPlan, "awaited" | "others"> | undefined {
  const awaited = retryJoin.map((text) => seedSource(retrySource(text, defaultPort), driver));
  const others = startJoin.map((text) => seedSource(entrySource(text, defaultPort), driver));
  if (network !== undefined) others.push(seedSource(network, driver));
  return awaited.length + others.length === 0 ? undefined : { awaited, others };
}
