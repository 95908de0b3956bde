import { OperatorError } from "../base/errors.js";
import { hours, type Millis, seconds } from "../base/units.js";
import type { ProfileName, SimulationJob } from "../sim/report/job.js";
import { defineFlags, type ParsedArgs } from "./command.js";
import { formatOption } from "./output.js";

/**
 * Network presets. One-way delay in milliseconds is `latency` plus up to `jitter`, and a fraction
 * `tail` of packets takes many times longer.
 */
const networks = {
  /** Processes on the same machine. */
  loopback: { latency: 0.05, jitter: 0.1, tail: 0 },
  /** A single data centre. */
  lan: { latency: 0.2, jitter: 0.8, tail: 0 },
  /** Data centres on the same continent. */
  regions: { latency: 8, jitter: 12, tail: 0.001 },
  /** Intercontinental links. */
  wan: { latency: 40, jitter: 80, tail: 0.005 },
} as const;

/** The network that each timing profile is tuned for. */
const defaultNetworkByProfile = { lan: "lan", wan: "wan", local: "loopback" } as const;

const profileNames: readonly ProfileName[] = ["lan", "wan", "local"];
const networkNames = Object.keys(networks) as (keyof typeof networks)[];
const startModes = ["cold", "settled"] as const;

/**
 * Bounds on the cluster size. A smaller cluster has no peers, and a larger one runs out of
 * addresses.
 */
const [minNodes, maxNodes] = [2, 1_000_000];

/**
 * Largest cluster that starts cold by default. The traffic of a simultaneous join grows
 * quadratically.
 */
const maxColdStartNodes = 200;

/**
 * Largest cluster that uses compression by default, as real agents do. Compression dominates the
 * simulation's run time.
 */
const maxCompressingNodes = 100;

/**
 * Maximum number of tracked pairs of a departing member and an observer. Each pair takes 9 bytes.
 */
const maxObserverPairs = 200_000_000;

const maxRepetitions = 1_000;
const maxSeed = 2 ** 32 - 1;
const shareOrCount = "a share such as 5% or a number of members";

export const simulateOptions = defineFlags({
  "-nodes LIST":
    "How many members, 100 by default; several sizes separated by commas are compared.",
  "-profile PROFILE": {
    value: profileNames,
    help: "The timing of the members: lan (the default), wan or local.",
  },
  "-network NETWORK": {
    value: networkNames,
    help: "How far members are from each other: loopback, lan, regions (8 to 20 ms) or wan (40 to 120 ms). By default what the profile is made for.",
  },
  "-latency DURATION": "The least time from one member to another, instead of the network's.",
  "-jitter DURATION": "Up to so much is added by chance, instead of the network's.",
  "-loss SHARE": "The share of packets that get lost, such as 2%.",
  "-kill MEMBERS": `Whose processes are killed: ${shareOrCount}; 1 by default.`,
  "-kill-hosts MEMBERS": "Whose hosts are lost, so that nothing answers any more; none by default.",
  "-kill-within DURATION":
    "Spread the kills over so long. By default all happen at the same moment.",
  "-leave MEMBERS":
    "Who leaves gracefully, all at the same moment and before the kills; 1 by default.",
  "-stall MEMBERS": "Who stands still for a while, from the moment of the kills; none by default.",
  "-stall-for DURATION": "How long they stand still, 10s by default.",
  "-start START": {
    value: startModes,
    help: `cold: all members start at once and join the first. settled: they have known each other for long. By default cold up to ${maxColdStartNodes} members.`,
  },
  "-steady DURATION": "How long the traffic is measured while nothing happens, 30s by default.",
  "-watch DURATION":
    "How long is watched after the kills. By default until all members know, and not longer than the longest suspicion.",
  "-compress": `Compress as agents do. By default true if no group has more than ${maxCompressingNodes} members; it takes most of the time.`,
  "-disable-refusal-detection":
    "As with agents: wait for members whose hosts refuse connections as long as for silent ones.",
  "-seed NUMBER": "What chance is drawn from, 1 by default: the same seed gives the same figures.",
  "-repeat COUNT": "Run each size with so many seeds, and show medians and ranges.",
  "-format FORMAT": formatOption,
  "-html FILE":
    "Also write a report with plots, a page that needs no network. An existing file is replaced.",
});

/** Builds the simulation job from the flags. Throws {@link OperatorError} if a flag is invalid. */
export function parseSimulationJob(args: ParsedArgs): SimulationJob {
  const counts = parseNodeCounts(args);
  const seed = getIntegerInRange(args, "seed", 0, maxSeed);
  const repeat = getIntegerInRange(args, "repeat", 1, maxRepetitions);
  const profile = getEnumFlag(args, "profile", profileNames, "lan");
  const common = {
    profile,
    conditions: parseNetworkConditions(args, profile),
    refusals: !args.isEnabled("disable-refusal-detection"),
    compression: args.boolean("compress") ?? Math.max(...counts) <= maxCompressingNodes,
    steady: getDurationInRange(args, "steady", seconds(30), 1_000),
    killSpread: getDurationInRange(args, "kill-within", 0),
    stallTime: getDurationInRange(args, "stall-for", seconds(10)),
    watch: args.duration("watch") === undefined ? undefined : getDurationInRange(args, "watch", 0),
  };
  const sizes = counts.map((nodes) => ({
    ...parseFaultCounts(args, nodes),
    start: getEnumFlag(args, "start", startModes, nodes <= maxColdStartNodes ? "cold" : "settled"),
  }));
  const extraSeeds = Array.from({ length: repeat - 1 }, (_, index) => seed + index + 1);
  return { common, sizes, seeds: [seed, ...extraSeeds] };
}

