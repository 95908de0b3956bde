import { OperatorError } from "../base/errors.ts";
import { pluralize } from "../base/text/format-text.ts";
import { hours, type Millis, seconds } from "../base/units.ts";
import type { ProfileName, SimulationJob } from "../sim/report/job.ts";
import { defineFlags, type ParsedArgs } from "./command.ts";
import { outputFormatFlag } from "./output.ts";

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
 * Bounds on the simulated cluster size. A member needs at least one peer, and the simulator has
 * addresses for no more than a million members.
 */
const [minNodes, maxNodes] = [2, 1_000_000];

/**
 * Largest cluster in which, by default, the simulation starts with all members joining at once (a
 * cold start). The traffic of such a join grows quadratically with the cluster size.
 */
const maxColdStartNodes = 200;

/**
 * Largest simulated cluster in which packets are compressed by default, as they are by real agents.
 * In larger clusters, compression would dominate the simulation's run time.
 */
const maxCompressingNodes = 100;

/**
 * Maximum number of (affected member, observer) pairs for which the simulator records detection
 * times. Each pair takes 9 bytes.
 */
const maxObserverPairs = 200_000_000;

const maxRepetitions = 1_000;
const maxSeed = 2 ** 32 - 1;
const shareOrCount = "a count or a percentage such as 5%";

export const simulateFlags = defineFlags({
  "-nodes LIST": "Cluster size (default 100). Separate several sizes with commas to compare them.",
  "-profile PROFILE": {
    value: profileNames,
    help: "Timing profile: lan, wan or local (default lan).",
  },
  "-network NETWORK": {
    value: networkNames,
    help:
      "Network latency model: loopback, lan, regions (8 to 20ms) or wan (40 to 120ms). The default " +
      "matches the profile.",
  },
  "-latency DURATION": "Minimum one-way latency. Overrides the value from -network.",
  "-jitter DURATION":
    "Maximum random delay added to the latency. Overrides the value from -network.",
  "-loss SHARE": "Packet loss rate, such as 2%.",
  "-kill MEMBERS": "Number or percentage of agent processes to kill, such as 3 or 5% (default 1).",
  "-kill-hosts MEMBERS":
    "Number or percentage of hosts to take offline (default 0). An offline host drops all traffic instead of refusing connections.",
  "-kill-within DURATION": "Spread the kills over this duration (default: all at the same time).",
  "-leave MEMBERS":
    "Number or percentage of members that leave gracefully (default 1). These members all leave at the same time, before any member is killed.",
  "-stall MEMBERS":
    "Number or percentage of members to stall temporarily (default 0). The stalls begin when the first member is killed.",
  "-stall-for DURATION": "Duration of each stall (default 10s).",
  "-start START": {
    value: startModes,
    help:
      "Initial state: cold (all members start together and join the first member) or settled " +
      `(already converged). The default is cold for clusters of up to ${maxColdStartNodes} ` +
      "members and settled for larger clusters.",
  },
  "-steady DURATION": "How long to measure traffic while the cluster is idle (default 30s).",
  "-watch DURATION":
    "How long to continue the simulation after members are killed. By default, the run ends when every " +
    "member has detected the failures, or after the maximum suspicion timeout.",
  "-compress":
    "Compress messages as a real agent does. Compression slows the simulation considerably, so " +
    `it is enabled by default only for clusters of up to ${maxCompressingNodes} members.`,
  "-disable-refusal-detection":
    "Always wait for the full suspicion timeout, even if a member has crashed. Same as the agent flag.",
  "-seed NUMBER": "Random seed (default 1). Runs with the same seed produce identical results.",
  "-repeat COUNT":
    "Number of runs per cluster size, each with a different random seed. The report shows medians and ranges.",
  "-format FORMAT": outputFormatFlag,
  "-html FILE":
    "Also write a self-contained HTML report with charts to FILE. An existing file is overwritten.",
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
    throw createInvalidFlagError(args, "nodes", `a comma-separated list of numbers ${range}`);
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
  throw createInvalidFlagError(args, "loss", "a percentage from 0% to 100%");
}

function parseFaultCounts(args: ParsedArgs, nodes: number) {
  const counts = {
    nodes,
    // A cluster of fewer than three members is too small to lose one, so by default no member is
    // killed.
    killed: parseMemberCount(args, "kill", nodes, nodes < 3 ? 0 : 1),
    hostsLost: parseMemberCount(args, "kill-hosts", nodes, 0),
    leaving: parseMemberCount(args, "leave", nodes, nodes < 5 ? 0 : 1),
    stalled: parseMemberCount(args, "stall", nodes, 0),
  };
  const affected = counts.killed + counts.hostsLost + counts.leaving + counts.stalled;
  if (nodes - affected < 2) {
    throw new OperatorError(
      `-nodes=${nodes}: the scenario kills, stalls or removes ${pluralize(affected, "member")}, ` +
        "but at least 2 must be unaffected",
    );
  }
  if (affected * (nodes - affected) > maxObserverPairs) {
    throw new OperatorError(
      `-nodes=${nodes}: tracking ${affected} affected members across ${nodes - affected} ` +
        "survivors would require too much memory; kill, stall or remove fewer members",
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
  if (share === undefined || share > 1) throw createInvalidFlagError(args, flag, shareOrCount);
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
  throw createInvalidFlagError(args, flag, `a duration from ${min / 1_000}s to 24h`);
}

function getIntegerInRange(args: ParsedArgs, flag: string, min: number, max: number): number {
  const value = args.integer(flag) ?? 1;
  if (value >= min && value <= max) return value;
  throw createInvalidFlagError(args, flag, `a number from ${min} to ${max}`);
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
  throw createInvalidFlagError(
    args,
    flag,
    `${choices.slice(0, -1).join(", ")} or ${choices.at(-1)}`,
  );
}

function createInvalidFlagError(args: ParsedArgs, flag: string, expected: string): OperatorError {
  return new OperatorError(`-${flag}=${args.string(flag)}: must be ${expected}`);
}
