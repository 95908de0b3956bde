import { OperatorError } from "../base/errors.js";
import { hours, type Millis, seconds } from "../base/units.js";
import type { ProfileName, SimulationJob } from "../sim/report/job.js";
import { type Arguments, flags } from "./command.js";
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
const networkOf = { lan: "lan", wan: "wan", local: "loopback" } as const;

const profileNames: readonly ProfileName[] = ["lan", "wan", "local"];
const networkNames = Object.keys(networks) as (keyof typeof networks)[];
const starts = ["cold", "settled"] as const;

/**
 * Bounds on the cluster size. A smaller cluster has no peers, and a larger one runs out of
 * addresses.
 */
const [fewestNodes, mostNodes] = [2, 1_000_000];

/**
 * Largest cluster that starts cold by default. The traffic of a simultaneous join grows
 * quadratically.
 */
const mostColdNodes = 200;

/**
 * Largest cluster that uses compression by default, as real agents do. Compression dominates the
 * simulation's run time.
 */
const mostCompressingNodes = 100;

/**
 * Maximum number of tracked pairs of a departing member and an observer. Each pair takes 9 bytes.
 */
const mostPairs = 200_000_000;

const mostRepetitions = 1_000;
const largestSeed = 2 ** 32 - 1;
const shareOrCount = "a share such as 5% or a number of members";

export const simulateOptions = flags({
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
    value: starts,
    help: `cold: all members start at once and join the first. settled: they have known each other for long. By default cold up to ${mostColdNodes} members.`,
  },
  "-steady DURATION": "How long the traffic is measured while nothing happens, 30s by default.",
  "-watch DURATION":
    "How long is watched after the kills. By default until all members know, and not longer than the longest suspicion.",
  "-compress": `Compress as agents do. By default true if no group has more than ${mostCompressingNodes} members; it takes most of the time.`,
  "-disable-refusal-detection":
    "As with agents: wait for members whose hosts refuse connections as long as for silent ones.",
  "-seed NUMBER": "What chance is drawn from, 1 by default: the same seed gives the same figures.",
  "-repeat COUNT": "Run each size with so many seeds, and show medians and ranges.",
  "-format FORMAT": formatOption,
  "-html FILE":
    "Also write a report with plots, a page that needs no network. An existing file is replaced.",
});

/** Builds the simulation job from the flags. Throws {@link OperatorError} if a flag is invalid. */
export function readJob(args: Arguments): SimulationJob {
  const counts = nodesOf(args);
  const seed = integerFlag(args, "seed", 0, largestSeed);
  const repeat = integerFlag(args, "repeat", 1, mostRepetitions);
  const profile = wordFlag(args, "profile", profileNames, "lan");
  const common = {
    profile,
    conditions: networkConditions(args, profile),
    refusals: !args.isOn("disable-refusal-detection"),
    compression: args.switched("compress") ?? Math.max(...counts) <= mostCompressingNodes,
    steady: durationFlag(args, "steady", seconds(30), 1_000),
    killSpread: durationFlag(args, "kill-within", 0),
    stallTime: durationFlag(args, "stall-for", seconds(10)),
    watch: args.duration("watch") === undefined ? undefined : durationFlag(args, "watch", 0),
  };
  const sizes = counts.map((nodes) => ({
    ...fatesOf(args, nodes),
    start: wordFlag(args, "start", starts, nodes <= mostColdNodes ? "cold" : "settled"),
  }));
  const others = Array.from({ length: repeat - 1 }, (_, index) => seed + index + 1);
  return { common, sizes, seeds: [seed, ...others] };
}

function nodesOf(args: Arguments): number[] {
  const texts = (args.text("nodes") ?? "100").split(",");
  return texts.map((text) => {
    const nodes = /^\d{1,7}$/.test(text) ? Number(text) : 0;
    if (nodes >= fewestNodes && nodes <= mostNodes) return nodes;
    const range = `from ${fewestNodes} to ${mostNodes}`;
    throw wrongFlag(args, "nodes", `numbers ${range} separated by commas`);
  });
}

