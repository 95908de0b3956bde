import { seconds } from "../../src/base/units.ts";
import { type DetectionOptions, type Interruption, measureDetection } from "./scenario.ts";

/** A fault during which all members keep running, so that every reported failure is false. */
export interface FalseFailureCase extends Pick<DetectionOptions, "scenario" | "loss"> {
  readonly title: string;
  /** Whether the fault is too short for any false failure. Longer ones must not cause more than in Serf. */
  readonly isTolerated: boolean;
}

/** The longest duration, in seconds, of each interruption that handlers must not notice. */
const toleratedSeconds = { pause: 4, outage: 3, reject: 3, proxy: 3, mesh: 3 } as const;

function createCases(cause: Interruption): FalseFailureCase[] {
  const tolerated = toleratedSeconds[cause];
  return [1.5, tolerated, 5, 6, 7].map((time) => ({
    title: `${cause}, ${time} s`,
    scenario: { kind: "interruption", cause, time: seconds(time) },
    isTolerated: time <= tolerated,
  }));
}

export const falseFailureCases: readonly FalseFailureCase[] = [
  ...(Object.keys(toleratedSeconds) as Interruption[]).flatMap(createCases),
  { title: "20% loss", scenario: { kind: "calm" }, loss: 0.2, isTolerated: false },
];

/** The false failures that reached handlers over several runs. */
export interface FalseFailureCount {
  readonly runs: number;
  readonly events: number;
}

export function countFalseFailures(
  options: Omit<DetectionOptions, "seed">,
  seeds: readonly number[],
): FalseFailureCount {
  const counts = seeds.map((seed) => measureDetection({ ...options, seed }).falsePositives);
  return {
    runs: counts.filter((count) => count > 0).length,
    events: counts.reduce((sum, count) => sum + count, 0),
  };
}
