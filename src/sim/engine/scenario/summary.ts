import type { CombinedDisseminationReport, DisseminationReport } from "./dissemination.ts";
import {
  computeMedianMinMax,
  computePercentiles,
  type PercentileCurve,
  sortDefinedValues,
  sumBy,
} from "./quantiles.ts";
import type { ScenarioReport } from "./run.ts";
import { mapTrafficMetrics } from "./traffic.ts";

export type ClusterSizeSummary = ReturnType<typeof summariseRuns>;
export type DisseminationSummary = ReturnType<typeof summariseDissemination>;
export type DetectionSummary = ReturnType<typeof summariseDetection>;

/**
 * Summarises runs of one cluster size with different seeds. `-format json` prints the result with
 * its keys in this order.
 */
export function summariseRuns(reports: readonly [ScenarioReport, ...ScenarioReport[]]) {
  const [first] = reports;
  const excused = reports.map(({ excusedAlarms }) => excusedAlarms);
  return {
    nodes: first.nodes,
    start: first.start,
    seeds: reports.map(({ seed }) => seed),
    join: first.join && summariseDissemination(reports.flatMap(({ join }) => join ?? [])),
    userEvent: summariseDissemination(reports.map(({ userEvent }) => userEvent)),
    tags: summariseDissemination(reports.map(({ tags }) => tags)),
    leaves: summariseDetection(reports.map(({ leaves }) => leaves)),
    killed: summariseDetection(reports.map(({ killed }) => killed)),
    hostsLost: summariseDetection(reports.map(({ hostsLost }) => hostsLost)),
    falseAlarms: {
      members: sumBy(reports, ({ falseAlarms }) => falseAlarms.members),
      views: sumBy(reports, ({ falseAlarms }) => falseAlarms.views),
      believedFor: computePercentiles(
        reports.flatMap(({ falseAlarms }) => falseAlarms.believedFor),
      ),
    },
    excusedAlarms: {
      stalledMembers: sumBy(excused, ({ stalledMembers }) => stalledMembers),
      stalledViews: sumBy(excused, ({ stalledViews }) => stalledViews),
      leavingMembers: sumBy(excused, ({ leavingMembers }) => leavingMembers),
      leavingViews: sumBy(excused, ({ leavingViews }) => leavingViews),
    },
    steady: mapTrafficMetrics((metric) =>
      computeMedianMinMax(reports.map(({ steady }) => steady[metric])),
    ),
    overall: mapTrafficMetrics((metric) =>
      computeMedianMinMax(reports.map(({ overall }) => overall[metric])),
    ),
    timeline: first.timeline,
    phases: first.phases,
    virtualTime: computeMedianMinMax(reports.map(({ virtualTime }) => virtualTime)),
  };
}

/** Summarises how long updates took to reach 50%, 99% and 100% of members. */
function summariseDissemination(reports: readonly DisseminationReport[]) {
  return {
    half: computeMedianMinMax(reports.map(({ half }) => half)),
    most: computeMedianMinMax(reports.map(({ most }) => most)),
    all: computeMedianMinMax(reports.map(({ all }) => all)),
    missed: sumBy(reports, ({ missed }) => missed),
    curve: medianCurve(reports.map(({ curve }) => curve)),
  };
}

/**
 * Summarises, over all runs, how long it took until the first member and all members detected a
 * departure.
 */
function summariseDetection(reports: readonly CombinedDisseminationReport[]) {
  const first = reports.flatMap((report) => report.first);
  const all = reports.flatMap((report) => report.all);
  return {
    first: computePercentiles(first),
    all: computePercentiles(all),
    missed: sumBy(reports, ({ missed }) => missed),
    firstTimes: sortDefinedValues(first),
    allTimes: sortDefinedValues(all),
    curve: medianCurve(reports.map(({ curve }) => curve)),
  };
}

/** Returns the median of the curves at each percentile. */
function medianCurve(curves: readonly PercentileCurve[]): PercentileCurve {
  const [first = []] = curves;
  return first.map(
    (_, percent) => computeMedianMinMax(curves.map((curve) => curve[percent])).median,
  );
}
