import { type Curve, distributionOf, rangeOf, sortedTimes, sumOf } from "./quantiles.js";
import type { ScenarioReport } from "./run.js";
import type { SpreadReport, SpreadsReport } from "./spread.js";
import { byFigure } from "./traffic.js";

export type SizeSummary = ReturnType<typeof summarise>;
export type SpreadSummary = ReturnType<typeof summariseSpreads>;
export type DetectionSummary = ReturnType<typeof summariseEnds>;

/**
 * Summarises runs of one cluster size with different seeds. `-format json` prints the result with
 * its keys in this order.
 */
export function summarise(reports: readonly [ScenarioReport, ...ScenarioReport[]]) {
  const [first] = reports;
  const excused = reports.map(({ excusedAlarms }) => excusedAlarms);
  return {
    nodes: first.nodes,
    start: first.start,
    seeds: reports.map(({ seed }) => seed),
    join: first.join && summariseSpreads(reports.flatMap(({ join }) => join ?? [])),
    userEvent: summariseSpreads(reports.map(({ userEvent }) => userEvent)),
    tags: summariseSpreads(reports.map(({ tags }) => tags)),
    leaves: summariseEnds(reports.map(({ leaves }) => leaves)),
    killed: summariseEnds(reports.map(({ killed }) => killed)),
    hostsLost: summariseEnds(reports.map(({ hostsLost }) => hostsLost)),
    falseAlarms: {
      members: sumOf(reports, ({ falseAlarms }) => falseAlarms.members),
      views: sumOf(reports, ({ falseAlarms }) => falseAlarms.views),
      believedFor: distributionOf(reports.flatMap(({ falseAlarms }) => falseAlarms.believedFor)),
    },
    excusedAlarms: {
      stalledMembers: sumOf(excused, ({ stalledMembers }) => stalledMembers),
      stalledViews: sumOf(excused, ({ stalledViews }) => stalledViews),
      leavingMembers: sumOf(excused, ({ leavingMembers }) => leavingMembers),
      leavingViews: sumOf(excused, ({ leavingViews }) => leavingViews),
    },
    steady: byFigure((figure) => rangeOf(reports.map(({ steady }) => steady[figure]))),
    overall: byFigure((figure) => rangeOf(reports.map(({ overall }) => overall[figure]))),
    timeline: first.timeline,
    phases: first.phases,
    virtualTime: rangeOf(reports.map(({ virtualTime }) => virtualTime)),
  };
}

/** Summarises how long updates took to reach half, 99 % and all of their audience. */
function summariseSpreads(spreads: readonly SpreadReport[]) {
  return {
    half: rangeOf(spreads.map(({ half }) => half)),
    most: rangeOf(spreads.map(({ most }) => most)),
    all: rangeOf(spreads.map(({ all }) => all)),
    missed: sumOf(spreads, ({ missed }) => missed),
    curve: middleOf(spreads.map(({ curve }) => curve)),
  };
}

/**
 * Summarises, over all runs, how long it took until the first member and all members detected a
 * departure.
 */
function summariseEnds(ends: readonly SpreadsReport[]) {
  const first = ends.flatMap((end) => end.first);
  const all = ends.flatMap((end) => end.all);
  return {
    first: distributionOf(first),
    all: distributionOf(all),
    missed: sumOf(ends, ({ missed }) => missed),
    firstTimes: sortedTimes(first),
    allTimes: sortedTimes(all),
    curve: middleOf(ends.map(({ curve }) => curve)),
  };
}

/** Returns the median of the curves at each percentile. */
function middleOf(curves: readonly Curve[]): Curve {
  const [first = []] = curves;
  return first.map((_, percent) => rangeOf(curves.map((curve) => curve[percent])).median);
}