function parseNodeCounts(args: ParsedArgs): number[] {
  const values = (args.string("nodes") ?? "100").split(",");
  return values.map((text) => {
    const nodes = /^\d{1,7}$/.test(text) ? Number(text) : 0;
    if (nodes >= minNodes && nodes <= maxNodes) return nodes;
    const range = `from ${minNodes} to ${maxNodes}`;
    throw invalidFlagError(args, "nodes", `numbers ${range} separated by commas`);
  });
}

function parseNetworkConditions(args: ParsedArgs, profile: ProfileName) {
  const { jitter, latency, tail } =
    networks[getEnumFlag(args, "network", networkNames, defaultNetworkByProfile[profile])];
  return {
    latency: getDurationInRange(args, "latency", latency),
    jitter: getDurationInRange(args, "jitter", jitter),
    tail,
    loss: parseLossRate(args),
    duplication: 0,
    reordering: 0,
    reorderTime: 0,
  };
}

function parseLossRate(args: ParsedArgs): number {
  const text = args.string("loss") ?? "0";
  const share = parsePercentage(text) ?? (/^(0|0?\.\d+)$/.test(text) ? Number(text) : undefined);
  if (share !== undefined && share <= 1) return share;
  throw invalidFlagError(args, "loss", "a share from 0% to 100%");
}

function parseFaultCounts(args: ParsedArgs, nodes: number) {
  const counts = {
    nodes,
    // Very small clusters have no member to spare, so the defaults drop to zero.
    killed: parseMemberCount(args, "kill", nodes, nodes < 3 ? 0 : 1),
    hostsLost: parseMemberCount(args, "kill-hosts", nodes, 0),
    leaving: parseMemberCount(args, "leave", nodes, nodes < 5 ? 0 : 1),
    stalled: parseMemberCount(args, "stall", nodes, 0),
  };
  const affected = counts.killed + counts.hostsLost + counts.leaving + counts.stalled;
  if (nodes - affected < 2) {
    throw new OperatorError(
      `-nodes=${nodes}: ${affected} are killed, lost, leave or stand still; at least 2 others have to stay`,
    );
  }
  if (affected * (nodes - affected) > maxObserverPairs) {
    throw new OperatorError(
      `-nodes=${nodes}: that ${nodes - affected} members hear of ${affected} others cannot be kept; ask for fewer that go`,
    );
  }
  return counts;
}

/**
 * Parses a member count or a percentage of the cluster. A non-zero percentage yields at least one
 * member.
 */
function parseMemberCount(
  args: ParsedArgs,
  flag: string,
  nodes: number,
  defaultValue: number,
): number {
  const text = args.string(flag);
  if (text === undefined) return defaultValue;
  if (/^\d{1,7}$/.test(text)) return Number(text);
  const share = parsePercentage(text);
  if (share === undefined || share > 1) throw invalidFlagError(args, flag, shareOrCount);
  return share === 0 ? 0 : Math.max(1, Math.round(share * nodes));
}

/** Parses a percentage, so that `2%` becomes 0.02. */
function parsePercentage(text: string): number | undefined {
  const [, digits] = /^(\d{1,3}(?:\.\d{0,6})?|\.\d{1,6})\s?%$/.exec(text) ?? [];
  return digits === undefined ? undefined : Number(digits) / 100;
}

function getDurationInRange(
  args: ParsedArgs,
  flag: string,
  defaultValue: Millis,
  min: Millis = 0,
): Millis {
  const value = args.duration(flag) ?? defaultValue;
  if (value >= min && value <= hours(24)) return value;
  throw invalidFlagError(args, flag, `a time from ${min / 1_000}s to 24h`);
}

function getIntegerInRange(args: ParsedArgs, flag: string, min: number, max: number): number {
  const value = args.integer(flag) ?? 1;
  if (value >= min && value <= max) return value;
  throw invalidFlagError(args, flag, `a number from ${min} to ${max}`);
}

function getEnumFlag<Choice extends string>(
  args: ParsedArgs,
  flag: string,
  choices: readonly Choice[],
  defaultValue: Choice,
): Choice {
  const text = args.string(flag);
  const choice =
    text === undefined ? defaultValue : choices.find((candidate) => candidate === text);
  if (choice !== undefined) return choice;
  throw invalidFlagError(args, flag, `${choices.slice(0, -1).join(", ")} or ${choices.at(-1)}`);
}

function invalidFlagError(args: ParsedArgs, flag: string, expected: string): OperatorError {
  return new OperatorError(`-${flag}=${args.string(flag)}: has to be ${expected}`);
}
