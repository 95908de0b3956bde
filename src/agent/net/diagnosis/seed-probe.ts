import { formatIp } from "../../../base/cluster/address.ts";
import type { IpMatcher } from "../../../base/cluster/ip-ranges.ts";
import { type Millis, seconds } from "../../../base/units.ts";
import type { SeedProbe } from "../../../observe/reachability.ts";
import { raceTimeout } from "../../../system/timers.ts";
import type { Keyring } from "../../../wire/keyring.ts";
import { parseSeedCommand, resolveJoinTargets } from "../seeds/join-targets.ts";
import type { LocalAddresses } from "./address-diagnosis.ts";
import { diagnosePath, probeNetworkPath, reachabilityProbeTimeout } from "./reachability-probe.ts";

/** Maximum number of seeds to probe, and of addresses for each of them. */
const [maxSeeds, maxAddresses] = [16, 4];

const lookupTimeout: Millis = seconds(15);

/**
 * Resolves the seeds and pings their addresses. Seed commands are skipped, because a diagnosis must
 * not have side effects.
 */
export function probeSeeds(
  seeds: readonly string[],
  local: LocalAddresses,
  keyring: Keyring | undefined,
  isTrusted?: IpMatcher,
): Promise<SeedProbe[]> {
  const sample = [...new Set(seeds)].filter((seed) => parseSeedCommand(seed) === undefined);
  return Promise.all(
    sample.slice(0, maxSeeds).map((seed) => probeSeed(seed, local, keyring, isTrusted)),
  );
}

async function probeSeed(
  seed: string,
  local: LocalAddresses,
  keyring: Keyring | undefined,
  isTrusted: IpMatcher | undefined,
): Promise<SeedProbe> {
  const { failures = [`Failed to resolve ${seed}: timed out`], targets = [] } =
    (await raceTimeout(lookupTimeout, resolveJoinTargets([seed], local.bound.port, isTrusted))) ??
    {};
  const probes = targets.slice(0, maxAddresses).map(async (address) => {
    const path = await diagnosePath(address, local, keyring);
    const plaintext =
      keyring !== undefined && path.reach.tcp === "mute"
        ? await probeNetworkPath({
            address,
            keyring: undefined,
            timeout: reachabilityProbeTimeout,
          })
        : undefined;
    const isPlaintext = plaintext?.reach.tcp === "answers";
    return { ...path, ip: formatIp(address.ip), port: address.port, isPlaintext };
  });
  return { seed, error: failures[0] ?? null, targets: await Promise.all(probes) };
}
