import { interruptedDrainCause, interruptedDrainRemedy } from "../../observe/interrupted-drain.ts";
import type { Diagnosis } from "../../observe/why/diagnosis.ts";
import type { MemberExplanation } from "../../observe/why/explain.ts";

/**
 * What a killed agent can look like. Its address may vanish with its container or pass to another,
 * and several containers that are killed together look like a partition.
 */
const causesAfterKill: readonly Diagnosis["cause"][] = [
  "process-gone",
  "host-gone",
  "stranger",
  "partition",
];

/**
 * Adds the grace period to the diagnosis of the latest failure of the member `name`, which was
 * draining. The histories have no tags, so they cannot show a drain.
 */
export function suggestGracePeriod(
  explanation: MemberExplanation,
  name: string,
): MemberExplanation {
  const [newest, ...earlier] = explanation.incidents;
  if (newest === undefined || !causesAfterKill.includes(newest.diagnosis.cause)) return explanation;
  const { advice = [], because } = newest.diagnosis;
  const diagnosis = {
    ...newest.diagnosis,
    because: [...because, `${name} ${interruptedDrainCause}`],
    advice: [advice, `If it was being stopped, ${interruptedDrainRemedy}.`].flat().join(" "),
  };
  return { ...explanation, incidents: [{ ...newest, diagnosis }, ...earlier] };
}