function networkConditions(args: Arguments, profile: ProfileName) {
  const { jitter, latency, tail } =
    networks[wordFlag(args, "network", networkNames, networkOf[profile])];
  return {
    latency: durationFlag(args, "latency", latency),
    jitter: durationFlag(args, "jitter", jitter),
    tail,
    loss: lossOf(args),
    duplication: 0,
    reordering: 0,
    reorderTime: 0,
  };
}

function lossOf(args: Arguments): number {
  const text = args.text("loss") ?? "0";
  const share = shareOf(text) ?? (/^(0|0?\.\d+)$/.test(text) ? Number(text) : undefined);
  if (share !== undefined && share <= 1) return share;
  throw wrongFlag(args, "loss", "a share from 0% to 100%");
}

function fatesOf(args: Arguments, nodes: number) {
  const fates = {
    nodes,
    // Very small clusters have no member to spare, so the defaults drop to zero.
    killed: membersFlag(args, "kill", nodes, nodes < 3 ? 0 : 1),
    hostsLost: membersFlag(args, "kill-hosts", nodes, 0),
    leaving: membersFlag(args, "leave", nodes, nodes < 5 ? 0 : 1),
    stalled: membersFlag(args, "stall", nodes, 0),
  };
  const gone = fates.killed + fates.hostsLost + fates.leaving + fates.stalled;
  if (nodes - gone < 2) {
    throw new OperatorError(
      `-nodes=${nodes}: ${gone} are killed, lost, leave or stand still; at least 2 others have to stay`,
    );
  }
  if (gone * (nodes - gone) > mostPairs) {
    throw new OperatorError(
      `-nodes=${nodes}: that ${nodes - gone} members hear of ${gone} others cannot be kept; ask for fewer that go`,
    );
  }
  return fates;
}

/**
 * Parses a member count or a percentage of the cluster. A non-zero percentage yields at least one
 * member.
 */
function membersFlag(args: Arguments, flag: string, nodes: number, usual: number): number {
  const text = args.text(flag);
  if (text === undefined) return usual;
  if (/^\d{1,7}$/.test(text)) return Number(text);
  const share = shareOf(text);
  if (share === undefined || share > 1) throw wrongFlag(args, flag, shareOrCount);
  return share === 0 ? 0 : Math.max(1, Math.round(share * nodes));
}

/** Parses a percentage, so that `2%` becomes 0.02. */
function shareOf(text: string): number | undefined {
  const [, digits] = /^(\d{1,3}(?:\.\d{0,6})?|\.\d{1,6})\s?%$/.exec(text) ?? [];
  return digits === undefined ? undefined : Number(digits) / 100;
}

function durationFlag(args: Arguments, flag: string, usual: Millis, least: Millis = 0): Millis {
  const given = args.duration(flag) ?? usual;
  if (given >= least && given <= hours(24)) return given;
  throw wrongFlag(args, flag, `a time from ${least / 1_000}s to 24h`);
}

function integerFlag(args: Arguments, flag: string, least: number, most: number): number {
  const given = args.integer(flag) ?? 1;
  if (given >= least && given <= most) return given;
  throw wrongFlag(args, flag, `a number from ${least} to ${most}`);
}

function wordFlag<Word extends string>(
  args: Arguments,
  flag: string,
  words: readonly Word[],
  usual: Word,
): Word {
  const text = args.text(flag);
  const found = text === undefined ? usual : words.find((one) => one === text);
  if (found !== undefined) return found;
  throw wrongFlag(args, flag, `${words.slice(0, -1).join(", ")} or ${words.at(-1)}`);
}

function wrongFlag(args: Arguments, flag: string, right: string): OperatorError {
  return new OperatorError(`-${flag}=${args.text(flag)}: has to be ${right}`);
}
