import { expect, test } from "vitest";
import { hours, type Millis, minutes, seconds } from "../../../src/base/units.ts";
import { allGossipExtensions, timingProfiles } from "../../../src/swim/config.ts";
import { type ChurnOptions, ChurnSimulator, type TableSizes } from "../../support/trial/churn.ts";

/** Returns the limit of every table and queue. A size without an entry here must stay at zero. */
function getLimits({ config = {}, joinsPerSecond, lifetime }: ChurnOptions): TableSizes {
  const { timing = timingProfiles.lan, tombstoneTimeout = hours(24) } = config;
  const joinsWithin = (time: Millis): number => (joinsPerSecond * time) / 1_000;
  const activeMembers = 10 + joinsWithin(lifetime + seconds(3));
  // SWIM keeps a departed member for ten times gossipToTheDeadTime, and reaps once in that time.
  const swimMembers = activeMembers + joinsWithin(11 * timing.gossipToTheDeadTime);
  // Serf keeps at most 4,096 left members, and reaps every 15 s.
  const members =
    activeMembers + Math.min(4_096, joinsWithin(tombstoneTimeout)) + joinsWithin(seconds(15));
  return {
    activeMembers,
    swimMembers,
    members,
    namesTold: members + joinsWithin(seconds(30)),
    coordinates: members,
    // A member counts as failed if its dead message overtakes its leave intent.
    failedMembers: activeMembers,
    // A push/pull lists the members that the peer has not reaped yet.
    intents: swimMembers,
    broadcastQueue: activeMembers,
    intentQueue: activeMembers,
    timers: 100,
    openStreams: 30,
    pendingAcks: 10,
  };
}

const scripted = { seed: 1, shortLived: "scripted", lifetime: seconds(4) } as const;

const cases: readonly (ChurnOptions & { label: string; duration: Millis })[] = [
  {
    // These settings keep the CPU time of a whole day acceptable.
    label: "members join faster than they are probed for a whole day",
    ...scripted,
    config: {
      timing: timingProfiles.wan,
      tombstoneTimeout: minutes(10),
      gossipExtensions: { ...allGossipExtensions, joinStormSync: false },
    },
    lastingMembers: 2,
    joinsPerSecond: 0.25,
    lifetime: seconds(20),
    duration: hours(24),
  },
  {
    label: "10 members join and leave per second",
    ...scripted,
    lastingMembers: 3,
    joinsPerSecond: 10,
    duration: minutes(10),
  },
  {
    label: "complete nodes join and leave",
    ...scripted,
    shortLived: "complete",
    lastingMembers: 4,
    joinsPerSecond: 2,
    duration: minutes(2),
  },
];

test.for(cases)("keeps probing lasting members and bounds every table while $label", (options) => {
  const world = new ChurnSimulator(options);
  const peaks = world.measurePeakSizes(options.duration);
  const limits = getLimits(options);
  expect(Object.entries(peaks).filter(([name, size]) => size > (limits[name] ?? 0))).toEqual([]);
  const { probeInterval } = options.config?.timing ?? timingProfiles.lan;
  expect(world.longestProbeGap).toBeLessThan(2.5 * (peaks.activeMembers ?? 0) * probeInterval);
});
